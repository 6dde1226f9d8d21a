"""Finds compiled libraries in Cargo's JSON messages. A target directory alone would also hold stale ones."""

import json
import os
import re
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path


@dataclass(frozen=True)
class Library:
    name: str
    version: str
    file: Path
    source: Path
    edition: str
    features: tuple[str, ...]
    out_dir: str
    in_workspace: bool
    # Where rustc finds what this library links: Cargo gives each crate its own directory.
    search_path: frozenset[Path] = frozenset()

    @property
    def series(self) -> str:
        """The part of the version that compatible releases share: 58 or 0.11."""
        major, minor, _ = self.version.split(".", 2)
        return f"0.{minor}" if major == "0" else major


def unstable_environment() -> dict[str, str]:
    return {**os.environ, "RUSTC_BOOTSTRAP": "1"}


def linked_libraries(messages: str) -> list[Library]:
    """The workspace's libraries and what they link, without the copies that only build scripts use."""
    parsed = [json.loads(line) for line in messages.splitlines() if line.startswith("{")]
    if not any(message["reason"] == "build-finished" and message["success"] for message in parsed):
        raise SystemExit("Cargo's messages do not report a successful build")
    out_dirs = {message["package_id"]: message["out_dir"] for message in parsed if "out_dir" in message}
    libraries = []
    for message in parsed:
        if message["reason"] != "compiler-artifact" or message["profile"]["test"]:
            continue
        target, package = message["target"], message["package_id"]
        if {"lib", "rlib", "proc-macro"}.isdisjoint(target["kind"]):
            continue
        files = [Path(name) for name in message["filenames"]]
        libraries.append(
            Library(
                name=target["name"],
                version=re.split("[#@]", package)[-1],
                file=min(files, key=lambda file: (file.suffix != ".rmeta", file.suffix != ".rlib")),
                source=Path(target["src_path"]),
                edition=target["edition"],
                features=tuple(message["features"]),
                out_dir=out_dirs.get(package, ""),
                in_workspace=package.startswith("path+"),
            )
        )
    linked = {stem for library in libraries if library.in_workspace for stem in _dependency_stems(library)}
    libraries = [library for library in libraries if library.in_workspace or library.file.stem in linked]
    search_path = frozenset(library.file.parent for library in libraries)
    return [replace(library, search_path=search_path) for library in libraries]


def _dependency_stems(library: Library) -> list[str]:
    listing = subprocess.check_output(["rustc", "-Zls=root", library.file], env=unstable_environment(), text=True)
    return [f"lib{name}" for name in re.findall(r"^\d+ (\S+) hash ", listing, re.MULTILINE)]


def extern_flags(libraries: list[Library]) -> list[str]:
    directories = sorted({directory for library in libraries for directory in library.search_path})
    return [f"-Ldependency={directory}" for directory in directories] + [
        f"--extern={library.name}={library.file}" for library in libraries
    ]
