"""Finds every public path of every item, following re-exports and globs across the workspace's crates."""

from collections import defaultdict
from dataclasses import dataclass, replace

from .rustdoc import Crate, Json, Key, is_hidden, tagged

NAMESPACES = {"function": "value", "constant": "value", "static": "value", "macro": "macro"}
KEYWORDS = set(
    """
    abstract as async await become box break const continue do dyn else enum extern false final fn for gen if impl in
    let loop macro match mod move mut override priv pub ref return static struct trait true try type typeof unsafe
    unsized use virtual where while yield
    """.split()
)


def identifier(name: str) -> str:
    return f"r#{name}" if name in KEYWORDS else name


@dataclass(frozen=True)
class Binding:
    target: Key
    hidden: bool
    deprecated: bool


class Exports:
    """A crate with `#![doc(hidden)]` has no public paths of its own."""

    def __init__(self, crates: list[Crate]) -> None:
        self.crates = {crate.root["name"]: crate for crate in crates}
        self.definitions: dict[Key, tuple[Crate, Json]] = {
            crate.key(item["id"]): (crate, item)
            for crate in crates
            for item in crate.document["index"].values()
            if item["crate_id"] == 0
        }
        found: defaultdict[Key, list[tuple[bool, str]]] = defaultdict(list)
        pending = [
            (name, [("module", name)], False) for name, crate in self.crates.items() if not is_hidden(crate.root)
        ]
        while pending:
            path, (*parents, key), deprecated = pending.pop()
            found[key].append((deprecated, path))
            if key in self.definitions and "module" in self.definitions[key][1]["inner"] and key not in parents:
                pending += [
                    (f"{path}::{identifier(name)}", [*parents, key, binding.target], deprecated or binding.deprecated)
                    for (name, _), binding in self._bindings(key, ()).items()
                    if not binding.hidden
                ]
        # Signatures use the first path of an item.
        self.paths = {key: _preferred_first(key, paths) for key, paths in found.items()}

    def _bindings(self, module: Key, visiting: tuple[Key, ...]) -> dict[tuple[str, str], Binding]:
        """What a module or enum offers, by name and namespace."""
        if module in visiting:
            return {}
        if module not in self.definitions:
            return {("*", module[1]): Binding(module, False, False)}
        crate, definition = self.definitions[module]
        _, content = tagged(definition["inner"])
        named, from_globs = {}, {}
        for item in crate.items(content.get("items", content.get("variants"))):
            kind, inner = tagged(item["inner"])
            if kind == "impl" or (kind == "module" and inner["is_stripped"]):
                continue
            declaration = inner if kind == "use" else item
            binding = Binding(crate.key(declaration["id"]), is_hidden(item), item["deprecation"] is not None)
            if kind == "use" and inner["is_glob"]:
                if not binding.hidden:
                    from_globs.update(self._bindings(binding.target, (*visiting, module)))
            elif declaration["name"] != "_":
                if self._is_concealed(binding.target):
                    binding = replace(binding, hidden=True)
                named[declaration["name"], NAMESPACES.get(binding.target[0], "type")] = binding
        return from_globs | named

    def _is_concealed(self, key: Key) -> bool:
        """A visible re-export of a hidden module or crate is a facade. Other hidden items stay hidden."""
        if key not in self.definitions:
            return False
        _, item = self.definitions[key]
        # The re-export of a function also lists a private module of the same name.
        return item["visibility"] != "public" if "module" in item["inner"] else is_hidden(item)


def _preferred_first(key: Key, paths: list[tuple[bool, str]]) -> list[str]:
    definition = key[1].split("::")

    def rank(candidate: tuple[bool, str]) -> tuple[bool, bool, bool, int, str]:
        deprecated, path = candidate
        segments = path.split("::")
        return deprecated, segments[0] != definition[0], segments[-1] != definition[-1], len(segments), path

    return [path for _, path in sorted(paths, key=rank)]
