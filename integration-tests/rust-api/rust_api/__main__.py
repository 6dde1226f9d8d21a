"""Checks or records the public Rust API of releases."""

import argparse
import subprocess
import sys
import unittest
from pathlib import Path

from .additions import find_additions, report_additions
from .artifacts import linked_libraries
from .check import find_breaks, report
from .entries import data_lines
from .recorder.record import record

HOME = Path(__file__).resolve().parents[1]
WORKSPACE = HOME.parents[1]
RELEASES = HOME / "releases"
BUILD = "cargo build --quiet --locked --workspace --lib --bins --tests --message-format=json-render-diagnostics"
TEST_CRATES = {"stevedore_fuzz", "stevedore_integration_tests"}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("test", help="test this tool on a small workspace")
    checking = commands.add_parser("check", help="also compile a use of every released item, and look for new ones")
    recording = commands.add_parser("record", help="write the item lists of a new release")
    recording.add_argument("version")
    for command in (checking, recording):
        command.add_argument(
            "--messages",
            type=argparse.FileType(),
            metavar="FILE",
            help=f"Cargo's JSON messages, or - for standard input (default: run `{BUILD}`)",
        )
    return parser.parse_args()


def run_tests() -> list[bool]:
    result = unittest.TextTestRunner(sys.stdout).run(unittest.defaultTestLoader.loadTestsFromName("rust_api.tests"))
    failed = len(result.failures) + len(result.errors)
    return [True] * (result.testsRun - failed) + [False] * failed


def summarize(results: list[bool]) -> int:
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


def main() -> int:
    arguments = parse_arguments()
    if arguments.command == "test":
        return summarize(run_tests())
    if arguments.messages:
        messages = arguments.messages.read()
    else:
        messages = subprocess.run(BUILD.split(), cwd=WORKSPACE, stdout=subprocess.PIPE, text=True).stdout
    libraries = [library for library in linked_libraries(messages) if library.name not in TEST_CRATES]
    if arguments.command == "record":
        record(RELEASES / arguments.version, libraries, set(data_lines(HOME / "may-grow.txt")))
        report(RELEASES / arguments.version, {})
        return 0
    results = run_tests()
    releases = sorted(RELEASES.iterdir())
    results.append(report_additions(find_additions(releases, libraries), data_lines(HOME / "additions.txt")))
    breaks = find_breaks(releases, libraries)
    return summarize(results + [passed for release in releases for passed in report(release, breaks)])


if __name__ == "__main__":
    sys.exit(main())
