"""The rules by which `.ci/run` selects tests."""

from support.suites import Suites

SUITES = Suites("""
core
    rust     faults::one
faults
    sources  coordinator/
    rust     faults::
pipes
    sources  coordinator/pipes/
    python   pipe/
    run      a command
""")


def test_the_longest_prefix_owns_a_test():
    owners = [SUITES.owner("rust", test) for test in ("faults::one", "faults::two", "worker_faults::one")]
    assert owners == ["core", "faults", None]


def test_changed_sources_and_tests_call_for_their_suites():
    assert SUITES.affected(["coordinator/pipes/src/lib.rs"]) == ["faults", "pipes"]
    assert SUITES.affected(["integration-tests/tests/faults/panics.rs", "README.md"]) == ["faults"]
    assert SUITES.affected(["integration-tests/python/pipe/test_new.py"]) == ["pipes"]


def test_forgotten_tests_and_stale_entries_are_reported():
    existing = {"rust": ["faults::renamed", "new::a"], "python": ["pipe/test_a.py"], "sources": ["coordinator/pipes/"]}
    assert SUITES.problems(existing) == [
        "no suite has the test new::a",
        "nothing matches 'rust faults::one' in the suite core",
    ]
