"""Recognizes a data directory that is passed as an address, as DuckDB's and SQLite's `connect` would take it."""

import os
import socket

from ._errors import StevedoreError
from ._server import answers

# gRPC's port for an address that has none.
_DEFAULT_PORT = 443


def reject_directory(address: str | os.PathLike[str]) -> None:
    """Accepts every address that has a scheme or port, or at which a server may be running."""
    text = os.fspath(address)
    hint = f"for a local directory, use connect(data_dir={text!r}); a server's address looks like grpc://host:8900"
    if isinstance(address, str) and text == ":memory:":
        raise StevedoreError("invalid_input", "tables cannot be kept in memory", "use connect(data_dir=...)")
    if isinstance(address, str) and (":" in text or "," in text):
        return
    if not isinstance(address, str) or "/" in text or text.startswith((".", "~")):
        raise StevedoreError("invalid_input", f"'{text}' is a path, not an address", hint)
    is_resolved = _resolves(text)
    if os.path.isdir(text) and not (is_resolved and answers(f"grpc://{text}:{_DEFAULT_PORT}")):
        raise StevedoreError("invalid_input", f"'{text}' is a directory, not an address", hint)
    if not is_resolved:
        raise StevedoreError("unavailable", f"cannot resolve the host '{text}'", hint, retryable=True)


def _resolves(host: str) -> bool:
    try:
        socket.getaddrinfo(host, _DEFAULT_PORT)
    except (OSError, UnicodeError):
        return False
    return True
