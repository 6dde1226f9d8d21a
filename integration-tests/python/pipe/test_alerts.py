"""How people learn of bad deliveries: webhooks, metrics, `stevedore status` and the console's overview."""

import functools
import json
import os
import re
import subprocess
import time
from pathlib import Path

import pytest
import requests

from stevedore_server import Server, binary, run
from support.coordinator_cluster import Cluster, fails, wait_for
from support.mocks.cloud_mocks import serving
from support.mocks.webhook import Webhook, webhook
from support.pipe_fixture import LocalPipe, Row, Sql

POLLING = "MAX_DELAY = 0 AUTO_INGEST = TRUE LIST_INTERVAL = 200 MILLISECOND"
PASSWORD = "a long password"
MANUAL = Path(__file__).parents[3] / "docs/guide/alerts.md"


@pytest.fixture(scope="module")
def instance(tmp_path_factory, folder):
    with Server(tmp_path_factory.mktemp("alerts") / "data", allow_fs=[folder], allow_private_network=True) as server:
        with server.connect() as connection:
            run(connection, f"CREATE USER ada IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'")
        yield server


@pytest.fixture(scope="module")
def sql(instance):
    with instance.connect({"username": "ada", "password": PASSWORD}) as connection:
        yield functools.partial(run, connection)


@pytest.fixture
def pipe(sql, folder):
    pipe = LocalPipe(sql, folder)
    yield pipe
    for kind in ["PIPE", "TASK", "TABLE"]:
        sql(f"DROP {kind} IF EXISTS {pipe.name}")


def execute(sql, task):
    sql(f"EXECUTE TASK {task}")
    wait_for(lambda: sql(f"SELECT completed_time FROM task_history('{task}', 1)")[0]["completed_time"])


def test_rejected_rows_are_one_problem_until_it_is_acknowledged(instance, sql, pipe):
    with webhook(sql) as hook:
        pipe.create(f"{POLLING} {hook.option}", "ON_ERROR = CONTINUE")
        pipe.write("1.csv", 1, "N/A", "N/A")
        cause = hook.expect("PROBLEM_OPENED", name=pipe.table, code="rejected_rows")["cause"]
        assert "1.csv" in cause and "N/A" in cause
        for id in [2, 3]:
            pipe.write(f"{id}.csv", id, "N/A")
            pipe.wait_for_status(loaded_files=id)
        sql(f"ACKNOWLEDGE rejected_rows ON TABLE {pipe.table}")
        hook.expect("PROBLEM_RESOLVED", code="rejected_rows")
    assert hook.types() == ["PROBLEM_OPENED", "PROBLEM_RESOLVED"]
    wait_for(lambda: f'stevedore_rejected_rows_total{{pipe="{pipe.name}"}} 4\n' in instance.http("/metrics"))


def test_events_select_what_a_webhook_receives_besides_failures(sql, pipe):
    with webhook(sql, "EVENTS = SCHEMA_CHANGES") as hook:
        pipe.write("a.csv", 1, "N/A")
        pipe.create(f"{POLLING} {hook.option}", "ON_ERROR = CONTINUE")
        pipe.wait_for_status(loaded_files=1)
        pipe.write("a.csv", 2)
        assert "a.csv" in hook.expect("PROBLEM_OPENED", objectType="pipe", name=pipe.name, code="files_failed")["cause"]
    [body] = hook.accepted
    assert sorted(body) == "incidentKey messageId messageType messages tenantId timestamp version".split()


