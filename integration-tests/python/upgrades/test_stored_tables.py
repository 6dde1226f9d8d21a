"""Tables, pipes and tasks that the latest release stored take this version's rules, and keep their rows and values."""

import os
import re
from decimal import Decimal

import pytest

from stevedore_server import error_of
from support.coordinator_cluster import wait_for
from support.debezium_files import BIT_12, INT32, event, json_with_schemas, postgres_source
from support.releases.binaries import LATEST
from support.releases.servers import execute_task, local_server, values

pytestmark = pytest.mark.skipif("STEVEDORE_RELEASES" not in os.environ, reason="NOT RUN without STEVEDORE_RELEASES")

CSV = "FILE_FORMAT = (TYPE = CSV)"
HEADED_CSV = "FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)"
SEMICOLONS = "FILE_FORMAT = (TYPE = CSV FIELD_DELIMITER = ';')"
DEBEZIUM = "TYPE = NDJSON CHANGE_FORMAT = DEBEZIUM"

# The options of a table, whether it gains a column, and whether it is rewritten to widen one.
EVOLUTION = {
    "plain": ("", False, False),
    "first_edition": ("EDITION = 1", False, False),
    "evolving": ("ENABLE_SCHEMA_EVOLUTION = TRUE", True, False),
    "strict_evolving": ("STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE", True, False),
    "with_limit": ("STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE EVOLUTION_REWRITE_LIMIT = 1000000", True, True),
    "second_edition": ("EDITION = 2", True, True),
    "not_strict": ("EDITION = 2 STRICT = FALSE", True, True),
    "not_evolving": ("EDITION = 2 ENABLE_SCHEMA_EVOLUTION = FALSE", False, False),
}
# The bodies of tasks that are more than a COPY, by the table that they load.
INDIRECT_TASKS = {
    "script_prices": "EXECUTE IMMEDIATE $$ BEGIN {copy}; END $$",
    "called_prices": "CALL PROCEDURE load_prices()",
}
BITS = b"\x01\x0a"
# The name of each change table, the type of its BIT column, its version, and what it stores for BITS.
BIT_TABLES = [
    ("default_bits", "BINARY", "", BITS),
    ("first_bits", "BINARY", "CHANGE_VERSION = 1", BITS),
    ("second_bits", "VARCHAR", "CHANGE_VERSION = 2", "101000000001"),
]


class Site:
    """A running server. Each table loads from the directory of its name, in the stage `inbox`."""

    def __init__(self, server, connection, directory):
        self.server = server
        self.connection = connection
        self.inbox = directory / "in"

    def sql(self, statement):
        return values(self.connection, statement)

    def put(self, table, name, content):
        """The file appears atomically, as in a bucket."""
        draft = self.inbox / "draft"
        draft.write_bytes(content.encode() if isinstance(content, str) else content)
        (self.inbox / table).mkdir(exist_ok=True)
        draft.rename(self.inbox / table / name)

    def create_pipe(self, table, file_format):
        (self.inbox / table).mkdir(exist_ok=True)
        self.sql(f"""CREATE PIPE {table} AUTO_INGEST = TRUE MAX_DELAY = 0
                     AS {copy(table, file_format)} SETTLE_TIME = 0""")

    def deliver(self, table, number, content):
        """Waits until the table's pipe has loaded the row with this id."""
        self.put(table, str(number), content)
        self.sql(f"ALTER PIPE {table} REFRESH")
        held = f"SELECT reason FROM system.pipe_files WHERE pipe = '{table}' AND state = 'failed'"
        wait_for(lambda: self.sql(f"SELECT id FROM {table} WHERE id = {number}") or self.sql(held))
        assert self.sql(held) == []

    def run_task(self, table, number, content):
        self.put(table, str(number), content)
        assert execute_task(self.connection, table) == ("SUCCEEDED", None)

    def load(self, table, name, content, *flags):
        self.put(table, name, content)
        return self.server.load(self.inbox / table / name, "--into", table, *flags)

    def rows(self, table, columns="*"):
        return self.sql(f"SELECT {columns} FROM {table} ORDER BY id")

    def types(self, table):
        return {name: kind for name, kind, *_ in self.sql(f"DESCRIBE {table}")}

    def contents(self):
        """The rows with their sources, the columns and the load history of each table."""
        return {
            table: (
                self.rows(table, "source$file, source$row, source$job, *"),
                self.sql(f"DESCRIBE {table}"),
                self.sql(f"SELECT * FROM copy_history('{table}') ORDER BY file_name"),
            )
            for (table,) in self.sql("SELECT name FROM system.tables WHERE database = 'default'")
        }

    def feature_level(self):
        """0 until the server reports it."""
        sample = re.search(r"^stevedore_feature_level (\d+)", self.server.http("/metrics"), re.MULTILINE)
        return int(sample[1]) if sample else 0


