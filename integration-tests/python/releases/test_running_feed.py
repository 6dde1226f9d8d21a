"""Over several deliveries, a pipe, tasks, a procedure, a webhook and a script give the latest release's results."""

import subprocess

from stevedore_server import run
from support.coordinator_cluster import wait_for
from support.mocks.webhook import webhook
from support.releases.binaries import LATEST
from support.releases.corrections import is_corrected
from support.releases.results import outcome
from support.releases.servers import execute_task, local_server, values

CSV = "FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)"
OBJECTS = [
    "CREATE TABLE orders (id INT, net DECIMAL(12, 2), at TIMESTAMP)",
    "CREATE TABLE invoices (id INT, gross DECIMAL(12, 2))",
    "CREATE TABLE progress (note VARCHAR)",
    "CREATE TABLE visits (id INT, page VARCHAR, referrer VARCHAR)",
    "CREATE TABLE price_changes (id INT NOT NULL, price INT)",
    "CREATE TABLE prices FROM CHANGES price_changes ON (id)",
    "CREATE STREAM new_orders ON TABLE orders",
    """CREATE PROCEDURE bill(rate FLOAT) RETURNS VARCHAR LANGUAGE SQL AS $$ BEGIN
       INSERT INTO invoices SELECT id, net * :rate FROM new_orders; RETURN 'billed'; END $$""",
    "CREATE TASK billing {hook} AS CALL PROCEDURE bill(1.19)",
    """CREATE TASK noting {hook} AS EXECUTE IMMEDIATE $$ BEGIN
       LET mark := (SELECT max(at) FROM orders);
       INSERT INTO progress VALUES (substr('up to ' || coalesce(:mark, 'nothing'), 1, 16)); END $$""",
    "CREATE TASK failing {hook} AS SELECT * FROM missing",
    f"""CREATE PIPE feed AUTO_INGEST = TRUE MAX_DELAY = 0 SECOND {{hook}}
        AS COPY INTO orders FROM 'fs://{{inbox}}/orders/' {CSV} SETTLE_TIME = 0 SECOND ON_WARNING = CONTINUE""",
]
# From the second delivery on, the producer sends a field that the table lacks, and the pipe accepts its loss.
ORDERS = [
    "id,net,at\n1,1234567.89,2026-01-01 08:00:00\n",
    "id,net,at,discount\n2,10,2026-01-02 08:00:00,5\n",
    "id,net,at,discount\n3,0.1,2026-01-03 08:00:00,7\n",
]


def put(path, text):
    path.parent.mkdir(exist_ok=True)
    draft = path.parent.with_name("draft")
    draft.write_text(text)
    draft.rename(path)


def load_short_rows(server, connection, inbox):
    """Returns the exit code of the monitoring check, after the operator has accepted the first warning."""
    copy = f"""COPY INTO visits FROM 'fs://{inbox}/visits/'
               FILE_FORMAT = (TYPE = CSV ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE) ON_WARNING = CONTINUE"""
    for number in (1, 2):
        put(inbox / f"visits/{number}.csv", f"{number},home,ad\n{number},shop\n")
        run(connection, copy)
        if number == 1:
            outcome(connection, "ACKNOWLEDGE ALL ON TABLE visits")
    return subprocess.run([server.program, "status", "--check", "--addr", server.address], timeout=120).returncode


def load_moved_prices(connection, inbox):
    """Returns for each delivery whether it has loaded."""
    loaded = []
    for path, price in (("landing/2026-01.csv", 10), ("inbox/2026-02.csv", 20)):
        put(inbox / path, f"id,price\n1,{price}\n")
        copy = f"COPY INTO price_changes FROM 'fs://{(inbox / path).parent}/' {CSV}"
        loaded.append(not isinstance(outcome(connection, copy, "ALTER TABLE prices REFRESH"), str))
    return loaded


def apply_after_evolution(server, connection, inbox):
    """Returns the exit code of `stevedore apply` for an unchanged script, after files have added columns."""
    script = inbox / "offices.sql"
    script.write_text("CREATE OR ALTER TABLE offices (id BIGINT) STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE;")
    apply = [server.program, "apply", script, "--addr", server.address]
    subprocess.run(apply, timeout=120, check=True)
    for number, text in enumerate(["id,floor\n1,top\n", "id\n2\n", "id,note\n3,late\n"]):
        put(inbox / f"offices/{number}.csv", text)
        run(connection, f"COPY INTO offices FROM 'fs://{inbox}/offices/' {CSV}")
    return subprocess.run(apply, timeout=120).returncode


def observe(directory, version=None):
    inbox, observed = directory / "in", {}
    with local_server(directory, version) as server, server.connect() as connection:
        with webhook(lambda sql: run(connection, sql), "EVENTS = ALL GROUP_INTERVAL = 1 SECOND") as hook:
            (inbox / "orders").mkdir()
            for statement in OBJECTS:
                run(connection, statement.format(hook=hook.option, inbox=inbox))
            observed["check after requested short rows"] = load_short_rows(server, connection, inbox)
            observed["loads of a moved directory"] = load_moved_prices(connection, inbox)
            observed["apply after evolution"] = apply_after_evolution(server, connection, inbox)
            states = [execute_task(connection, "noting")[0]]
            for number, text in enumerate(ORDERS, 1):
                put(inbox / f"orders/{number}.csv", text)
                run(connection, "ALTER PIPE feed REFRESH")
                wait_for(lambda number=number: values(connection, f"SELECT 1 FROM orders WHERE id = {number}"))
                states += [execute_task(connection, task)[0] for task in ("billing", "noting")]
            observed["states of the task runs"] = states
            execute_task(connection, "failing")
            observed["the failure is announced"] = wait_for(lambda: "missing" in str(hook.details()))
        for table in ("orders", "invoices", "progress", "visits", "prices", "offices"):
            observed[f"rows of {table}"] = outcome(connection, f"SELECT * FROM {table}")
    return observed


def test_rows_and_messages(tmp_path_factory):
    released = observe(tmp_path_factory.mktemp("released"), LATEST)
    current = observe(tmp_path_factory.mktemp("current"))
    differences = {name: (released[name], current[name]) for name in released if released[name] != current[name]}
    corrected = {name for name in released if is_corrected(f"running feed: {name}")}
    assert differences.keys() == corrected, differences
