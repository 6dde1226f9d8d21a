"""Derives the item lists from rustdoc JSON. Only this package depends on that unstable format."""