def copy(table, file_format):
    return f"COPY INTO {table} FROM @inbox/{table}/ {file_format}"


def bit_event(key):
    row = {"id": key, "flags": BITS}
    return json_with_schemas({"id": INT32, "flags": BIT_12}, event("c", postgres_source(100 * key), row))


def fill(site):
    site.sql(f"CREATE STAGE inbox URL = 'fs://{site.inbox}/'")

    for table, (options, *_) in EVOLUTION.items():
        site.sql(f"CREATE TABLE {table} (id BIGINT, amount BIGINT) {options}")
        site.put(table, "1.csv", "id,amount\n1,10\n")
        site.sql(copy(table, HEADED_CSV))

    site.sql("CREATE TABLE by_name (id INT, amount INT) STRICT = TRUE")
    site.put("by_name", "1.csv", "amount,id\n10,1\n")
    site.sql(copy("by_name", CSV))

    notation = "FIELD_DELIMITER = '';'' DECIMAL_SEPARATOR = '','' THOUSANDS_SEPARATOR = ''.''"
    for table in ("piped_prices", "task_prices", *INDIRECT_TASKS):
        site.sql(f"CREATE TABLE {table} (id INT, price DECIMAL(10, 3)) LOAD_FORMAT = 'TYPE = CSV {notation}'")
    site.create_pipe("piped_prices", SEMICOLONS)
    site.deliver("piped_prices", 1, "1;1.250\n")
    site.sql(f"CREATE TASK task_prices AS {copy('task_prices', SEMICOLONS)}")
    site.run_task("task_prices", 1, "1;1.250\n")
    site.sql(f"""CREATE PROCEDURE load_prices() RETURNS VARCHAR LANGUAGE SQL
                 AS $$ BEGIN {copy("called_prices", SEMICOLONS)}; RETURN 'loaded'; END $$""")
    for table, body in INDIRECT_TASKS.items():
        site.sql(f"CREATE TASK {table} AS {body.format(copy=copy(table, SEMICOLONS))}")
        site.run_task(table, 1, "1;1.250\n")

    site.sql("CREATE TABLE source (id INT)")
    site.sql("CREATE TASK rebuild AS CREATE OR REPLACE TABLE rebuilt STRICT = FALSE AS SELECT id FROM source")

    for table, kind, version, _ in BIT_TABLES:
        site.sql(f"CREATE TABLE {table} (id INT NOT NULL, flags {kind}, _sequence VARCHAR, _deleted BOOLEAN)")
        site.create_pipe(table, f"FILE_FORMAT = ({DEBEZIUM} {version})")
        site.deliver(table, 1, bit_event(1))

    # The release guesses the encoding, and stores it in a table of this edition.
    loaded = site.load("towns", "1.csv", "id,town\n1,Köln\n".encode("cp1252"), "--edition", "2")
    assert loaded.returncode == 0, loaded.stderr

    site.sql("CREATE TABLE edited (id INT, town VARCHAR)")
    site.put("edited", "1.csv", "1,Oslo\n")
    site.put("edited", "2.csv", "2,Rome\n")
    site.sql(copy("edited", CSV))
    site.put("edited", "1.csv", "1,Bergen\n")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("upgrade").resolve()
    with local_server(directory, LATEST) as server, server.connect() as connection:
        released = Site(server, connection, directory)
        fill(released)
        before = released.contents()
        released_level = wait_for(released.feature_level)
    with local_server(directory) as server, server.connect() as connection:
        site = Site(server, connection, directory)
        wait_for(lambda: site.feature_level() > released_level)
        site.before_upgrade = before
        site.after_upgrade = site.contents()
        yield site


def test_rows_columns_and_history_are_unchanged(site):
    assert EVOLUTION.keys() < site.before_upgrade.keys()
    assert site.after_upgrade == site.before_upgrade


@pytest.mark.parametrize("table", EVOLUTION)
def test_a_table_evolves_only_if_it_did_and_within_its_limit(site, table):
    _, gains_columns, is_rewritten = EVOLUTION[table]

    def deliver(name, content, loads):
        site.put(table, name, content)
        statement = f"{copy(table, HEADED_CSV)} FILES = ('{name}')"
        if loads:
            site.sql(statement)
        else:
            error_of(site.connection, statement)

    deliver("2.csv", "id,amount\n2,2.5\n", loads=is_rewritten)
    assert (site.types(table)["amount"] != "BIGINT") == is_rewritten
    assert site.rows(table, "amount") == ([(10,), (2.5,)] if is_rewritten else [(10,)])

    deliver("3.csv", "id,amount,town\n3,30,Oslo\n", loads=gains_columns)
    assert ("town" in site.types(table)) == gains_columns
    assert ((3, 30) in site.rows(table, "id, amount")) == gains_columns


