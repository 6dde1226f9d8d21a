"""Finds public paths for items of dependencies. rustdoc reports their definitions, often in private modules."""

import re
import tempfile
from collections.abc import Iterator
from itertools import combinations
from pathlib import Path

from ..artifacts import Library, extern_flags
from ..compiler import failing_lines
from ..entries import PRELUDE
from .rustdoc import Key, run_rustdoc


def public_paths(keys: set[Key], libraries: list[Library]) -> dict[Key, str]:
    """Tries shorter forms of each path. rustc finds those that exist, and rustdoc reports what they refer to."""
    candidates = {candidate for _, path in keys for candidate in _candidates(path)}
    shortest_first = sorted(candidates, key=lambda path: (path.count("::"), path))
    lines = [f"pub use {path} as Item{number};" for number, path in enumerate(shortest_first)]
    invalid = failing_lines(lines, libraries)
    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory, "candidates.rs")
        source.write_text("\n".join(line for line in lines if line not in invalid))
        crate = run_rustdoc(source, ["--edition=2024", *extern_flags(libraries)], {})
    paths: dict[Key, str] = {}
    for item in crate.items(crate.root["inner"]["module"]["items"]):
        use = item["inner"]["use"]
        path = use["source"]
        paths.setdefault(crate.key(use["id"]), path.rpartition("::")[2] if path in PRELUDE else path)
    return paths


def _candidates(path: str) -> Iterator[str]:
    crate, *modules, name = re.sub("^(core|alloc)::", "std::", path).split("::")
    for length in range(len(modules) + 1):
        for kept in combinations(modules, length):
            yield "::".join([crate, *kept, name])
