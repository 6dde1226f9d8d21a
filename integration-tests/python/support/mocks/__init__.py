"""Mock stores, queues and token services, and proxies that inject faults."""
