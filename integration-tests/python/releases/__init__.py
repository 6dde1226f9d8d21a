"""Tests against the binary of the latest release."""
