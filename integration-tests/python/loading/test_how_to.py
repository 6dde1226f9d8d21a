"""The examples in docs/how-to that test_docs.py cannot run: object stores, other engines, schedulers and task runs.

Every store is an emulator on loopback. The Spark and Trino calls are covered by test_spark.py and test_trino.py.
The DuckDB example is not run, because DuckDB downloads its Iceberg extension from the internet.
"""

import os
import re
import shlex
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import boto3
import pytest
from moto.server import ThreadedMotoServer

import guide_files
import test_azblob
from fake_gcs import FakeGcs
from stevedore_server import Server, binary, run
from test_docs import DOCS, edits, run_page, statements

HOW_TO = DOCS / "how-to"
CORRECT_DATA = "correct-data.md"
ORDERS = guide_files.orders(1, 10).encode()
CREATE_ORDERS = "CREATE TABLE orders (id BIGINT, customer VARCHAR, amount DECIMAL(10, 2), placed_at TIMESTAMP)"
TIMEOUT_SECONDS = 120

azurite = test_azblob.store


def examples(page, heading, language, replacements):
    """The code blocks in a language after a heading, with their placeholders replaced."""
    section = re.split(rf"\n##+ {re.escape(heading)}\n", (HOW_TO / page).read_text("utf-8"))[1]
    for code in re.findall(rf"^```{language}\n(.*?)^```$", section, re.MULTILINE | re.DOTALL):
        for old, new in replacements.items():
            code = code.replace(old, new)
        yield code


def example(page, heading, language, replacements):
    return next(examples(page, heading, language, replacements))


def correct_data_until(heading, connection, samples):
    """Runs the page "Correct data" up to a heading."""
    start, _ = (HOW_TO / CORRECT_DATA).read_text("utf-8").split(f"# {heading}\n")
    page = samples.parent / CORRECT_DATA
    page.write_text(start, "utf-8")
    run_page(connection, page, {guide_files.URL: f"fs://{samples}/"})


def run_script(connection, script):
    """Returns the rows of the last statement."""
    return [run(connection, sql) for sql in script.split(";\n") if sql.strip()][-1]


def shell(script, environment):
    """Runs a script that must succeed, without inheriting any credentials."""
    environment = {"PATH": f"{Path(binary()).parent}:{os.defpath}", **environment}
    result = subprocess.run(
        ["sh", "-ec", script], env=environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
    )
    assert result.returncode == 0, result.stderr
    return result.stdout


def wait_until(condition):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def count(connection, table):
    return run(connection, f"SELECT count(*) AS n FROM {table}")[0]["n"]


@pytest.fixture
def samples(tmp_path):
    directory = (tmp_path / "files").resolve()
    guide_files.write(directory)
    return directory


@pytest.fixture
def server(tmp_path, samples):
    """A server for each test, because the pages reuse object names."""
    with Server(tmp_path / "data", allow_fs=[samples], allow_private_network=True) as server:
        yield server


def s3_client(endpoint):
    keys = {"aws_access_key_id": "key", "aws_secret_access_key": "secret", "region_name": "us-east-1"}
    return boto3.client("s3", endpoint_url=endpoint, **keys)


@pytest.fixture(scope="module")
def s3_endpoint():
    moto = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    moto.start()
    try:
        endpoint = f"http://127.0.0.1:{moto.get_host_and_port()[1]}"
        client = s3_client(endpoint)
        client.create_bucket(Bucket="acme")
        client.put_object(Bucket="acme", Key="orders/1.csv", Body=ORDERS)
        yield endpoint
        # Moto shares its buckets between the servers of a process.
        client.delete_object(Bucket="acme", Key="orders/1.csv")
        client.delete_bucket(Bucket="acme")
    finally:
        moto.stop()


