"""CREATE OR ALTER, SHOW CREATE, and the warnings of OR REPLACE and DROP."""

import re
from functools import partial

import pytest

from stevedore_server import run
from support.databend_clients import Http
from support.pipe_fixture import LocalPipe

CLOSED = "http://127.0.0.1:1"
SECRET = "a-secret-of-enough-length"
KEYS = f"ENDPOINT_URL = '{CLOSED}' REGION = 'r' ACCESS_KEY_ID = 'id' SECRET_ACCESS_KEY = '{SECRET}'"
INTEGRATION = "NOTIFICATION INTEGRATION"


class Deployer(Http):
    def __init__(self, server, database):
        super().__init__(server)
        self.name = database

    def post(self, script):
        return self.send("POST", "/api/v1/statements", json={"sql": f"USE {self.name}; {script}"})

    def result(self, script):
        response = self.post(script)
        assert response.ok, response.text
        return response.json()["results"][-1]

    def sql(self, script):
        return self.result(script)["rows"]

    def notes(self, script):
        return " ".join(self.result(script).get("notes", []))

    def show(self, kind_and_name):
        return self.sql(f"SHOW CREATE {kind_and_name}")[0][1]

    def deploy(self, definition):
        """Returns the changes, or else the action. The dry run must predict them, and a second run must have none."""
        sql = f"CREATE OR ALTER {definition}"
        predicted = self.sql(f"EXPLAIN {sql}")
        assert self.sql(sql) == predicted
        assert self.sql(sql)[0][2:] == ["unchanged", ""]
        return predicted[0][3] or predicted[0][2]

    def error(self, script):
        response = self.post(script)
        assert not response.ok, script
        return response.text

    def rejects(self, definition, expected):
        for verb in ("EXPLAIN CREATE", "CREATE"):
            assert expected in self.error(f"{verb} OR ALTER {definition}")


@pytest.fixture
def db(server, database):
    return Deployer(server, database)


@pytest.fixture
def pipe(connection, database, folder):
    return LocalPipe(partial(run, connection), folder)