@pytest.mark.parametrize("body", ["{}", "BEGIN BEGIN TRANSACTION; {}; COMMIT; END"])
def test_a_task_reports_what_its_loads_skip(sql, pipe, body):
    with webhook(sql) as hook:
        sql(f"CREATE TASK {pipe.name} {hook.option} AS {body.format(pipe.copy_statement('ON_ERROR = SKIP_FILE'))}")
        pipe.write("bad.csv", "N/A")
        pipe.write("good.csv", 1)
        execute(sql, pipe.name)
        cause = hook.expect("PROBLEM_OPENED", name=pipe.table, code="skipped_file")["cause"]
        assert "bad.csv" in cause and "N/A" in cause
        execute(sql, pipe.name)
        pipe.write("bad.csv", 2)
        execute(sql, pipe.name)
        hook.expect("PROBLEM_RESOLVED", code="skipped_file")
    assert hook.types() == ["PROBLEM_OPENED", "PROBLEM_RESOLVED"]


def test_a_template_receives_escaped_text_and_counts_as_the_address(instance, sql, pipe):
    template = json.dumps({"blocks": [{"text": "STEVEDORE_WEBHOOK_MESSAGE"}]})
    with webhook(sql, f"EVENTS = REJECTED_ROWS WEBHOOK_BODY_TEMPLATE = '{template}'") as hook:
        pipe.write('R&D "1".csv', 1, "<html>")
        pipe.create(f"{POLLING} {hook.option}", "ON_ERROR = CONTINUE")
        [body] = wait_for(lambda: hook.accepted)
    title, line, _remedy = body["blocks"][0]["text"].splitlines()
    assert title == f"Table 'default.{pipe.table}' has a problem: rejected rows"
    assert 'R&amp;D "1".csv' in line and "&lt;html&gt;" in line

    sql(f"CREATE USER operator IDENTIFIED BY '{PASSWORD}'")
    sql("GRANT SUPER ON *.* TO operator")
    with instance.connect({"username": "operator", "password": PASSWORD}) as operator, fails("another URL"):
        run(operator, f"ALTER NOTIFICATION INTEGRATION {hook.name} UNSET WEBHOOK_BODY_TEMPLATE")


def last_failure(sql, hook):
    [row] = sql(f"DESC NOTIFICATION INTEGRATION {hook.name}")
    return json.loads(row["webhook_options"]).get("last_failure")


def test_a_failing_webhook_shows_its_reason_and_gets_the_pause_that_it_asks_for(sql, pipe):
    with webhook(sql, "WEBHOOK_SECRET = 'hush'") as hook:
        hook.is_down, hook.failure = True, (429, {"Retry-After": "600"}, b"rate_limited\nfor hush")
        sql(f"CREATE TASK {pipe.name} {hook.option} AS SELECT * FROM missing")
        execute(sql, pipe.name)
        assert wait_for(lambda: last_failure(sql, hook)).endswith("429 Too Many Requests: rate_limited for ******")
        execute(sql, pipe.name)
        time.sleep(3)
        assert hook.attempts == 1
        hook.is_down = False
        sql(f"ALTER NOTIFICATION INTEGRATION {hook.name} SET COMMENT = 'ends the pause'")
        wait_for(lambda: hook.accepted and not last_failure(sql, hook))


def test_a_refused_message_waits_until_the_webhook_is_altered(sql, pipe):
    with webhook(sql) as hook:
        hook.is_down, hook.failure = True, (400, {}, b"invalid_payload")
        test = f"TEST NOTIFICATION INTEGRATION {hook.name}"
        with fails("400 Bad Request: invalid_payload"):
            sql(test)
        sql(f"CREATE TASK {pipe.name} {hook.option} AS SELECT * FROM missing")
        execute(sql, pipe.name)
        assert "invalid_payload" in wait_for(lambda: last_failure(sql, hook))
        hook.is_down = False
        assert sql(test) == [{"status": 200, "response": ""}]
        sql(f"ALTER NOTIFICATION INTEGRATION {hook.name} SET COMMENT = 'corrected'")
        hook.expect("PROBLEM_OPENED", code="task_failed")
        wait_for(lambda: not last_failure(sql, hook))
        assert (hook.types(), hook.attempts) == (["TEST", "PROBLEM_OPENED"], 4)


