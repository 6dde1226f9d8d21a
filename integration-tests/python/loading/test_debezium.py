"""Replicates real PostgreSQL and MySQL through Debezium. `run` selects these tests if STEVEDORE_TEST_DEBEZIUM is 1.

One run of the connector writes every format, and each format gets its own database from `stevedore init` and `apply`.
"""

import contextlib
import json
import random
from datetime import date, datetime
from decimal import Decimal

import pytest

from loading.test_how_to import HOW_TO, wait_until
from loading.test_replication import replicate
from stevedore_server import run
from support.load_fixture import Loads
from support.programs.debezium import (
    FORMATS,
    debezium,
    mysql_connector,
    open_transaction,
    postgres,
    postgres_connector,
    psql,
    signal_blocking_snapshot,
)
from support.programs.mysql import mysql, mysql_server

# The type of each column, and its value as a function of a number n.
TABLES = {
    "accounts": {"balance": ("NUMERIC(12, 2)", "n * 1.01 - 20"), "rate": ("NUMERIC", "n * 0.125")},
    "contracts": {"signed": ("DATE", "DATE '1969-12-20' + n"), "ends": ("DATE", "DATE '9999-12-31'")},
    "customers": {
        "Full Name": ("VARCHAR(40) NOT NULL", "E'Zoë \"\\n' || n"),
        "zip": ("TEXT", "lpad(nullif(n % 5, 0)::TEXT, 5, '0')"),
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
    "flags": {"mask": ("BIT(10)", "(n * 29)::BIT(10)"), "wide": ("BIT(70)", "(-n)::BIT(70)")},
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
# The type, the value, and the expression that formats a column as PostgreSQL's JSON would.
MYSQL_COLUMNS = {
    "name": ("VARCHAR(40) CHARACTER SET utf8mb4", "CONCAT('Zoë \"', n)", "name"),
    "price": ("DECIMAL(12, 2)", "n * 1.01 - 20", "price"),
    "ratio": ("DECIMAL(65, 30)", "n + 1.0 / 3 * 1.19", "CAST(ratio AS CHAR)"),
    "mask": ("BIT(10)", "n * 29 % 1024", "LPAD(BIN(mask), 10, '0')"),
    "paid": ("BIT(1)", "n % 2", "paid = 1"),
    "units": ("INT UNSIGNED", "4294967295 - n", "units"),
    "status": ("ENUM('open', 'closed')", "n % 2 + 1", "status"),
    "signed": ("DATE", "DATE '1969-12-20' + INTERVAL n DAY", "signed"),
    "seen": ("DATETIME(6)", "TIMESTAMP '2026-03-02 01:02:03.456789' + INTERVAL n HOUR", "REPLACE(seen, ' ', 'T')"),
    "sent": ("TIMESTAMP", "TIMESTAMP '2026-03-02 01:02:03' + INTERVAL n HOUR", "REPLACE(sent, ' ', 'T')"),
    "opens": ("TIME", "SEC_TO_TIME(n * 61)", "CAST(opens AS CHAR)"),
    "scan": ("BLOB", "UNHEX(MD5(n))", r"CONCAT('\\x', LOWER(HEX(scan)))"),
    "outline": ("JSON", "JSON_OBJECT('n', n)", "outline"),
}
# Sends the tables `sales_low` and `sales_high` to the topic of `sales`.
ROUTE_SALES = {
    "transforms": "route",
    "transforms.route.type": "io.debezium.transforms.ByLogicalTableRouter",
    "transforms.route.topic.regex": "(.*[.]sales)_.*",
    "transforms.route.topic.replacement": "$1",
}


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
    """The connector's settings in the manual: those for all sinks, and those for JSON."""
    section = (HOW_TO / "upsert.md").read_text().split("### Debezium")[1].split("\n### ")[0]
    blocks = [block.split("```")[0] for block in section.split("```properties")[1:]]
    return dict(line.split("=", 1) for block in blocks for line in block.split())


def parse_rows(lines):
    rows = [json.loads(line, parse_float=Decimal) for line in lines.splitlines()]
    return [{name.lower(): value for name, value in row.items()} for row in rows]


def postgres_rows(port, table):
    return parse_rows(psql(port, f'SELECT to_json(t) FROM "{table}" AS t ORDER BY id').replace("+00:00", ""))


def mysql_rows(port, relation, expressions):
    pairs = ", ".join(f"'{name}', {expression}" for name, expression in expressions.items())
    return parse_rows(mysql(port, f"SELECT JSON_OBJECT('id', id, {pairs}) FROM {relation} ORDER BY id"))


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
    rows = run(loads.connection, f'SELECT * FROM "{table}" ORDER BY id')
    types = {name: kind for name, kind, *_ in loads.sql(f'DESCRIBE "{table}"') if not name.startswith("_")}
    return [{name.lower(): as_postgres_json(row[name], kind) for name, kind in types.items()} for row in rows]


def after_avro_converter(customer):
    """Avro has no spaces in names."""
    return {name.replace(" ", "_"): value for name, value in customer.items()}


class Pipeline:
    """A connector, and a replica for each of the formats that it writes."""

    def __init__(self, server, name, home, output, stack):
        self.home, self.output, self.stack = home, output, stack
        self.engine = None
        self.replicas = {}
        self.expectations = {}
        output.mkdir()
        for file_format in FORMATS:
            database = f"{name}_{file_format}"
            loads = Loads(server, stack.enter_context(server.connect()), database, output / file_format)
            loads.sql(f"CREATE DATABASE {database}")
            loads.sql(f"USE {database}")
            self.replicas[file_format] = loads

    @contextlib.contextmanager
    def capture(self, connector):
        with debezium(self.home, self.output, connector | documented_settings()) as self.engine:
            yield

    def wait_for_events(self, text, count=1):
        def is_written():
            assert self.engine.poll() is None
            return sum(file.read_text().count(text) for file in self.output.glob("json/*/*.json")) >= count

        wait_until(is_written)

    def wait_for_snapshots(self, count):
        self.wait_for_events('"snapshot":"last"', count)

    def init_and_apply(self):
        for file_format, loads in self.replicas.items():
            self.expectations[file_format] = self.stack.enter_context(replicate(loads, self.home / file_format))

    def expect(self, table, rows, formats=FORMATS):
        for file_format in formats:
            loads = self.replicas[file_format]
            print(f"comparing {table} from {file_format}")
            self.expectations[file_format](lambda loads=loads: replica_rows(loads, table), rows)

    def wait_for_problem(self, file_format, table):
        """Returns the cause and the remedy of the error of a table's pipe."""
        loads = self.replicas[file_format]
        pipe = f"{loads.table.split('.')[0]}_{table}"
        loads.sql(f"ALTER PIPE {pipe} REFRESH")
        query = f"SELECT cause, remedy FROM system.problems WHERE name = '{pipe}' AND severity = 'error'"
        # The question appears once the pipe has found a fix.
        wait_until(lambda: any("ALTER TABLE" in (remedy or "") for _, remedy in loads.sql(query)))
        [problem] = loads.sql(query)
        return problem

    def verify(self, *tables):
        for loads in self.replicas.values():
            for table in tables:
                assert loads.sql(f'VERIFY "{table}"')[0][1:] == (0, 0, 0)


@pytest.fixture
def pipeline(server, database, folder, tmp_path):
    with contextlib.ExitStack() as stack:
        yield Pipeline(server, database, tmp_path, folder / database, stack)


def test_every_postgres_table_equals_its_source(pipeline):
    rng = random.Random(1)

    def change():
        psql(port, "".join(transaction(rng, table) for _ in range(10) for table in TABLES))

    def expect_equal_tables():
        for table in TABLES:
            rows = postgres_rows(port, table)
            pipeline.expect(table, rows, formats=["json"])
            if table == "customers":
                rows = [after_avro_converter(row) for row in rows]
            pipeline.expect(table, rows, formats=FORMATS[1:])

    with postgres() as port:
        create_tables(port)
        connector = postgres_connector(port)
        with pipeline.capture(connector):
            pipeline.wait_for_snapshots(1)
            change()
            pipeline.init_and_apply()
            expect_equal_tables()

        # The connector catches up after a crash.
        psql(port, "ALTER TABLE customers ADD credit NUMERIC(8, 3); UPDATE customers SET credit = 1.125 WHERE id < 20;")
        change()
        with pipeline.capture(connector):
            psql(port, f"BEGIN; {insert('flags', 60, 1)} TRUNCATE flags, products; {insert('flags', 61, 2)} COMMIT;")
            change()
            expect_equal_tables()

        # A second snapshot skips these changes, so no event reports their deletes.
        change()
        psql(port, "TRUNCATE readings;" + insert("readings", 1, 1))
        with (
            open_transaction(port, "UPDATE stock SET revision = -1 WHERE id = 0;") as commit,
            pipeline.capture(connector | {"snapshot.mode": "always"}),
        ):
            pipeline.wait_for_snapshots(2)
            change()
            # This update precedes the snapshot in the log, but is not part of it.
            commit()
            expect_equal_tables()
        pipeline.verify(*TABLES)


@pytest.mark.parametrize("filters", [{"table.exclude.list": "public.sales"}, {}], ids=["without_parent", "with_parent"])
def test_postgres_partitions_in_one_topic(pipeline, filters):
    """By default, a snapshot reads each row twice: from the parent table, and from its partition."""

    def change(script):
        psql(port, script)
        pipeline.expect("sales", postgres_rows(port, "sales"))

    with postgres() as port:
        psql(
            port,
            """
            CREATE TABLE sales (id BIGINT PRIMARY KEY, units INT) PARTITION BY RANGE (id);
            CREATE TABLE sales_low PARTITION OF sales FOR VALUES FROM (0) TO (100);
            CREATE TABLE sales_high PARTITION OF sales DEFAULT;
            INSERT INTO sales SELECT n, n FROM generate_series(0, 199) AS n;
            """,
        )
        with pipeline.capture(postgres_connector(port) | ROUTE_SALES | filters):
            pipeline.wait_for_snapshots(1)
            pipeline.init_and_apply()
            change("UPDATE sales SET id = id + 200 WHERE id < 5; UPDATE sales SET units = 0 WHERE id % 7 = 0;")
            change("TRUNCATE sales_low; INSERT INTO sales VALUES (1, -1);")
            signal_blocking_snapshot(pipeline.home, "public.sales_high")
            pipeline.wait_for_snapshots(2)
            change("INSERT INTO sales VALUES (2, -2);")
            change("TRUNCATE sales; INSERT INTO sales VALUES (300, 3);")
        pipeline.verify("sales")


def test_a_default_in_place_of_null_is_held(pipeline):
    with postgres() as port:
        psql(port, "CREATE TABLE places (id INT PRIMARY KEY, zip TEXT DEFAULT 'none');")
        psql(port, "INSERT INTO places VALUES (1, '01234'), (2, NULL);")
        with pipeline.capture(postgres_connector(port)):
            pipeline.wait_for_snapshots(1)
            pipeline.init_and_apply()
            pipeline.expect("places", postgres_rows(port, "places"), formats=["json"])
        for file_format in FORMATS[1:]:
            loads = pipeline.replicas[file_format]
            pipe = f"{loads.table.split('.')[0]}_places"
            loads.sql(f"ALTER PIPE {pipe} REFRESH")
            held = f"SELECT 1 FROM system.pipe_files WHERE pipe = '{pipe}' AND reason LIKE 'held for unsafe_changes%'"
            wait_until(lambda loads=loads, held=held: loads.sql(held))
            assert replica_rows(loads, "places") == []


def test_postgres_generated_column_is_held(pipeline):
    with postgres() as port:
        psql(port, "CREATE TABLE totals (id INT PRIMARY KEY, net INT, gross INT GENERATED ALWAYS AS (net * 2) STORED);")
        psql(port, "INSERT INTO totals VALUES (1, 1), (2, 2);")
        snapshot = postgres_rows(port, "totals")
        with pipeline.capture(postgres_connector(port)):
            pipeline.wait_for_snapshots(1)
            pipeline.init_and_apply()
            pipeline.expect("totals", snapshot)
            psql(port, "UPDATE totals SET net = 5 WHERE id = 1;")
            pipeline.wait_for_events('"op":"u"')
        for file_format, loads in pipeline.replicas.items():
            cause, _ = pipeline.wait_for_problem(file_format, "totals")
            assert "'gross'" in cause, cause
            assert replica_rows(loads, "totals") == snapshot


def test_postgres_long_numeric(pipeline):
    """The value has 22 decimal places. `init` sees it in one table, and it arrives later in the other."""
    with postgres() as port:
        for table, value in {"sampled": "1.0 / 3 * 1.19", "late": "1.19"}.items():
            psql(port, f"CREATE TABLE {table} (id INT PRIMARY KEY, gross NUMERIC);")
            psql(port, f"INSERT INTO {table} VALUES (1, 100), (2, {value});")
        with pipeline.capture(postgres_connector(port)):
            pipeline.wait_for_snapshots(1)
            pipeline.init_and_apply()
            pipeline.expect("sampled", postgres_rows(port, "sampled"))
            psql(port, "INSERT INTO late VALUES (3, 1.0 / 3 * 1.19);")
            pipeline.wait_for_events('"op":"c"')
        pipeline.expect("late", postgres_rows(port, "late"))


def test_every_mysql_table_equals_its_source(pipeline):
    def insert_items(*keys):
        values = ", ".join(value for _, value, _ in MYSQL_COLUMNS.values())
        return "".join(f"INSERT INTO items SELECT n, {values} FROM (SELECT {key} AS n) AS seed;" for key in keys)

    def change(script):
        mysql(port, script)
        columns = {name: expression for name, (_, _, expression) in MYSQL_COLUMNS.items()}
        pipeline.expect("items", mysql_rows(port, "items", columns))
        pipeline.expect("totals", mysql_rows(port, "totals", {"net": "net", "gross": "gross", "tax": "tax"}))
        pipeline.expect("visits", mysql_rows(port, "visits", {"units": "units"}))
        shards = "(TABLE sales_low UNION ALL TABLE sales_high) AS sales"
        pipeline.expect("sales", mysql_rows(port, shards, {"units": "units"}))

    with mysql_server() as port:
        definitions = ", ".join(f"{name} {kind}" for name, (kind, _, _) in MYSQL_COLUMNS.items())
        mysql(
            port,
            f"""
            CREATE TABLE items (id BIGINT PRIMARY KEY, {definitions});
            {insert_items(*range(35))}
            CREATE TABLE totals (id INT PRIMARY KEY, net INT, gross INT AS (net * 2) STORED, tax INT AS (-net) VIRTUAL);
            INSERT INTO totals (id, net) VALUES (1, 1), (2, 2);
            CREATE TABLE sales_low (id INT PRIMARY KEY, units INT) SELECT id, 1 AS units FROM items;
            CREATE TABLE sales_high (id INT PRIMARY KEY, units INT) SELECT id + 100 AS id, 2 AS units FROM items;
            CREATE TABLE visits (id INT PRIMARY KEY, units INT) PARTITION BY HASH (id) PARTITIONS 2;
            INSERT INTO visits TABLE sales_low;
            """,
        )
        connector = mysql_connector(port) | ROUTE_SALES
        with pipeline.capture(connector):
            pipeline.wait_for_snapshots(1)
            pipeline.init_and_apply()
            change(f"""
                BEGIN; DELETE FROM items WHERE id < 5; {insert_items(3)}
                UPDATE items SET price = 1 WHERE id < 9; COMMIT;
                UPDATE items SET id = id + 1000 WHERE id > 30;
                INSERT INTO items (id) VALUES (99);
                UPDATE totals SET net = 5 WHERE id = 1;
                TRUNCATE sales_low; INSERT INTO sales_low VALUES (1, -1);
            """)

        # The connector catches up after a crash.
        mysql(port, f"FLUSH BINARY LOGS; TRUNCATE items; {insert_items(7, 50)} TRUNCATE totals;")
        with pipeline.capture(connector):
            change("DELETE FROM sales_high WHERE id < 110;")
            signal_blocking_snapshot(pipeline.home, "shop.sales_high")
            pipeline.wait_for_snapshots(2)
            # No event reports this, so it takes a snapshot.
            mysql(port, "ALTER TABLE visits TRUNCATE PARTITION p0;")
            signal_blocking_snapshot(pipeline.home, "shop.visits")
            pipeline.wait_for_snapshots(3)
            change("INSERT INTO sales_low VALUES (2, -2); INSERT INTO visits VALUES (2, -2);")
        pipeline.verify("items", "totals", "visits", "sales")
