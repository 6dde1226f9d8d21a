"""Generators of files, rows and queries."""
