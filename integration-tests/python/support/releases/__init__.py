"""Compares the results of this version with those of the latest release."""
