"""Reads the table in `.ci/suites`. As a program, it needs only the standard library.

suites.py names               all extended suites
suites.py KIND SUITE          the suite's commands (`run`), or the paths that contain its `python` tests
suites.py rust SUITE          the suite's tests, among those that `cargo test -- --list` wrote to standard input
suites.py affected            the suites that the paths on standard input call for
suites.py check               fails unless each test on standard input has a suite, and each entry a test
"""

import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[3]
PYTHON_TESTS = "integration-tests/python/"
RUST_TESTS = "integration-tests/tests/"
CORE = "core"
# The tests that another test or command runs.
INDIRECT = "indirect"


@dataclass(frozen=True)
class Entry:
    suite: str
    kind: str
    value: str


class Suites:
    def __init__(self, table: str) -> None:
        self.entries: list[Entry] = []
        suite = ""
        for line in table.splitlines():
            if not line.strip() or line.lstrip().startswith("#"):
                continue
            if not line.startswith(" "):
                suite = line.strip()
                continue
            kind, values = line.split(maxsplit=1)
            self.entries += [Entry(suite, kind, value) for value in ([values] if kind == "run" else values.split())]

    @staticmethod
    def read() -> "Suites":
        return Suites((ROOT / ".ci/suites").read_text())

    def names(self) -> list[str]:
        return list(dict.fromkeys(entry.suite for entry in self.entries if entry.suite not in (CORE, INDIRECT)))

    def values(self, suite: str, kind: str) -> list[str]:
        return [entry.value for entry in self.entries if entry.suite == suite and entry.kind == kind]

    def owner(self, kind: str, test: str) -> str | None:
        """The suite with the longest prefix of a test's name."""
        matches = [entry for entry in self.entries if entry.kind == kind and test.startswith(entry.value)]
        return max(matches, key=lambda entry: len(entry.value)).suite if matches else None

    def affected(self, paths: list[str]) -> list[str]:
        found: set[str | None] = set()
        for path in paths:
            found.update(
                entry.suite for entry in self.entries if entry.kind == "sources" and path.startswith(entry.value)
            )
            if path.startswith(PYTHON_TESTS):
                found.add(self.owner("python", path.removeprefix(PYTHON_TESTS)))
            elif path.startswith(RUST_TESTS):
                module = path.removeprefix(RUST_TESTS).removesuffix(".rs").replace("/", "::")
                found.add(self.owner("rust", f"{module}::"))
        return [name for name in self.names() if name in found]

    def problems(self, existing: dict[str, list[str]]) -> list[str]:
        """`existing` has the names of all tests and files, by kind."""
        problems = [
            f"no suite has the test {test}"
            for kind in ("rust", "python")
            for test in existing[kind]
            if self.owner(kind, test) is None
        ]
        for entry in self.entries:
            if entry.kind != "run" and not any(name.startswith(entry.value) for name in existing.get(entry.kind, [])):
                problems.append(f"nothing matches '{entry.kind} {entry.value}' in the suite {entry.suite}")
        return problems


def rust_tests(lines: list[str]) -> list[str]:
    return [line.removesuffix(": test") for line in lines if line.endswith(": test")]


def check(suites: Suites, lines: list[str]) -> None:
    sources = [entry.value for entry in suites.entries if entry.kind == "sources" and (ROOT / entry.value).exists()]
    python_tests = [line for line in lines if ".py::test_" in line]
    if problems := suites.problems({"rust": rust_tests(lines), "python": python_tests, "sources": sources}):
        raise SystemExit("\n".join(f".ci/suites: {problem}" for problem in problems))


def main(arguments: list[str]) -> list[str]:
    suites = Suites.read()
    match arguments:
        case ["names"]:
            return suites.names()
        case ["run", suite]:
            return suites.values(suite, "run")
        case ["python", suite]:
            return list(dict.fromkeys(prefix.partition("::")[0] for prefix in suites.values(suite, "python")))
        case ["rust", suite]:
            return [test for test in rust_tests(sys.stdin.read().splitlines()) if suites.owner("rust", test) == suite]
        case ["affected"]:
            return suites.affected(sys.stdin.read().splitlines())
        case ["check"]:
            check(suites, sys.stdin.read().splitlines())
            return []
    raise SystemExit(__doc__)


if __name__ == "__main__":
    for output_line in main(sys.argv[1:]):
        print(output_line)