def check_store(server, connection, heading, replacements):
    """The SQL and the command both load the file, and the command skips it once it is loaded."""
    page = "load-from-object-storage.md"
    sql, command = (example(page, heading, language, replacements) for language in ("sql no-run", "sh"))
    assert "ENDPOINT_URL = 'http://127.0.0.1:" in sql
    assert "--connection" in command or "AWS_ENDPOINT_URL=http://127.0.0.1:" in command
    run_page(connection, HOW_TO / page, {})
    assert [row["Rows_loaded"] for row in run_script(connection, sql)] == [10]
    shell(command, {"STEVEDORE_ADDR": server.address})
    assert count(connection, "orders") == 10
    run(connection, "DROP TABLE orders")
    shell(command, {"STEVEDORE_ADDR": server.address})
    assert count(connection, "orders") == 10


@pytest.mark.parametrize("heading", ["Amazon S3", "MinIO and other S3-compatible stores"])
def test_load_from_s3(server, connection, s3_endpoint, heading):
    replacements = {
        "REGION =": f"ENDPOINT_URL = '{s3_endpoint}' REGION =",
        "http://127.0.0.1:9000": s3_endpoint,
        "<access key>": "key",
        "<secret key>": "secret",
    }
    check_store(server, connection, heading, replacements)


def test_load_from_azure(server, connection, azurite):
    azurite.put("orders/1.csv", ORDERS)
    replacements = {
        "ACCOUNT_NAME = '<account>' ACCOUNT_KEY = '<account key>'": azurite.connection_options(),
        "acme": test_azblob.CONTAINER,
    }
    check_store(server, connection, "Azure Blob Storage", replacements)


def test_load_from_gcs(server, connection):
    with FakeGcs("acme") as store:
        store.put("orders/1.csv", ORDERS)
        replacements = {"'<base64 key file>'": f"'{store.credential()}' ENDPOINT_URL = '{store.endpoint}'"}
        check_store(server, connection, "Google Cloud Storage", replacements)


def test_a_scheduled_load_succeeds_and_reports_the_skipped_file(connection, samples):
    page = HOW_TO / "scheduled-loads.md"
    (samples / "broken/orders-bad.csv").rename(samples / "orders/orders-bad.csv")
    run_page(connection, page, {guide_files.URL: f"fs://{samples}/"})
    queries = [sql for _, sql, *_ in statements(page) if sql.startswith("SELECT")]
    per_file, runs, incomplete_runs, bad_files, last_load = queries
    wait_until(lambda: [row["state"] for row in run(connection, runs)] == ["SUCCEEDED"])
    loaded = {row["source$file"]: row["row_count"] for row in run(connection, per_file)}
    assert loaded == {"orders-1.csv": 100, "orders-2.csv": 100, "orders-3.csv.gz": 100}
    assert [row["files_failed"] for row in run(connection, incomplete_runs)] == [1]
    assert [row["file_name"] for row in run(connection, bad_files)] == ["orders-bad.csv"]
    assert run(connection, last_load)[0]["last_load"] is not None
    (samples / "orders/orders-1.csv").write_bytes(ORDERS)
    run(connection, "EXECUTE TASK load_orders")
    wait_until(lambda: count(connection, "orders") == 210)


def test_the_watch_command_loads_a_directory(server, connection, samples):
    replacements = {"incoming/**/*.csv": f"{samples}/orders/", "30s": "2s"}
    command = shlex.split(example("../guide/load.md", "Watching a directory", "sh", replacements))
    with subprocess.Popen([binary(), *command[1:]], env={"STEVEDORE_ADDR": server.address}) as watch:
        try:
            wait_until(lambda: run(connection, "SHOW TABLES") and count(connection, "orders") == 300)
        finally:
            watch.terminate()
    assert watch.returncode == 0


