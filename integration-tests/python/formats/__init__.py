"""File formats and their detection."""
