"""Tests against the binaries of releases."""
