"""COPY INTO and `stevedore load`, in any format."""
