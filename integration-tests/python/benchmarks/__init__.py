"""Benchmarks, which pytest does not run."""