# The kind, the name, a full definition, and another one that it can be altered to.
OBJECTS = [
    ("DATABASE", '"Odd name"', "", None),
    ("ROLE", '"Reader"', "COMMENT = 'it''s'", ""),
    ("CONNECTION", '"Lake"', f"STORAGE_TYPE = 's3' {KEYS}", f"STORAGE_TYPE = 's3' {KEYS.replace(SECRET, SECRET * 2)}"),
    ("CONNECTION", "google", f"STORAGE_TYPE = 'gcs' ENDPOINT_URL = '{CLOSED}'", None),
    ("FILE FORMAT", '"Tabs"', r"TYPE = CSV FIELD_DELIMITER = '\t' NULL_IF = ('\\N', '')", "TYPE = NDJSON"),
    ("STAGE", "named", """URL = 's3://b/' CONNECTION = (CONNECTION_NAME = "Lake") FILE_FORMAT = "Tabs" """, None),
    ("STAGE", "inline", f"URL = 's3://b/' CONNECTION = ({KEYS})", f"URL = 's3://c/' CONNECTION = ({KEYS})"),
    ("STAGE", "signed", f"URL = '{CLOSED}/a.csv?sig={SECRET}'", f"URL = '{CLOSED}/a.csv?sig={SECRET}2'"),
    ("STAGE", "own", "FILE_FORMAT = (TYPE = CSV) COPY_OPTIONS = (ON_ERROR = SKIP_FILE_5% PURGE = TRUE)", ""),
    (
        INTEGRATION,
        "hook",
        f"TYPE = WEBHOOK ENABLED = FALSE WEBHOOK = (url = '{CLOSED}/{SECRET}' method = 'PUT' authorization_header = "
        f"'{SECRET}') EVENTS = (WARNINGS) GROUP_INTERVAL = 90 SECOND "
        """WEBHOOK_BODY_TEMPLATE = '{"text": "STEVEDORE_WEBHOOK_MESSAGE"}'""",
        f"TYPE = WEBHOOK ENABLED = FALSE WEBHOOK = (url = '{CLOSED}/{SECRET}')",
    ),
    (
        INTEGRATION,
        "posted",
        f"TYPE = HTTP ENABLED = TRUE HTTP = (token = '{SECRET}')",
        f"TYPE = HTTP ENABLED = TRUE HTTP = (token = '{SECRET}2')",
    ),
    (INTEGRATION, "sqs", f"""TYPE = SQS ENABLED = FALSE SQS = (url = '{CLOSED}/1/q' connection_name = "Lake")""", None),
    (
        INTEGRATION,
        "pubsub",
        "TYPE = PUBSUB ENABLED = FALSE PUBSUB = "
        f"(subscription = 'projects/p/subscriptions/s' connection_name = google endpoint_url = '{CLOSED}')",
        None,
    ),
    (
        "TABLE",
        "wide",
        r"""("Id" INT NOT NULL CHECK ("Id" > 0), "constraint" VARCHAR DEFAULT 'a\\b''' COMMENT 'c',
        n DOUBLE DEFAULT 1 / 2,
        d DATE DEFAULT DATE '2020-01-02', v VARIANT DEFAULT parse_json('{"a": [1]}'):a[0], ts TIMESTAMP DEFAULT now(),
        p TUPLE("X y" INT, m MAP(VARCHAR, ARRAY(DECIMAL(5, 2)))), CONSTRAINT "C" CHECK (d IS NOT NULL OR n < 1))
        PARTITION BY (bucket(4, "Id"), month(d)) CLUSTER BY ("Id", d)
        WRITE_MODE = MERGE_ON_READ TARGET_FILE_SIZE = 1048576 COMMENT = 't'""",
        None,
    ),
    ("TABLE", "t", "(id INT NOT NULL)", "(id BIGINT NOT NULL, v VARCHAR)"),
    (
        "TABLE",
        "latest",
        "FROM CHANGES t ON (id) DELETE WHEN id < 0 MAX_DELAY = 1 HOUR ERROR_INTEGRATION = hook COMMENT = 'k'",
        "FROM CHANGES t ON (id) DELETE WHEN id < 0 WRITE_MODE = COPY_ON_WRITE",
    ),
    ("VIEW", "v", "(n) COMMENT = 'v' AS SELECT id FROM t", "AS SELECT * FROM t"),
    ("STREAM", "c", "ON TABLE t APPEND_ONLY = FALSE COMMENT = 'c'", "ON TABLE t"),
    (
        "PIPE",
        "p",
        "AUTO_INGEST = TRUE ERROR_INTEGRATION = hook WAREHOUSE = 'later' START_WITH = NEW MAX_DELAY = 0 BATCH_SIZE = 7 "
        "LIST_INTERVAL = 1 HOUR IDLE_ALERT_AFTER = 1 DAY COMMENT = 'p' AS COPY INTO t FROM @own",
        "AUTO_INGEST = TRUE START_WITH = NEW AS COPY INTO t FROM @own PATTERN = 'a.*'",
    ),
    ("TASK", "first", "SCHEDULE = USING CRON '0 0 9 * * *' 'Asia/Tokyo' timezone = 'UTC' AS SELECT 1", "AS SELECT 1"),
    (
        "TASK",
        "second",
        "AFTER first WHEN 1 < 2 SUSPEND_TASK_AFTER_NUM_FAILURES = 2 ERROR_INTEGRATION = hook "
        "AS BEGIN SELECT 1; SELECT 2; END",
        "SCHEDULE = 5 MINUTE AS SELECT 3",
    ),
]


def test_every_kind_is_created_shown_and_altered(db):
    for kind, name, full, _ in OBJECTS:
        assert db.deploy(f"{kind} {name} {full}") == "create"
        shown = db.show(f"{kind} {name}")
        assert SECRET not in shown
        db.sql(f"DROP {kind} {name}")
        if SECRET in full:
            assert "is the mask" in db.error(shown)
        db.sql(shown.replace("******", SECRET))
        assert db.deploy(f"{kind} {name} {full}") == "unchanged", shown
    for kind, name, _, other in OBJECTS:
        if other is not None:
            changes = db.deploy(f"{kind} {name} {other}")
            assert re.match("set|unset|change|modify", changes), name
            assert SECRET not in changes


