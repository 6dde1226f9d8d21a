"""The Iceberg REST catalog, and external catalogs."""
