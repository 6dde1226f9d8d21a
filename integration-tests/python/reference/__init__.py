"""Generates the manual's reference from the product and its definitions.

Facts come from the binary wherever it offers them. Rust sources are read only where one row declares each item, and a
row of another form is an error. `test_reference.py` fails when a committed page differs from the result.
"""