def test_the_pagerduty_recipe_resolves_each_incident_that_it_triggers(sql, pipe):
    pager, key = Webhook(), "k&" * 16
    recipe = re.search(r"CREATE NOTIFICATION INTEGRATION pager .*?;", MANUAL.read_text(encoding="utf-8"), re.DOTALL)[0]
    with serving(pager.respond) as receiver:
        # Without WATCH, because other tests leave problems.
        recipe = recipe.replace("WATCH = CLUSTER", "").replace("<integration key>", key)
        sql(re.sub(r"https://[^/]+", receiver.url, recipe))
        sql("TEST NOTIFICATION INTEGRATION pager")
        sql(f"CREATE TASK {pipe.name} ERROR_INTEGRATION = pager AS SELECT * FROM missing")
        execute(sql, pipe.name)
        wait_for(lambda: len(pager.accepted) == 3)
        sql(f"ALTER TASK {pipe.name} MODIFY AS SELECT 1")
        execute(sql, pipe.name)
        wait_for(lambda: len(pager.accepted) == 4)
    events = [(body["routing_key"], body["event_action"], body["payload"]["severity"]) for body in pager.accepted]
    assert events == [(key, action, level) for level in ["warning", "error"] for action in ["trigger", "resolve"]]
    incidents = [body["dedup_key"] for body in pager.accepted]
    assert incidents[0] == incidents[1] != incidents[2] == incidents[3]
    for statement in ["DESC", "SHOW CREATE"]:
        assert key not in str(sql(f"{statement} NOTIFICATION INTEGRATION pager"))


def test_nobody_watches_with_the_privileges_of_another(instance, sql):
    address = "WEBHOOK = (URL = 'http://127.0.0.1:1/')"
    disabled = f"TYPE = WEBHOOK ENABLED = FALSE {address}"
    sql(f"CREATE USER watcher IDENTIFIED BY '{PASSWORD}'")
    sql("GRANT SUPER ON *.* TO watcher")
    sql(f"CREATE NOTIFICATION INTEGRATION plain {disabled}")
    sql(f"CREATE NOTIFICATION INTEGRATION watching {disabled} WATCH = CLUSTER")
    with instance.connect({"username": "watcher", "password": PASSWORD}) as watcher:
        for statement in [
            "ALTER NOTIFICATION INTEGRATION plain SET WATCH = CLUSTER",
            f"CREATE OR REPLACE NOTIFICATION INTEGRATION plain {disabled} WATCH = CLUSTER",
            f"CREATE OR ALTER NOTIFICATION INTEGRATION plain {disabled} WATCH = CLUSTER",
            f"ALTER NOTIFICATION INTEGRATION watching SET {address}",
            "ALTER NOTIFICATION INTEGRATION watching SET WEBHOOK_SECRET = 'other'",
        ]:
            with fails("only the owner"):
                run(watcher, statement)
        run(watcher, f"CREATE NOTIFICATION INTEGRATION own {disabled} WATCH = CLUSTER")
        with fails("may not transfer"):
            run(watcher, "GRANT OWNERSHIP ON INTEGRATION own TO ROLE account_admin")
    with fails("watches with its privileges"):
        sql("DROP USER watcher")


def test_a_new_leader_sends_the_message_that_was_refused(tmp_path, folder):
    with Cluster(tmp_path, 3, folder) as cluster:
        leader, sql = cluster.leader(), cluster.follower().sql
        with webhook(sql) as hook:
            hook.is_down = True
            pipe = LocalPipe(sql, folder)
            pipe.write("refused.csv", 1, "N/A")
            pipe.create(f"{POLLING} {hook.option}", "ON_ERROR = CONTINUE")
            wait_for(lambda: hook.refused)
            leader.kill()
            hook.is_down = False
            hook.expect("PROBLEM_OPENED", code="rejected_rows")
    assert hook.refused == hook.accepted


