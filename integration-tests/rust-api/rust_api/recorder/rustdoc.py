"""Runs rustdoc against compiled libraries, and gives access to its JSON."""

import contextlib
import hashlib
import json
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeAlias

from ..artifacts import Library, extern_flags, unstable_environment

Json: TypeAlias = dict[str, Any]
# An item's kind and the path of its definition. Unlike rustdoc's ids, it is the same in all crates.
Key: TypeAlias = tuple[str, str]


@dataclass(eq=False)
class Crate:
    document: Json

    @property
    def root(self) -> Json:
        return self.items([self.document["root"]])[0]

    def items(self, ids: list[int | None]) -> list[Json]:
        """Omits private items, which rustdoc does not describe."""
        index = self.document["index"]
        return [index[str(id_)] for id_ in ids if str(id_) in index]

    def key(self, id_: int) -> Key:
        summary = self.document["paths"].get(str(id_))
        if summary is None:
            return "private", f"{self.root['name']}::{id_}"
        return summary["kind"], "::".join(summary["path"])

    def library_stem(self, id_: int) -> str:
        """Identifies the library of a foreign item, even among several versions of its crate."""
        number = self.document["paths"][str(id_)]["crate_id"]
        return Path(self.document["external_crates"][str(number)]["path"]).stem


def tagged(value: Json | str) -> tuple[str, Any]:
    """The variant and content of a serialized Rust enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def is_hidden(item: Json) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def run_rustdoc(source: Path, flags: list[str], environment: dict[str, str]) -> Crate:
    command = ["rustdoc", str(source), "--crate-type=lib", "--cap-lints=allow", "-Zunstable-options"]
    command += ["--output-format=json", "--document-hidden-items", "--output=-", *flags]
    result = subprocess.run(command, env=unstable_environment() | environment, stdout=subprocess.PIPE)
    if result.returncode != 0:
        raise SystemExit(f"rustdoc failed on {source}")
    return Crate(json.loads(result.stdout))


def document(library: Library, libraries: list[Library]) -> Crate:
    """rustdoc takes seconds for each crate, so its output is kept beside the library until that changes."""
    cache = library.file.with_suffix(".rustdoc")
    digest = hashlib.sha256(library.file.read_bytes()).hexdigest()
    with contextlib.suppress(OSError, ValueError, KeyError):
        return Crate(json.loads(cache.read_bytes())[digest])
    crate = _document_again(library, libraries)
    cache.write_text(json.dumps({digest: crate.document}))
    return crate


def _document_again(library: Library, libraries: list[Library]) -> Crate:
    """Unlike `cargo doc`, this reuses the dependencies of any build."""
    flags = [f"--crate-name={library.name}", f"--edition={library.edition}"]
    flags += [f'--cfg=feature="{feature}"' for feature in library.features]
    environment = {
        "OUT_DIR": library.out_dir,
        "CARGO_PKG_VERSION": library.version,
        "CARGO_PKG_DESCRIPTION": "",
        "CARGO_MANIFEST_DIR": str(_nearest(library.source, "Cargo.toml").parent),
    }
    return run_rustdoc(library.source, flags + extern_flags(_importable(library, libraries)), environment)


def _importable(library: Library, libraries: list[Library]) -> list[Library]:
    """All other libraries. Cargo.lock decides between several versions of a crate."""
    packages = _nearest(library.source, "Cargo.lock").read_text().replace("-", "_").split("[[package]]")
    package = next(text for text in packages if f'name = "{library.name}"' in text)
    names = [each.name for each in libraries]
    versions = {(name.replace("_", ""), version) for name, version in re.findall(r'"(\w+) (\S+)"', package)}
    return [
        each
        for each in libraries
        if each != library and (names.count(each.name) == 1 or (each.name.replace("_", ""), each.version) in versions)
    ]


def _nearest(source: Path, name: str) -> Path:
    return next(directory / name for directory in source.parents if (directory / name).exists())
