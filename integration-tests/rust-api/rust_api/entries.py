"""Reads and writes the item lists. README.md describes their format."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

SEPARATOR = " | "
# The lists name these by their last segment.
PRELUDE = """
    std::boxed::Box std::clone::Clone std::cmp::Eq std::cmp::Ord std::cmp::PartialEq std::cmp::PartialOrd
    std::convert::From std::convert::Into std::default::Default std::fmt::Debug std::fmt::Display std::future::Future
    std::hash::Hash std::marker::Copy std::marker::Send std::marker::Sized std::marker::Sync std::marker::Unpin
    std::option::Option std::result::Result std::string::String std::sync::Arc std::vec::Vec
""".split()


@dataclass(frozen=True, order=True)
class Owner:
    """A module, type or trait, with the generic parameters and bounds under which its entries hold."""

    name: str
    parameters: str = ""
    bounds: str = ""

    @property
    def path(self) -> str:
        return self.name.partition("<")[0]


@dataclass(frozen=True, order=True)
class Entry:
    """One fact that a user's program can rely on."""

    crate: str
    owner: Owner
    kind: str
    columns: tuple[str, ...] = ()
    skip_reason: str = ""

    def __str__(self) -> str:
        return f"{self.owner.name}: {_line(self.kind, *self.columns)}"


def comma_list(*parts: str) -> str:
    return ", ".join(part for part in parts if part)


def data_lines(file: Path) -> list[str]:
    return [line for line in file.read_text().splitlines() if line and not line.startswith("#")]


def read_entries(release: Path) -> list[Entry]:
    entries = []
    for file in sorted(release.glob("*.api")):
        owner = Owner(file.stem)
        for line in data_lines(file):
            text, _, reason = re.sub(r"\bcrate\b(?=::)", file.stem, line).partition(" # ")
            first, *columns = (column.strip() for column in text.split("|"))
            if not line.startswith(" "):
                owner = Owner(first, *columns)
            elif first == "impl":
                entries += [Entry(file.stem, owner, first, (trait,), reason) for trait in columns]
            else:
                entries.append(Entry(file.stem, owner, first, tuple(columns), reason))
    return entries


def write_entries(release: Path, entries: Iterable[Entry]) -> None:
    for crate, of_crate in groupby(sorted(entries), lambda entry: entry.crate):
        lines = []
        for owner, of_owner in groupby(of_crate, lambda entry: entry.owner):
            lines.append(_line(owner.name, owner.parameters, owner.bounds))
            traits: list[str] = []
            for entry in of_owner:
                if entry.kind == "impl" and not entry.skip_reason:
                    traits += entry.columns
                else:
                    note = f" # {entry.skip_reason}" if entry.skip_reason else ""
                    lines.append(f"  {_line(entry.kind, *entry.columns)}{note}")
            if traits:
                lines.append(f"  {_line('impl', *traits)}")
        (release / f"{crate}.api").write_text(re.sub(rf"(?<![\w:]){crate}::", "crate::", "\n".join(lines)) + "\n")


def _line(*columns: str) -> str:
    return SEPARATOR.join(columns).rstrip("| ")