def test_a_table_changes_in_one_commit_or_not_at_all(db):
    db.deploy("TABLE t (id INT NOT NULL, v VARCHAR DEFAULT 'x', CONSTRAINT c CHECK (id < 5)) AUTO_OPTIMIZE = FALSE")
    db.sql("INSERT INTO t (id) VALUES (1)")
    before = db.show("TABLE t")
    changed = "TABLE t (id BIGINT, v VARCHAR COMMENT 'v', n INT, CONSTRAINT c CHECK (id > {})) COMMENT = 't'"
    db.rejects(changed.format(1), "id = 1")
    db.rejects("TABLE t (id INT, w VARCHAR)", "DROP COLUMN v")
    db.rejects("TABLE t (id SMALLINT, v VARCHAR)", "could lose values")
    db.rejects("TABLE t (id SMALLINT, v VARCHAR)", "to keep the table as it is, write id INT in the statement")
    db.rejects("TABLE t (id INT, n INT, v VARCHAR)", "column 'v' would move")
    db.rejects("TABLE t (id INT, v VARCHAR, n INT NOT NULL)", "existing rows")
    db.rejects("TABLE t (id INT, v VARCHAR) PARTITION BY (day(v))", "cannot be partitioned")
    assert db.show("TABLE t") == before
    assert db.deploy(changed.format(0)).splitlines() == [
        "modify column id BIGINT NULL",
        "modify column v without DEFAULT COMMENT 'v'",
        "add column n INT",
        "drop constraint c",
        "add CHECK (id > 0)",
        "set COMMENT = 't'",
        "unset AUTO_OPTIMIZE",
    ]
    assert "is violated" in db.error("INSERT INTO t (id) VALUES (0)")
    assert db.sql("INSERT INTO t (id) VALUES (5000000000); SELECT v FROM t ORDER BY id") == [["x"], [None]]


def test_invalid_statements_fail_in_the_dry_run_too(db):
    db.sql("CREATE VIEW v AS SELECT 1 AS a")
    db.rejects("TABLE v (a INT)", "is a view")
    db.rejects("TABLE nowhere.t (a INT)", "database 'nowhere' does not exist")
    db.rejects("TABLE t (a INT) PARTITION BY (day(a))", "cannot be partitioned")
    db.rejects("TABLE t AS SELECT 1", "IF NOT EXISTS")
    db.rejects("TABLE IF NOT EXISTS t (a INT)", "mutually exclusive")
    db.rejects("VIEW v AS SELECT * FROM v", "itself")
    db.rejects("TASK orphan AFTER nobody AS SELECT 1", "task 'nobody' does not exist")


def test_what_schema_evolution_added_stays(db, pipe):
    table = "TABLE t (id INT, p TUPLE(a INT){}) ENABLE_SCHEMA_EVOLUTION = TRUE"
    db.deploy(table.format(""))
    (pipe.folder / "a.json").write_text('{"id": 5000000000, "p": {"a": 1, "b": 2}, "city": "Oslo", "zip": "1"}')
    copy = f"COPY INTO t FROM @{pipe.name} FILE_FORMAT = (TYPE = NDJSON)"
    db.sql(f"{copy}; ALTER TABLE t MODIFY COLUMN zip INT")
    assert db.deploy(table.format("")) == "unchanged"
    assert db.deploy(table.format(", n INT, city VARCHAR")) == "add column n INT"
    assert db.sql(f"{copy}; SELECT city FROM t") == [["Oslo"]]


def test_a_keyed_table_keeps_its_definition(db):
    db.sql(
        "CREATE TABLE t (id INT NOT NULL, n INT NOT NULL); CREATE TABLE u LIKE t; CREATE TABLE k FROM CHANGES t ON (id)"
    )
    db.rejects("TABLE k FROM CHANGES t ON (n)", "ON differs")
    db.rejects("TABLE k FROM CHANGES u ON (id)", "FROM CHANGES differs")
    db.rejects("TABLE k (id INT NOT NULL, n INT NOT NULL)", "DETACH CHANGES")
    db.rejects("TABLE u FROM CHANGES t ON (id)", "lose its rows")
    db.rejects("TABLE t (id INT, n INT)", "must be NOT NULL")


def test_a_stream_keeps_its_offset(db):
    db.sql("CREATE TABLE t (v VARCHAR); CREATE TABLE u LIKE t; CREATE STREAM c ON TABLE t; INSERT INTO t VALUES ('a')")
    db.deploy("STREAM c ON TABLE t COMMENT = 'new'")
    db.rejects("STREAM c ON TABLE u", "CREATE OR REPLACE STREAM")
    db.rejects("STREAM c ON TABLE t APPEND_ONLY = FALSE", "CONSUME STREAM")
    assert db.sql("SELECT v FROM c") == [["a"]]
    assert "its pending changes" in db.notes("CREATE OR REPLACE STREAM c ON TABLE t")
    assert not db.notes("CREATE OR REPLACE STREAM c ON TABLE t")
    notes = db.notes("CREATE OR REPLACE TABLE t (v INT)")
    assert "its rows with their load history and the unconsumed changes and offsets" in notes