def test_the_commands_keep_a_bad_row_and_replace_the_corrected_file(server, connection, samples, tmp_path):
    def run_example(heading, language):
        script = example(CORRECT_DATA, heading, language, {guide_files.DIRECTORY: str(samples)})
        shell(f"cd {tmp_path}\n{script}", {"STEVEDORE_ADDR": server.address})

    correct_data_until("Find and keep bad rows", connection, samples)
    run_example("Find and keep bad rows", "sh edit")
    run_example("Keep rejected rows in a local file", "sh")
    assert "six,Ada" in (tmp_path / "rejects.csv").read_text()
    run_example("Replace a corrected file", "sh edit")
    run_example("Replace a file from the command line", "sh")
    assert [row["id"] for row in run(connection, "SELECT id FROM orders ORDER BY id")] == list(range(1, 304))


def test_reverting_a_job_keeps_the_rows_of_later_ones(connection, samples):
    heading = "Revert a whole COPY"
    correct_data_until(heading, connection, samples)
    [row] = run_script(connection, example(CORRECT_DATA, heading, "sql", {}))
    run_script(connection, example(CORRECT_DATA, heading, "sql no-run", {"<job id>": row["source$job"]}))
    assert [row["id"] for row in run(connection, "SELECT id FROM orders ORDER BY id")] == [*range(1, 201), 301, 304]


def test_the_verify_command_prints_what_the_page_shows(server, connection, samples):
    correct_data_until("Verify from a script", connection, samples)
    command, shown = example(CORRECT_DATA, "Verify from a script", "console", {"$ ": ""}).split("\n", 1)
    assert shell(command, {"STEVEDORE_ADDR": server.address}) == shown


@pytest.mark.parametrize("engine", ["PyIceberg", "Polars"])
def test_python_engines_read_a_table(connection, engine):
    section = "other-engines.md", "Read a table by its path"
    [row] = run_script(connection, example(*section, "sql", {}))
    location = row["metadata_location"]
    directory = location.rsplit("/metadata/", 1)[0]
    wait_until(Path(directory.removeprefix("file://"), "metadata/version-hint.text").exists)
    names = {}
    scripts = examples(*section, "python", {"<metadata_location>": location, "<table_directory>": directory})
    [script] = [script for script in scripts if engine.lower() in script]
    exec(script, names)
    rows = names["orders"].to_dicts() if engine == "Polars" else names["orders"].to_pylist()
    assert rows == [{"id": 1, "customer": "Ada"}]


def cron_job(replacements):
    *variables, line = example("airflow-and-cron.md", "cron", "crontab", replacements).splitlines()
    return line.split(maxsplit=5)[5], dict(variable.split("=", 1) for variable in variables)


def airflow_job(replacements):
    """Airflow is mocked: only the operator's command and environment are tested."""
    airflow = mock.MagicMock()
    with mock.patch.dict(sys.modules, {"airflow.providers.standard.operators.bash": airflow, "airflow.sdk": airflow}):
        exec(example("airflow-and-cron.md", "Airflow", "python", replacements), {})
    arguments = airflow.BashOperator.call_args.kwargs
    return arguments["bash_command"], arguments["env"]


@pytest.mark.parametrize("job", [cron_job, airflow_job])
def test_a_scheduler_loads_once_with_its_token(server, connection, s3_endpoint, tmp_path, job):
    run(connection, "CREATE USER ada IDENTIFIED BY 'a long password' WITH DEFAULT_ROLE = 'account_admin'")
    run(connection, CREATE_ORDERS)
    options = f"ENDPOINT_URL = '{s3_endpoint}' ACCESS_KEY_ID = 'key' SECRET_ACCESS_KEY = 'secret'"
    run(connection, f"CREATE CONNECTION aws STORAGE_TYPE = 's3' {options}")
    [token] = run_script(connection, example("airflow-and-cron.md", "Create a user and a token", "sql no-run", {}))
    (tmp_path / "token").write_text(token["token_secret"] + "\n")
    replacements = {
        "grpc+tls://stevedore.example.com:8900": server.address,
        "/usr/local/bin/": "",
        "/etc/stevedore/etl.token": str(tmp_path / "token"),
        "{{ var.value.stevedore_secret }}": token["token_secret"],
    }
    command, environment = job(replacements)
    assert environment["STEVEDORE_ADDR"] == server.address
    for _ in range(2):
        shell(command, environment)
        assert count(connection, "orders") == 10
    shell("stevedore verify orders s3://acme/orders/ --connection aws", environment)
    bucket = s3_client(s3_endpoint)
    try:
        bucket.put_object(Bucket="acme", Key="orders/1.csv", Body=guide_files.orders(1, 7).encode())
        shell(command, environment)
        assert count(connection, "orders") == 7
    finally:
        bucket.put_object(Bucket="acme", Key="orders/1.csv", Body=ORDERS)


