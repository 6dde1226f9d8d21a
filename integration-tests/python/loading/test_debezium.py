"""Replicates ten tables from real PostgreSQL through Debezium. `run` selects it if STEVEDORE_TEST_DEBEZIUM is 1."""

import contextlib
import json
import random
from datetime import date, datetime
from decimal import Decimal

from loading.test_how_to import HOW_TO, wait_until
from loading.test_replication import replicate
from stevedore_server import run
from support.programs.debezium import debezium, open_transaction, postgres, psql

# The type of each column, and its value as a function of a number n.
TABLES = {
    "accounts": {"balance": ("NUMERIC(12, 2)", "n * 1.01 - 20"), "rate": ("NUMERIC", "n * 0.125")},
    "contracts": {"signed": ("DATE", "DATE '1969-12-20' + n"), "ends": ("DATE", "DATE '9999-12-31'")},
    "customers": {
        "Full Name": ("VARCHAR(40) NOT NULL", "E'Zoë \"\\n' || n"),
        "zip": ("TEXT DEFAULT 'none'", "lpad(nullif(n % 5, 0)::TEXT, 5, '0')"),
    },
    "devices": {"serial": ("UUID", "md5(n::TEXT)::UUID"), "address": ("INET", "INET '127.0.0.1' + n")},
    "documents": {
        "body": ("TEXT", "repeat('é' || n, 2000)"),
        "scan": ("BYTEA", "decode(repeat(md5(n::TEXT), 200), 'hex')"),
        "outline": ("JSONB", "jsonb_build_object('text', repeat('x' || n, 2000))"),
    },
    "events": {
        "local_time": ("TIMESTAMP", "TIMESTAMP '2026-03-02 01:02:03.456789' + n * INTERVAL '1 hour'"),
        "instant": ("TIMESTAMPTZ", "TIMESTAMPTZ '2026-03-02 01:02:03.456789-05' + n * INTERVAL '1 hour'"),
        "born": ("TIMESTAMP(3)", "TIMESTAMP '1969-12-25 00:00:01' + n * INTERVAL '1 day'"),
        "opens": ("TIME", "TIME '08:00:00.000001' + n * INTERVAL '1 minute'"),
    },
    "order": {"status": ("status", "(enum_range(NULL::status))[n % 2 + 1]"), "paid": ("BOOLEAN", "n % 3 = 0")},
    "products": {"tags": ("TEXT[]", "ARRAY['a', n::TEXT]"), "sizes": ("INT[]", "ARRAY[n, NULL]")},
    "readings": {"low": ("REAL", "n / 4.0"), "high": ("DOUBLE PRECISION", "n / 7.0")},
    "stock": {"shelf": ("SMALLINT", "-n"), "units": ("BIGINT", "9223372036854775807 - n"), "unused": ("DATE", "NULL")},
}
SETUP = """
ALTER DATABASE postgres SET timezone = 'UTC';
ALTER TABLE documents ALTER body SET STORAGE EXTERNAL, ALTER scan SET STORAGE EXTERNAL,
    ALTER outline SET STORAGE EXTERNAL;
ALTER TABLE accounts REPLICA IDENTITY FULL;
"""


def insert(table, key, n):
    values = ", ".join(value for _, value in TABLES[table].values())
    return f'INSERT INTO "{table}" SELECT {key}, 0, {values} FROM (SELECT {n} AS n) AS seed;'


def create_tables(port):
    script = ["CREATE TYPE status AS ENUM ('open', 'closed');"]
    for table, columns in TABLES.items():
        definitions = ", ".join(f'"{name}" {kind}' for name, (kind, _) in columns.items())
        script.append(f'CREATE TABLE "{table}" (id BIGINT PRIMARY KEY, revision INT, {definitions});')
    script.append(SETUP)
    script += [insert(table, key, key) for table in TABLES for key in range(35)]
    psql(port, "\n".join(script))


def transaction(rng, table):
    key = rng.randrange(1, 50)
    delete = f'DELETE FROM "{table}" WHERE id = {key};'
    changes = [
        delete,
        delete + insert(table, key, rng.randrange(1000)),
        f'UPDATE "{table}" SET revision = revision + 1 WHERE id BETWEEN {key} AND {key + 5};',
    ]
    # The event of a new key lacks the large values.
    if table != "documents":
        changes.append(f'UPDATE "{table}" SET id = {rng.randrange(100, 10**12)} WHERE id = {key};')
    return f"BEGIN; {' '.join(rng.sample(changes, 2))} {'ROLLBACK' if rng.random() < 0.1 else 'COMMIT'};\n"


def documented_settings():
    section = (HOW_TO / "upsert.md").read_text().split("### Debezium")[1]
    lines = section.split("```properties")[1].split("```")[0].split()
    return dict(f"converter.{line}".split("=") for line in lines)


def source_rows(port, table):
    lines = psql(port, f'SELECT to_json(t) FROM "{table}" AS t ORDER BY id').replace("+00:00", "").splitlines()
    return [{name.lower(): value for name, value in json.loads(line, parse_float=Decimal).items()} for line in lines]


def as_postgres_json(value, kind):
    match value:
        case datetime():
            return value.replace(tzinfo=None).isoformat()
        case date():
            return value.isoformat()
        case bytes():
            return "\\x" + value.hex()
        case float():
            return Decimal(str(value))
        case str() if kind == "VARIANT":
            return json.loads(value)
    return value


def replica_rows(loads, table):
    rows = run(loads.connection, f'SELECT * EXCLUDE (_sequence, _deleted, _resync) FROM "{table}" ORDER BY id')
    types = {name: kind for name, kind, *_ in loads.sql(f'DESCRIBE "{table}"')}
    return [{name.lower(): as_postgres_json(value, types[name]) for name, value in row.items()} for row in rows]


def test_every_table_equals_its_source(loads, tmp_path):
    rng = random.Random(1)
    settings = documented_settings()

    def change():
        psql(port, "".join(transaction(rng, table) for _ in range(10) for table in TABLES))

    def wait_for_snapshots(engine, count):
        def is_written():
            assert engine.poll() is None
            return sum('"snapshot":"last"' in file.read_text() for file in loads.folder.glob("*/*.json")) == count

        wait_until(is_written)

    def expect_equal_tables():
        for table in TABLES:
            expect(lambda table=table: replica_rows(loads, table), source_rows(port, table))

    with postgres() as port, contextlib.ExitStack() as stack:
        create_tables(port)
        with debezium(port, tmp_path, loads.folder, settings) as engine:
            wait_for_snapshots(engine, 1)
            change()
            expect = stack.enter_context(replicate(loads, tmp_path))
            expect_equal_tables()

        # The connector catches up after a crash.
        psql(port, "ALTER TABLE customers ADD credit NUMERIC(8, 3); UPDATE customers SET credit = 1.125 WHERE id < 20;")
        change()
        with debezium(port, tmp_path, loads.folder, settings):
            change()
            expect_equal_tables()

        # A second snapshot skips these changes, so no event reports their deletes.
        change()
        psql(port, "TRUNCATE readings;" + insert("readings", 1, 1))
        with (
            open_transaction(port, "UPDATE stock SET revision = -1 WHERE id = 0;") as commit,
            debezium(port, tmp_path, loads.folder, settings | {"snapshot.mode": "always"}) as engine,
        ):
            wait_for_snapshots(engine, 2)
            change()
            # This update precedes the snapshot in the log, but is not part of it.
            commit()
            expect_equal_tables()
        for table in TABLES:
            assert loads.sql(f'VERIFY "{table}"')[0][1:] == (0, 0, 0)
