"""Checks the lists of all releases against the current build."""

from collections import Counter
from pathlib import Path

from .artifacts import Library
from .compiler import failing_entries
from .entries import Entry, data_lines, read_entries


def find_breaks(releases: list[Path], libraries: list[Library]) -> dict[Entry, str]:
    required = {line for release in releases for line in data_lines(release / "dependencies.txt")}
    dependencies = {f"{each.name} {each.series}": each for each in libraries if not each.in_workspace}
    if missing := sorted(required - dependencies.keys()):
        raise SystemExit(f"released signatures use dependencies that the build lacks: {', '.join(missing)}")
    externs = [each for each in libraries if each.in_workspace] + [dependencies[name] for name in sorted(required)]
    return failing_entries((entry for release in releases for entry in read_entries(release)), externs)


def report(release: Path, breaks: dict[Entry, str]) -> list[bool]:
    """Prints the results of a release, and returns whether each of its crates passed."""
    entries = read_entries(release)
    broken = [entry for entry in entries if entry in breaks]
    for entry in broken:
        print(f"FAILED {release.name} {entry}\n    {breaks[entry]}")
    counts = Counter(entry.skip_reason.partition(":")[0] for entry in entries)
    print(f"{release.name}: {counts.pop('', 0) - len(broken)} entries compile, {len(broken)} do not")
    counts["Send, for a result that was not always Send"] = sum("?Send" in entry.kind for entry in entries)
    for reason, count in sorted((+counts).items()):
        print(f"    {count} not checked: {reason}")
    return [all(entry.crate != crate for entry in broken) for crate in {entry.crate for entry in entries}]
