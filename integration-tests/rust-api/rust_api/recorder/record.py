"""Writes the lists of a release, after compiling each entry against that release."""

import re
from dataclasses import replace
from pathlib import Path

from ..artifacts import Library
from ..compiler import failing_entries
from ..entries import Entry, read_entries, write_entries
from .collect import Collector
from .exports import Exports
from .foreign import public_paths
from .rustdoc import document


def workspace_exports(libraries: list[Library]) -> Exports:
    return Exports([document(library, libraries) for library in libraries if library.in_workspace])


def record(release: Path, libraries: list[Library], may_grow: set[str]) -> None:
    if release.exists():
        raise SystemExit(f"{release} exists, and the lists of a release do not change")
    workspace = [library for library in libraries if library.in_workspace]
    exports = workspace_exports(libraries)

    # The first pass only finds out which items of dependencies need a path.
    survey = Collector(exports, {}, may_grow)
    survey.entries()
    dependencies = [library for library in libraries if library.file.stem in survey.foreign_items.values()]
    entries = Collector(exports, public_paths(set(survey.foreign_items), dependencies), may_grow).entries()

    recorded = {entry for other in release.parent.glob("*") for entry in read_entries(other)}
    entries = _verified(entries - recorded, workspace + dependencies) - recorded
    release.mkdir(parents=True)
    write_entries(release, entries)
    named = {name for entry in entries for name in re.findall(r"(?<![\w:])(\w+)::", f"{entry} {entry.owner.bounds}")}
    lines = sorted(f"{library.name} {library.series}\n" for library in dependencies if library.name in named)
    (release / "dependencies.txt").write_text("".join(lines))


def _verified(entries: set[Entry], libraries: list[Library]) -> set[Entry]:
    rejected = failing_entries(sorted(entries), libraries)
    retried = [replace(entry, kind=entry.kind.replace(" Send", " ?Send")) for entry in rejected]
    errors = failing_entries(retried, libraries)
    return (entries - rejected.keys()) | {
        replace(entry, skip_reason=f"not expressible: {errors[entry].splitlines()[0]}") if entry in errors else entry
        for entry in retried
    }