def test_a_pipe_stays_paused_and_loads_each_file_once(db, pipe):
    head = f"PIPE {pipe.name} AUTO_INGEST = TRUE MAX_DELAY = 0 LIST_INTERVAL = 200 MILLISECOND"
    pipe.write("a.csv", 1)
    pipe.write("b.csv", 2, "bad")
    db.deploy(f"{head} AS {pipe.copy_statement()}")
    pipe.wait_for_status(loaded_files=1, failed_files=1)
    pipe.alter("SET PIPE_EXECUTION_PAUSED = TRUE")
    assert db.deploy(f"{head} AS {pipe.copy_statement().replace(' ', ' /* c */ ')}") == "unchanged"
    tolerant = f"{head} AS {pipe.copy_statement('ON_ERROR = CONTINUE')}"
    assert db.deploy(tolerant) == "change the COPY"
    assert pipe.status()["state"] == "PAUSED"
    pipe.alter("SET PIPE_EXECUTION_PAUSED = FALSE")
    pipe.expect(1, 2)

    db.sql("CREATE TABLE other (id INT)")
    db.rejects(f"{head} AS COPY INTO other FROM @{pipe.name}", "into another table")
    db.rejects(f"{head} AS COPY INTO {pipe.table} FROM @~", "another location")
    db.rejects(f"{head} START_WITH = NEW AS {pipe.copy_statement()}", "would skip")
    db.rejects(f"STAGE {pipe.name} URL = 'fs://{pipe.folder}/dev/'", f"pipe '{pipe.name}' would use another location")
    pipe.alter("SET PIPE_EXECUTION_PAUSED = TRUE")
    assert "its paused state" in db.notes(f"CREATE OR REPLACE {tolerant}")
    db.sql(f"SETTINGS (timezone = 'Asia/Tokyo') CREATE OR REPLACE {tolerant}")
    db.rejects(tolerant, "reads times in Asia/Tokyo")


def test_a_connection_in_use_moves_only_with_an_alias(db):
    db.sql(f"""CREATE CONNECTION moving STORAGE_TYPE = 's3' {KEYS}; CREATE TASK lister AS LIST @moving;
        CREATE STAGE moving URL = 's3://b/' CONNECTION = (CONNECTION_NAME = moving)""")
    moved = f"CONNECTION moving STORAGE_TYPE = 's3' {KEYS.replace(':1', ':2')}"
    db.rejects(moved, "ALTER CONNECTION moving SET")
    assert "set endpoint_url" in db.deploy(f"{moved} ENDPOINT_ALIASES = '{CLOSED}'")


@pytest.mark.parametrize("kind", ["PIPE", "TASK"])
def test_one_database_does_not_take_from_another(db, kind):
    prod, dev = db.name, f"{db.name}_dev"
    db.sql(f"CREATE DATABASE {dev}; CREATE TABLE t (a INT); CREATE TABLE {dev}.t (a INT)")
    definition = f"{kind} {prod} AS COPY INTO {{}} FROM @~".format
    db.deploy(definition(f"{prod}.t"))
    db.rejects(definition(f"{dev}.t"), f"belongs to database '{prod}'")
    db.name = dev
    db.rejects(definition("t"), f"belongs to database '{prod}'")
    assert f"from database '{prod}'" in db.notes(f"CREATE OR REPLACE {definition('t')}")


def test_a_task_stays_started(db):
    db.sql("CREATE TASK hourly SCHEDULE = 1 HOUR AS SELECT 1; ALTER TASK hourly RESUME")
    db.deploy("TASK hourly SCHEDULE = 2 HOUR AS SELECT 2")
    assert "Started" in db.sql("DESC TASK hourly")[0]
    assert "suspended now" in db.notes("CREATE OR REPLACE TASK hourly SCHEDULE = 2 HOUR AS SELECT 2")


def test_dropping_names_the_users(db):
    db.sql("""CREATE TABLE t (a INT); CREATE FILE FORMAT used TYPE = CSV; CREATE STAGE used FILE_FORMAT = used;
        CREATE PIPE reads AS COPY INTO t FROM @used/a/; CREATE STAGE unused;
        CREATE TASK writes AS COPY INTO '@used' FROM t FILE_FORMAT = (FORMAT_NAME = 'USED')""")
    assert "used by stage 'used', task 'writes'," in db.notes("DROP FILE FORMAT used")
    assert "used by pipe 'reads', task 'writes'," in db.notes("DROP STAGE used")
    assert not db.notes("DROP STAGE unused")


def test_a_retry_returns_the_first_result_and_changes_nothing(db):
    retried = "SET idempotency_key = 'k'; CREATE OR ALTER TABLE t (a INT) COMMENT = 'first'"
    first = db.sql(f"CREATE TABLE t (a INT); {retried}")
    db.deploy("TABLE t (a INT) COMMENT = 'second'")
    assert db.sql(retried) == first
    assert "second" in db.show("TABLE t")
