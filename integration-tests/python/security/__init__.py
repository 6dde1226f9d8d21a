"""Accounts, isolation between users, and resource limits."""