def test_an_insert_with_an_idempotency_key_runs_once(server, connection):
    run(connection, CREATE_ORDERS)
    run(connection, "CREATE TABLE totals (n BIGINT)")
    command = example("airflow-and-cron.md", "Retries and idempotency keys", "sh", {})
    for _ in range(2):
        shell(command, {"STEVEDORE_ADDR": server.address})
        assert count(connection, "totals") == 1


def product_source():
    """The Rust sources without tests and comment lines, with continued string literals joined."""
    root = DOCS.parent
    source = "\n".join(
        re.split(r"^mod tests \{", path.read_text("utf-8"), flags=re.MULTILINE)[0]
        for directory in ("cli", "common", "coordinator", "worker")
        for path in (root / directory).glob("**/src/**/*.rs")
        if not re.search(r"\btest(s\b|_)", str(path.relative_to(root)))
    )
    return re.sub(r"\\\n\s*|^ *//.*", "", source, flags=re.MULTILINE)


def test_the_troubleshooting_page_quotes_existing_messages():
    """The first column quotes messages. The fragments around each `…` must occur in order in one string literal."""
    cells = re.findall(r"^\| (`.*?) \|", (HOW_TO / "troubleshooting.md").read_text("utf-8"), re.MULTILINE)
    messages = re.findall(r"`(.*?)`", "\n".join(cells))
    assert messages
    source = product_source()
    patterns = {message: r'[^"\n]*'.join(map(re.escape, re.split(" ?… ?", message))) for message in messages}
    assert [message for message, pattern in patterns.items() if not re.search(pattern, source)] == []


def test_backfill_while_the_pipe_loads_a_file_after_each_statement(connection, samples):
    page = HOW_TO / "backfill.md"
    [(_, script)] = edits(page, {guide_files.URL: f"fs://{samples}/"})
    shell(script, {})
    steps = [sql.replace(guide_files.URL, f"fs://{samples}/") for _, sql, *_ in statements(page)]
    ids = [1, 2, 3]
    for id, sql in enumerate(steps, 100):
        if "AUTO_INGEST" in sql:
            sql = sql.replace("AUTO_INGEST = TRUE", "AUTO_INGEST = TRUE MAX_DELAY = 0") + " SETTLE_TIME = 0"
        run(connection, sql)
        if run(connection, "SHOW PIPES"):
            (samples / "upload").write_text(f"id,day,amount,channel\n{id},2026-01-01,5.00,web\n")
            (samples / "upload").rename(samples / f"sales/2026-{id}.csv")
            wait_until(lambda id=id: count(connection, f"sales WHERE id = {id}"))
            ids.append(id)
    assert [row["id"] for row in run(connection, "SELECT id FROM sales ORDER BY id")] == ids
    assert count(connection, "sales WHERE channel IS NULL OR tax IS NULL") == 0


def test_change_retention_leaves_only_the_last_version_in_the_history_of_a_key(connection, samples):
    run_page(connection, HOW_TO / "history-of-a-key.md", {guide_files.URL: f"fs://{samples}/"})
    run(connection, "ALTER TABLE customers SET CHANGE_RETENTION = 1 SECOND")
    wait_until(lambda: count(connection, "customer_changes") == 2)
    assert run(connection, "SELECT city FROM customer_history") == [{"city": "Rome"}]
    assert run_script(connection, example("history-of-a-key.md", "Get the state at a date", "sql", {})) == []
