"""Finds public items that no release has. Each would have to stay for good, so it must be deliberate."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from .artifacts import Library
from .entries import Entry, read_entries
from .recorder.collect import Collector
from .recorder.record import workspace_exports

NAMED_KINDS = {"const", "field", "fn", "static", "use"}


def find_additions(releases: list[Path], libraries: list[Library]) -> set[str]:
    """The paths of new modules, types, functions, constants, fields and variants."""
    exports = workspace_exports(libraries)
    aliases = {path: paths for paths in exports.paths.values() for path in paths}
    released = set()
    for owner, member in _names(entry for release in releases for entry in read_entries(release)):
        released.add(owner)
        # The members of a type are listed under only one of its paths.
        released.update(path + member for path in aliases.get(owner, []) if member)
    current = _names(Collector(exports, {}, set()).entries())
    return {*aliases, *(owner + member for owner, member in current if owner in aliases)} - released


def _names(entries: Iterable[Entry]) -> Iterator[tuple[str, str]]:
    """Each owner's path, with an empty string or `::member`."""
    for entry in entries:
        yield entry.owner.path, ""
        # The second path of a trait appears only as a bound.
        for bound in re.findall(r"\w+(?:::\w+)+", entry.owner.bounds):
            yield bound, ""
        if entry.kind == "implement":
            for item in re.findall(r"(?<!\*)\b(?:const|fn|type) (\w+)", " ".join(entry.columns)):
                yield entry.owner.path, f"::{item}"
        elif entry.kind == "match":
            for variant in re.findall(r"[^\W_]\w*", entry.columns[0]):
                yield entry.owner.path, f"::{variant}"
        elif NAMED_KINDS.intersection(entry.kind.split()):
            yield entry.owner.path, f"::{entry.columns[0]}"


def report_additions(found: set[str], listed: list[str]) -> bool:
    """A listed path also covers its members. Returns whether the list is complete and has no stale line."""
    prefixes = tuple(path + separator for path in listed for separator in ("::", "."))
    unlisted = sorted(path for path in found if path not in listed and not path.startswith(prefixes))
    stale = [path for path in listed if path not in found]
    for path in unlisted:
        print(f"FAILED {path} is new: make it private or #[doc(hidden)], or list it in additions.txt")
    for path in stale:
        print(f"FAILED {path} is not a new public item: remove it from additions.txt")
    return not unlisted and not stale
