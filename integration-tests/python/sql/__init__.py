"""The results of expressions and queries."""