def test_a_strict_table_still_loads_by_name(site):
    site.put("by_name", "2.csv", "amount,id\n20,2\n")
    site.sql(copy("by_name", CSV))
    site.put("by_name", "3.csv", "30,3\n")
    error_of(site.connection, copy("by_name", CSV))
    assert site.rows("by_name") == [(1, 10), (2, 20)]


def test_a_stored_pipe_reads_the_same_values(site):
    site.deliver("piped_prices", 2, "2;1.250\n")
    site.sql("ALTER PIPE piped_prices SET COMMENT = 'other options can change'")
    site.sql("ALTER PIPE piped_prices MODIFY COPY ON_CHANGE = REPLACE")
    site.deliver("piped_prices", 3, "3;1.250\n")
    assert site.rows("piped_prices", "price") == [(Decimal("1.25"),)] * 3


@pytest.mark.parametrize("table", INDIRECT_TASKS)
def test_the_script_of_a_stored_task_reads_the_same_values(site, table):
    site.sql(f"ALTER TASK {table} SET COMMENT = 'other options can change'")
    site.run_task(table, 2, "2;1.250\n")
    assert site.rows(table, "price") == [(Decimal("1.25"),)] * 2


def test_a_stored_task_reads_the_same_values_and_a_new_copy_follows_the_table(site):
    site.run_task("task_prices", 2, "2;1.250\n")
    site.put("task_prices", "3", "3;1.250\n")
    site.sql(copy("task_prices", SEMICOLONS))
    assert site.rows("task_prices") == [(1, Decimal("1.25")), (2, Decimal("1.25")), (3, 1250)]


def test_a_stored_task_runs_with_an_option_that_is_now_refused(site):
    site.sql("INSERT INTO source VALUES (1)")
    assert execute_task(site.connection, "rebuild") == ("SUCCEEDED", None)
    assert site.rows("rebuilt") == [(1,)]
    assert "no longer supported" in error_of(site.connection, "CREATE TABLE refused (id INT) STRICT = FALSE")


@pytest.mark.parametrize(("table", "stored"), [(table, stored) for table, _, _, stored in BIT_TABLES])
def test_a_stored_pipe_keeps_the_notation_of_bits(site, table, stored):
    site.deliver(table, 2, bit_event(2))
    assert site.sql(f"SELECT flags FROM {table} WHERE id IN (1, 2)") == [(stored,)] * 2


def test_a_new_copy_keeps_the_notation_of_bits(site):
    site.put("more_bits", "3", bit_event(3))
    statement = f"COPY INTO default_bits FROM @inbox/more_bits/ FILE_FORMAT = ({DEBEZIUM}"
    assert "CHANGE_VERSION" in error_of(site.connection, f"{statement} CHANGE_VERSION = 1)")
    site.sql(f"{statement})")
    assert site.sql("SELECT flags FROM default_bits WHERE id = 3") == [(BITS,)]


def test_a_stored_encoding_counts_as_stated(site):
    loaded = site.load("towns", "2.csv", "id,town\n2,Málaga\n".encode("cp1252"))
    assert loaded.returncode == 0, loaded.stderr

    held = site.load("towns", "3.csv", "id,town\n3,Plzeň\n")
    assert held.returncode == 1
    assert "UTF-8" in held.stderr
    assert "UTF-8" in error_of(site.connection, f"{copy('towns', HEADED_CSV)} FILES = ('3.csv')")
    assert site.rows("towns") == [(1, "Köln"), (2, "Málaga")]


def test_a_changed_file_stops_its_copy_only_if_it_changed_after_the_upgrade(site):
    for number in (3, 4):
        site.put("edited", f"{number}.csv", f"{number},Lima\n")
        site.sql(copy("edited", CSV))
        assert site.sql("SELECT code FROM system.problems WHERE name = 'edited'") == [("changed_file",)]
    loaded = [(1, "Oslo"), (2, "Rome"), (3, "Lima"), (4, "Lima")]
    assert site.rows("edited") == loaded

    site.put("edited", "2.csv", "2,Milan\n")
    site.put("edited", "5.csv", "5,Riga\n")
    error = error_of(site.connection, copy("edited", CSV))
    assert "2.csv" in error
    assert "has changed since it was loaded" in error
    assert site.rows("edited") == loaded
