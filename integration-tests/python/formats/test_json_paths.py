"""Paths that are extracted together give the rows and errors of paths that are read one by one."""

import os
from random import Random

import pytest

from stevedore_server import arrow, run

pytestmark = pytest.mark.usefixtures("database")
KEYS = ["a", "b", "c", "A", "\\u0061"]
SCALARS = ["1", "2", "3", "-2.50", "1e2", "true", "null", '"7"', '"x"', '"\\u00e9\\""', '"NA"']
FAULTS = ["01", "NaN", '{"\\ud800": 1}', "[1,]", '"open']
FLATTEN = ", LATERAL FLATTEN"
# Three items, and what follows the relation.
SELECTS = [
    ("$1:a::INT, $1:b.a, $1:c[1].b::STRING", ""),
    ("$1:a, $1:a.b, $1", "WHERE $1:c IS NOT NULL"),
    ("$1['a']['b'], get_path($1, 'b[0]'), json_extract_path_text($1, 'c')", "WHERE get($1, 'a') IS NOT NULL"),
    ("CASE WHEN is_integer($1:a) THEN $1:a::INT END, TRY_CAST($1:b AS DOUBLE), $1:c::INT", "WHERE is_integer($1:c)"),
    ("CASE WHEN FALSE THEN $1:a END, 1, 2", ""),
    ("a:b, b:a::INT, $1:c.a", "WHERE a:c IS NULL"),
    ("$1:b::INT, f.value:a::INT, f.value:b", f"{FLATTEN}(INPUT => $1:a) f"),
    ("f.key, f.value[0], $1:a", f"{FLATTEN}(INPUT => $1, PATH => 'a', OUTER => TRUE) f WHERE f.value:c IS NULL"),
    ("f.index, f.value:b, f.seq", f"{FLATTEN}(INPUT => $1:b, MODE => 'ARRAY') f WHERE $1:c IS NULL"),
    ("f.key, f.value:b, $1:b.a", f"{FLATTEN}(INPUT => $1:b, MODE => 'OBJECT') f"),
    ("f.index, f.value:b, $1:b[0].c", f"{FLATTEN}(INPUT => $1:b) f"),
    ("f.index, f.value:b.c, $1:b.c", f"{FLATTEN}(INPUT => $1:b.c, OUTER => TRUE) f"),
    ("f.value, f.value:a, f.index", f"{FLATTEN}(INPUT => $1:b) f WHERE $1:c IS NOT NULL"),
    ("f.this, f.value:a, upper($1:c)", f"{FLATTEN}(INPUT => $1:b) f"),
    ("f.path, f.value:a, f.value:b", f"{FLATTEN}(INPUT => $1:a, RECURSIVE => TRUE) f"),
    ("f.value:b, g.value:a, $1:c", f"{FLATTEN}(INPUT => $1:a) f{FLATTEN}(INPUT => f.value:a, OUTER => TRUE) g"),
    ("f.value:a, g.value:a, g.key", f"{FLATTEN}(INPUT => a) f{FLATTEN}(INPUT => coalesce($1:b, $1:c)) g"),
]


def random_object(random: Random, depth: int, scalars: list[str]) -> str:
    keys = random.sample(KEYS, random.randrange(5))
    return "{" + ", ".join(f'"{key}":{random_value(random, depth, scalars)}' for key in keys) + "}"


def random_value(random: Random, depth: int, scalars: list[str]) -> str:
    kind = random.randrange(3) if depth else 0
    if kind == 1:
        return "[" + ", ".join(random_value(random, depth - 1, scalars) for _ in range(random.randrange(4))) + "]"
    return random_object(random, depth - 1, scalars) if kind else random.choice(scalars)


def records(scalars: list[str]) -> str:
    random = Random(os.environ.get("STEVEDORE_SEED", "1"))
    return "".join(random_object(random, 5, scalars) + "\n" for _ in range(200))


def rows(connection, sql: str) -> list[str]:
    return sorted(map(str, arrow(connection, sql).to_pylist()))


def test_loads(connection, files):
    (files / "a.ndjson").write_text(records(SCALARS * 20 + FAULTS))
    options = "FILE_FORMAT = (TYPE = NDJSON NULL_IF = ('NA') MISSING_FIELD_AS = NULL) ON_ERROR = CONTINUE FORCE = TRUE"
    results = []
    for enabled in (0, 1):
        run(connection, f"CREATE TABLE t{enabled} (x VARCHAR, y VARCHAR, z VARCHAR, n INT)")
        for number, (items, rest) in enumerate(SELECTS):
            copy = f"COPY INTO t{enabled} FROM (SELECT {items}, {number} FROM @{files.stage} {rest}) {options}"
            run(connection, f"SETTINGS (enable_scan_optimizations = {enabled}) {copy} REJECTS = r{enabled}")
        queries = [f"SELECT * FROM t{enabled}", f'SELECT line, "column", message, raw_record FROM r{enabled}']
        results.append([rows(connection, query) for query in queries])
    assert results[0] == results[1] and all(results[0])


def test_queries(connection, files):
    (files / "a.ndjson").write_text(records(SCALARS))
    stage = f"@{files.stage} (FILE_FORMAT => 'NDJSON')"
    run(connection, f"CREATE TABLE t AS SELECT $1 v, $1:a a, $1:b b FROM {stage}")
    queries = [f"SELECT {items.replace('::INT', '::STRING')} FROM SOURCE {rest}" for items, rest in SELECTS] + [
        "SELECT $1:a::STRING, count($1:b), max($1:c.a::STRING) FROM SOURCE GROUP BY ROLLUP ($1:a::STRING)",
        "SELECT d:a, d:b FROM (SELECT $1 d FROM SOURCE LIMIT 1000) s WHERE d:c IS NULL OR d:a.a IS NULL",
        "WITH s AS (SELECT $1 d FROM SOURCE) SELECT l.d:a, l.d:c, r.d:a, r.d:b FROM s l LEFT JOIN s r ON l.d:a = r.d:b",
    ]
    for query in queries:
        for sql in (query.replace("SOURCE", stage), query.replace("SOURCE", "t").replace("$1", "v")):
            off, on = (rows(connection, f"SETTINGS (enable_scan_optimizations = {n}) {sql}") for n in (0, 1))
            assert on and on == off, sql
