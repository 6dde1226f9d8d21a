"""Pipes and their event sources. The name `pipes` would hide a module of the standard library."""
