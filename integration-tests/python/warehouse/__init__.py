"""Iceberg tables, as Stevedore and other engines read and change them."""
