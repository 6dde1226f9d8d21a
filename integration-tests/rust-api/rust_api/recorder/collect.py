"""Collects the entries of a workspace, and marks those that cannot be expressed."""

import re
from collections.abc import Iterator
from dataclasses import replace

from ..entries import Entry, Owner
from .data_types import describe_type
from .exports import Exports
from .rustdoc import Crate, Key, is_hidden, tagged
from .syntax import Printer
from .traits import describe_impl, describe_trait
from .values import Fact, describe_value

# Precedes the definition path of an item that has no public path.
UNNAMEABLE = "$"


class Collector:
    def __init__(self, exports: Exports, foreign_paths: dict[Key, str], may_grow: set[str]) -> None:
        self.exports = exports
        self.foreign_paths = foreign_paths
        self.may_grow = may_grow
        # The items of dependencies that were encountered, each with the file stem of its library.
        self.foreign_items: dict[Key, str] = {}

    def entries(self) -> set[Entry]:
        entries = {
            entry for key, paths in self.exports.paths.items() for path in paths for entry in self._item(key, path)
        }
        for crate in self.exports.crates.values():
            entries.update(self._impls(crate))
        return {part for entry in entries for part in _without_unnameable_types(entry)}

    def _name_of(self, crate: Crate, id_: int) -> str:
        key = crate.key(id_)
        if key[1].partition("::")[0] in self.exports.crates:
            return self.exports.paths.get(key, [UNNAMEABLE + key[1]])[0]
        self.foreign_items[key] = crate.library_stem(id_)
        return self.foreign_paths.get(key, UNNAMEABLE + key[1])

    def _item(self, key: Key, path: str) -> Iterator[Entry]:
        crate = path.partition("::")[0]
        facts = list(self._facts(key, path))
        yield from (_entry(crate, fact) for fact in facts)
        if not facts:
            module, _, name = path.rpartition("::")
            entry = Entry(crate, Owner(module), "use", (name,))
            yield entry
            yield replace(entry, skip_reason=f"anything but the path: {' '.join(key)}")

    def _facts(self, key: Key, path: str) -> Iterator[Fact]:
        if key not in self.exports.definitions:
            return
        crate, item = self.exports.definitions[key]
        printer, paths = Printer(crate, self._name_of), self.exports.paths[key]
        module, _, name = path.rpartition("::")
        kind, inner = tagged(item["inner"])
        match kind:
            case "module":
                yield Owner(path), "mod", []
            case "function" | "constant" | "static":
                yield describe_value(printer, Owner(module), name, item)
            case "struct" | "enum" | "type_alias":
                yield from describe_type(printer, path, paths[0], item, not self.may_grow.isdisjoint(paths))
            case "trait":
                yield from describe_trait(printer, path, paths[0], inner)

    def _impls(self, crate: Crate) -> Iterator[Entry]:
        """An impl belongs to the first public crate that its header names, wherever it is defined."""
        for item in crate.document["index"].values():
            if "impl" not in item["inner"] or item["crate_id"] != 0 or is_hidden(item):
                continue
            for fact in describe_impl(Printer(crate, self._name_of), item["inner"]["impl"]):
                owner, kind, columns = fact
                header = f"{owner.name} {columns[0] if kind == 'impl' else ''}"
                if any(UNNAMEABLE + name + "::" in header.partition(" = ")[0] for name in self.exports.crates):
                    continue
                public = (name for name in re.findall(r"(?<![\w:])(\w+)::", header) if name in self.exports.crates)
                yield _entry(next(public), fact)


def _entry(crate: str, fact: Fact) -> Entry:
    owner, kind, columns = fact
    while columns and not columns[-1]:
        columns = columns[:-1]
    return Entry(crate, owner, kind, tuple(columns))


def _without_unnameable_types(entry: Entry) -> Iterator[Entry]:
    """Leaves such types to inference, so that the rest of the entry is still checked."""
    pattern = re.compile(re.escape(UNNAMEABLE) + r"([\w:]+)(?:<[^<>]*>)?")
    yield replace(entry, columns=tuple(pattern.sub("_", column) for column in entry.columns))
    for path in pattern.findall(str(entry)):
        yield Entry(entry.crate, Owner(path), "type", skip_reason="a type without a public path, and its members")
