"""Records a small workspace, applies all changes of `cases`, and checks it against the record."""

import contextlib
import io
import os
import re
import subprocess
import tempfile
import unittest
from functools import cache
from pathlib import Path

from ..additions import find_additions, report_additions
from ..artifacts import Library, linked_libraries
from ..check import find_breaks
from ..entries import Entry, read_entries
from ..recorder.record import record
from .cases import BREAKS, COMPATIBLE, INTERNAL_CRATE

CASES = BREAKS | COMPATIBLE


def build(root: Path, command: str, released: bool) -> list[Library]:
    facade = "\n".join(f"pub mod {name} {{ {source} }}" for name, source in CASES.items())
    for name, directory, source, manifest in [
        ("facade", root, facade, '[workspace]\n[dependencies]\ninternal.path = "internal"'),
        ("internal", root / "internal", INTERNAL_CRATE, ""),
    ]:
        (directory / "src").mkdir(parents=True)
        (directory / "Cargo.toml").write_text(f'[package]\nname = "{name}"\nedition = "2024"\n{manifest}')
        (directory / "src/lib.rs").write_text(re.sub("«(.*?)¦(.*?)»", r"\1" if released else r"\2", source))
    cargo = ["cargo", command, "--quiet", "--offline", "--workspace", "--message-format=json-render-diagnostics"]
    environment = {**os.environ, "CARGO_TARGET_DIR": str(root / "target"), "RUSTFLAGS": "--cap-lints=allow"}
    return linked_libraries(subprocess.check_output(cargo, cwd=root, env=environment, text=True))


@cache
def recorded_broken_and_added() -> tuple[list[Entry], dict[Entry, str], set[str]]:
    with tempfile.TemporaryDirectory() as directory:
        release = Path(directory, "releases/1.0.0")
        may_grow = {f"facade::{name}::Growing" for name in CASES}
        record(release, build(Path(directory, "old"), "check", released=True), may_grow)
        changed = build(Path(directory, "new"), "build", released=False)
        return read_entries(release), find_breaks([release], changed), find_additions([release], changed)


class ChangeTest(unittest.TestCase):
    def __init__(self, case: str) -> None:
        super().__init__()
        self.case = case

    def __str__(self) -> str:
        return self.case

    def runTest(self) -> None:
        _, broken, _ = recorded_broken_and_added()
        errors = [error for entry, error in broken.items() if re.search(rf"facade::{self.case}\b", str(entry))]
        self.assertEqual(bool(errors), self.case in BREAKS, errors)


class RecordTest(unittest.TestCase):
    def test_hidden_crate_is_not_recorded(self) -> None:
        entries, _, _ = recorded_broken_and_added()
        self.assertEqual([entry for entry in entries if "internal" in str(entry)], [])

    def test_only_macro_rules_and_unnameable_types_are_reported_as_unchecked(self) -> None:
        entries, _, _ = recorded_broken_and_added()
        skipped = {entry.owner.name for entry in entries if entry.skip_reason}
        unnameable = {"facade::unnameable_type::a::A", "facade::parameter_beside_unnameable_type::a::A"}
        self.assertEqual(skipped, {"facade", "facade::removed_macro", *unnameable})

    def test_new_public_items_are_found(self) -> None:
        _, _, added = recorded_broken_and_added()
        compatible = {path.removeprefix("facade::") for path in added if path.split("::")[1] in COMPATIBLE}
        expected = {
            "new_items::f",
            "new_items::A::f",
            "non_exhaustive_enum_grows::A::C",
            "listed_struct_grows::Growing::b",
            "listed_enum_grows::Growing::B",
            "new_provided_method::A::g",
        }
        self.assertEqual(compatible, expected)

    def test_additions_must_be_listed_exactly(self) -> None:
        with contextlib.redirect_stdout(io.StringIO()):
            self.assertTrue(report_additions({"a::B", "a::B::c"}, ["a::B"]))
            self.assertFalse(report_additions({"a::B", "a::Bc"}, ["a::B"]))
            self.assertFalse(report_additions(set(), ["a::B"]))

    def test_failed_build_is_rejected(self) -> None:
        with self.assertRaisesRegex(SystemExit, "successful build"):
            linked_libraries('{"reason": "build-finished", "success": false}')

    def test_missing_dependency_version_is_rejected(self) -> None:
        with tempfile.TemporaryDirectory() as directory, self.assertRaisesRegex(SystemExit, "arrow 58"):
            Path(directory, "dependencies.txt").write_text("arrow 58\n")
            find_breaks([Path(directory)], [])


def load_tests(loader: unittest.TestLoader, _tests: unittest.TestSuite, _pattern: str | None) -> unittest.TestSuite:
    return unittest.TestSuite([*map(ChangeTest, CASES), loader.loadTestsFromTestCase(RecordTest)])
