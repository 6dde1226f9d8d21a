"""Installing, deploying, monitoring and restoring."""