def test_a_watcher_learns_only_what_its_owner_may_see(instance, sql, pipe):
    sql(f"CREATE USER on_call IDENTIFIED BY '{PASSWORD}'")
    sql("GRANT SUPER ON *.* TO on_call")
    sql("CREATE TASK hidden AS INSERT INTO missing VALUES (1)")
    execute(sql, "hidden")
    pipe.write("a.csv", "confidential")
    pipe.create(POLLING)
    sql(f"GRANT OPERATE ON PIPE {pipe.name} TO on_call")
    with instance.connect({"username": "on_call", "password": PASSWORD}) as connection:
        own_sql = functools.partial(run, connection)
        with webhook(own_sql, "WATCH = CLUSTER") as hook:
            assert "withheld" in hook.expect("PROBLEM_OPENED", name=pipe.name, code="files_failed")["cause"]
            own_sql(f"ALTER PIPE {pipe.name} DISMISS")
            hook.expect("PROBLEM_RESOLVED", name=pipe.name, code="files_failed")
            own_sql(f"DROP NOTIFICATION INTEGRATION {hook.name}")
        assert own_sql("SHOW PROBLEMS LIKE 'hidden'") == []
        with fails("does not exist"):
            own_sql("ACKNOWLEDGE ALL ON TASK hidden")
    assert not re.search("confidential|hidden", str(hook.accepted))
    sql("ACKNOWLEDGE ALL ON TASK hidden")
    assert sql("SELECT user FROM system.audit_log WHERE statement LIKE 'ACKNOWLEDGE%' AND outcome = 'done'")
    sql("DROP TASK hidden")


def test_a_problem_is_announced_and_resolved_once_across_a_change_of_leader(tmp_path, folder):
    with Cluster(tmp_path, 3, folder) as cluster:
        leader, sql = cluster.leader(), cluster.follower().sql
        with webhook(sql, "WATCH = DATABASE default") as hook:
            pipe = LocalPipe(sql, folder)
            pipe.write("a.csv", "N/A")
            pipe.create(POLLING)
            hook.expect("PROBLEM_OPENED", code="files_failed")
            leader.kill()
            pipe.write("a.csv", 1)
            hook.expect("PROBLEM_RESOLVED", code="files_failed")
            assert [problem["code"] for problem in sql("SHOW PROBLEMS") if problem["object_type"] == "pipe"] == []
            assert "unreachable" in [problem["code"] for problem in sql("SHOW PROBLEMS")]
    assert hook.types() == ["PROBLEM_OPENED", "PROBLEM_RESOLVED"]
    assert hook.accepted[0]["incidentKey"] == hook.accepted[1]["incidentKey"]


def status(instance, *flags, user="ada"):
    command = [binary(), "status", f"--addr={instance.address}", f"--user={user}", *flags]
    environment = os.environ | {"STEVEDORE_PASSWORD": PASSWORD}
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)


def overview(instance, user="ada"):
    response = requests.get(f"http://127.0.0.1:{instance.http_port}/", auth=(user, PASSWORD), timeout=60)
    assert "Running loads" in response.text
    return response.text


