"""Compares the results of this version with those of a release."""
