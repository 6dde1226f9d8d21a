"""Exports of real databases, loaded without format options."""
