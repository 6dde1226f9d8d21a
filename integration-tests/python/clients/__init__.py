"""Databend's clients and protocol, and the examples for other clients."""