def test_status_and_overview_lead_with_the_problems_that_a_user_may_see(instance, sql, pipe):
    sql(f"CREATE USER bob IDENTIFIED BY '{PASSWORD}'")
    pipe.write("a.csv", 1, "confidential")
    pipe.create(POLLING, "ON_ERROR = CONTINUE")
    pipe.wait_for_status(loaded_files=1)
    assert "Healthy" not in overview(instance)
    sql(f"DROP STAGE {pipe.name}")
    sql(f"CREATE TASK {pipe.name} AS SELECT * FROM missing")
    execute(sql, pipe.name)
    pipe.wait_for_status(state="STOPPED_STAGE_DROPPED")

    shown = status(instance)
    stalled, failing, warning = (line for line in shown.stdout.split("\n\n")[0].splitlines() if pipe.name in line)
    assert stalled.startswith("! Pipe") and failing.startswith("! Task") and "missing" in failing
    assert "a.csv" in warning and "confidential" in warning and "Everything works" not in shown.stdout
    assert (shown.returncode, status(instance, "--check").returncode) == (0, 1)
    top = overview(instance).partition("Running loads")[0]
    assert all(text in top for text in ["Needs attention", "Stalled", "Failing", "a.csv", "confidential"])

    assert status(instance, "--check", user="bob").returncode == 0
    assert pipe.name not in overview(instance, "bob")
    sql(f"GRANT INSERT ON default.{pipe.table} TO bob")
    for text in [status(instance, user="bob").stdout, overview(instance, "bob")]:
        assert "a.csv" in text and "confidential" not in text
    assert status(instance, "--check", user="bob").returncode == 1
    assert status(instance, "--check", "--warning-hours=0", user="bob").returncode == 0

    pipe.alter("SET PIPE_EXECUTION_PAUSED = TRUE")
    sql(f"ALTER TASK {pipe.name} MODIFY AS SELECT 1")
    execute(sql, pipe.name)
    assert pipe.name not in status(instance, "--warning-hours=0").stdout


def test_a_keyed_table_reports_its_lag_failure_and_recovery(instance: Server, sql: Sql) -> None:
    def row() -> Row:
        return sql("SELECT * FROM system.keyed_tables")[0]

    def expect_metric(name: str, value: int, labels: str = "") -> None:
        line = f'stevedore_keyed_table_{name}{{table="default.latest"{labels}}} {value}\n'
        wait_for(lambda: line in instance.http("/metrics"))

    sql("CREATE TABLE history (id INT NOT NULL, n INT NOT NULL)")
    sql("INSERT INTO history VALUES (1, 1), (2, 1)")
    sql("CREATE ROLE keeper")
    sql(f"CREATE USER stranger IDENTIFIED BY '{PASSWORD}'")
    with webhook(sql) as hook:
        sql(f"CREATE TABLE latest FROM CHANGES history ON (id) SEQUENCE BY (n) MAX_DELAY = 1 HOUR {hook.option}")
        assert {"state": "CURRENT", "lag_seconds": 0, "num_rows": 2, "change_table": "history"}.items() <= row().items()
        with fails("keyed table"):
            sql(f"DROP NOTIFICATION INTEGRATION {hook.name}")
        sql("INSERT INTO history VALUES (1, 2)")
        assert row()["state"] == "PENDING"

        sql("GRANT OWNERSHIP ON default.latest TO ROLE keeper")
        for _ in range(2):
            with fails("has no SELECT"):
                sql("ALTER TABLE latest REFRESH")
        assert hook.expect("PROBLEM_OPENED", code="refresh_failed")["cause"] == row()["error"]
        expect_metric("failing", 1)
        wait_for(lambda: row()["lag_seconds"])
        shown = status(instance, "--check")
        assert shown.returncode == 1 and "! Keyed table default.latest cannot be refreshed" in shown.stdout
        assert "has no SELECT" in overview(instance).partition("Running loads")[0]
        assert "latest" not in overview(instance, "stranger") + status(instance, user="stranger").stdout

        sql("GRANT SELECT ON default.history TO ROLE keeper")
        sql("ALTER TABLE latest REFRESH")
        hook.expect("PROBLEM_RESOLVED", code="refresh_failed")
    assert [(item["database"], item["name"]) for item in hook.details()] == [("default", "latest")] * 2
    assert {"state": "CURRENT", "error": None, "rows_updated": 1, "failed_refreshes": 2}.items() <= row().items()
    expect_metric("failing", 0)
    expect_metric("rows_total", 1, ',action="updated"')
    sql("ALTER TABLE latest SET CHANGE_RETENTION = 1 DAY")
    assert "owner needs DELETE" in status(instance).stdout
    sql("DROP TABLE latest")
