"""Tells a data directory from a server's address, since `connect` takes both, as DuckDB's and SQLite's take a path."""

import os
import socket
from pathlib import Path

from ._errors import StevedoreError
from ._server import answers

# gRPC's port for an address that has none.
_DEFAULT_PORT = 443


def parse_target(target: str | os.PathLike[str]) -> str | Path:
    """Returns an address as a string, and a data directory as a path. A bare word is a host."""
    if not isinstance(target, str) or target.startswith((".", "~", "/")):
        return _data_directory(target)
    if target == ":memory:":
        raise StevedoreError("invalid_input", "tables cannot be kept in memory", "use a directory: connect('./data')")
    if ":" in target or "," in target:
        return target
    if "/" in target:
        return _data_directory(target)
    _require_host(target)
    return target


def _data_directory(target: str | os.PathLike[str]) -> Path:
    path = Path(target).expanduser()
    if path.is_file():
        hint = "tables are stored in a directory: connect('./data'); then pass files to load()"
        raise StevedoreError("invalid_input", f"'{path}' is a file, not a data directory", hint)
    return path


def _require_host(word: str) -> None:
    """Accepts a word at which a server may be running."""
    hint = f"for a local directory, use connect({'./' + word!r}); a server's address looks like grpc://host:8900"
    is_resolved = _resolves(word)
    if os.path.isdir(word) and not (is_resolved and answers(f"grpc://{word}:{_DEFAULT_PORT}")):
        raise StevedoreError("invalid_input", f"'{word}' is a directory, not an address", hint)
    if not is_resolved:
        raise StevedoreError("unavailable", f"cannot resolve the host '{word}'", hint, retryable=True)


def _resolves(host: str) -> bool:
    try:
        socket.getaddrinfo(host, _DEFAULT_PORT)
    except (OSError, UnicodeError):
        return False
    return True
