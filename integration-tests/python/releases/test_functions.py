"""Every function and operator returns the values and types that it returns in the latest release."""

import re
from random import Random

import pytest

from stevedore_server import run
from support.random_sql.tables import COLUMNS, create_table, random_rows
from support.releases.calls import AGGREGATES, SCALARS, UNCALLABLE, expand
from support.releases.corrections import is_corrected
from support.releases.results import outcome

BATCH_SIZE = 32
QUERIES = {"SELECT id, {} FROM t": SCALARS, "SELECT id % 2, {} FROM t GROUP BY id % 2": AGGREGATES}


@pytest.fixture(scope="module")
def connections(released_server, server):
    with released_server.connect() as old, server.connect() as new:
        for statement in create_table("t", random_rows(Random(1), 12), list(COLUMNS)):
            run(old, statement)
            run(new, statement)
        yield old, new


def compare(old, new, query, calls):
    """Maps each call that the release accepts to None, or to both results if they differ."""
    sql = query.format(", ".join(calls))
    before = outcome(old, sql)
    is_accepted = not isinstance(before, str)
    after = outcome(new, sql) if is_accepted else None
    if after == before:
        return dict.fromkeys(calls)
    if len(calls) == 1:
        return {calls[0]: f"{before} became {after}"} if is_accepted else {}
    middle = len(calls) // 2
    return compare(old, new, query, calls[:middle]) | compare(old, new, query, calls[middle:])


@pytest.mark.parametrize("zone", ["UTC", "America/Los_Angeles"])
def test_only_corrected_calls_differ(connections, zone):
    old, new = connections
    for connection in connections:
        run(connection, f"SET timezone = '{zone}'")
    changes = {}
    for query, lines in QUERIES.items():
        calls = expand(lines)
        for start in range(0, len(calls), BATCH_SIZE):
            changes |= compare(old, new, query, calls[start : start + BATCH_SIZE])
    assert {call: change for call, change in changes.items() if bool(change) != is_corrected(call)} == {}
    called = set(re.findall(r"(\w+)\(", " ".join(changes)))
    functions = {row["name"] for row in run(old, "SELECT name FROM system.functions")}
    assert functions - called == UNCALLABLE, "add the missing functions to support/releases/calls.py"


@pytest.mark.parametrize("columns", ["1 AS a, 3 AS b", "1 AS a, 2.0 AS b", "2 AS b, 1 AS a"])
def test_a_planted_change_of_a_value_type_or_order_is_found(connections, columns):
    old, new = connections
    run(old, "CREATE OR REPLACE VIEW planted AS SELECT 1 AS a, 2 AS b")
    run(new, f"CREATE OR REPLACE VIEW planted AS SELECT {columns}")
    changes = compare(old, new, "SELECT {} FROM planted", ["a + 1", "*", "no_such()"])
    assert {call: bool(change) for call, change in changes.items()} == {"a + 1": False, "*": True}
