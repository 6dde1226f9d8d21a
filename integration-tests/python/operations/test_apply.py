"""`stevedore apply`, and the example project against an S3 emulator and a webhook on loopback."""

import json
import os
import random
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from loading import test_how_to
from loading.test_how_to import count, example, s3_client, shell, wait_until
from stevedore_server import Server, binary, run
from support.mocks.cloud_mocks import serving
from support.mocks.webhook import Webhook
from test_docs import DOCS

s3_endpoint = test_how_to.s3_endpoint
SECRET = "it's \\ hunter2"
TABLE = "CREATE OR ALTER TABLE t (id INT NOT NULL, v VARCHAR)"


@pytest.fixture
def apply(server, tmp_path):
    def apply(statements, *arguments, **environment):
        (tmp_path / "a.sql").write_text(";\n".join(statements))
        command = [binary(), "apply", "a.sql", "--addr", server.address, "--json", "--secret=s=env:S", *arguments]
        environment["S"] = SECRET
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=120)
        assert "hunter2" not in done.stdout + done.stderr
        result = json.loads(done.stdout)
        assert result["ok"] == (done.returncode == 0)
        return result

    return apply


def actions(result):
    assert result["ok"], result["error"]
    return [change["action"] for change in result["changes"]]


def in_database(name, *statements):
    return [f"CREATE DATABASE IF NOT EXISTS {name}", f"USE {name}", *statements]


def test_the_example_is_applied_repeated_and_changed_while_files_arrive(server, connection, s3_endpoint, tmp_path):
    project = shutil.copytree(DOCS.parent / "deploy/example", tmp_path / "deploy/example")
    s3, slack, delivered = s3_client(s3_endpoint), Webhook(), []

    def edit(old, new):
        for file in project.iterdir():
            file.write_text(file.read_text().replace(old, new))

    def deploy(env="prod"):
        values = {"https://s3.us-east-1.amazonaws.com": s3_endpoint, "env=prod": f"env={env}"}
        command = example("deploy-from-git.md", "Run it", "sh", values)
        assert s3_endpoint in command
        environment = {"STEVEDORE_ADDR": server.address, "KEY_ID": "AKID", "KEY": SECRET, "WEBHOOK_URL": receiver.url}
        return shell(f"cd {tmp_path}\n{command}", environment).splitlines()[-1]

    def deliver(number, amount):
        s3.put_object(
            Bucket="acme", Key=f"prod/{number}.csv", Body=f"id,amount,updated_at\n{number},{amount},2026-03-02\n"
        )

    def deploy_while_delivering():
        deployment = pool.submit(deploy)
        for pause in (0.1, 0.2, 0.4, 0.8, 1.6):
            deliver(len(delivered), 1000)
            delivered.append(len(delivered))
            wait([deployment], pause)
        return deployment.result()

    def ids(table):
        return [row["id"] for row in run(connection, f"SELECT id FROM shop_prod.{table} ORDER BY id")]

    edit("10 SECOND", "0")
    with serving(slack.respond) as receiver, ThreadPoolExecutor() as pool:
        assert deploy_while_delivering() == "applied: 11 created, 0 altered, 0 dropped, 0 unchanged"
        wait_until(lambda: ids("orders_raw"))
        assert deploy_while_delivering() == "applied: 0 created, 0 altered, 0 dropped, 11 unchanged"
        edit("(id BIGINT, amount DECIMAL(10, 2)", "(id BIGINT, amount DECIMAL(10, 2), updated_at TIMESTAMP")
        edit("SELECT id, amount", "SELECT id, amount, updated_at")
        edit("DECIMAL(10, 2)", "DECIMAL(12, 2)")
        edit("TIMESTAMP NOT NULL", "TIMESTAMP NOT NULL, note VARCHAR DEFAULT NULL")
        edit("ON_CHANGE", "PATTERN = '.*[.]csv' ON_CHANGE")
        assert deploy_while_delivering() == "applied: 0 created, 4 altered, 0 dropped, 7 unchanged"
        assert deploy("dev") == "applied: 11 created, 0 altered, 0 dropped, 0 unchanged"
        deliver(-1, -5)
        wait_until(lambda: ids("orders") == delivered and any("amount = -5" in body["text"] for body in slack.accepted))
        wait_until(lambda: ids("large_orders") == delivered)
        deliver(-1, 2000)
        deliver(0, 5)
        wait_until(lambda: ids("large_orders") == [-1, *delivered[1:]])
        assert ids("orders_raw") == ids("orders") == [-1, *delivered]
        assert count(connection, "shop_dev.orders_raw") == 0
        for env in ("prod", "dev"):
            run(connection, f"ALTER PIPE load_orders_{env} SET PIPE_EXECUTION_PAUSED = TRUE")
        assert deploy() == "applied: 0 created, 0 altered, 0 dropped, 11 unchanged"
        assert run(connection, "SELECT state FROM system.pipes WHERE name = 'load_orders_prod'") == [
            {"state": "PAUSED"}
        ]
        run(connection, "REMOVE @vendor_prod")


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("CREATE OR ALTER VIEW w AS\nSELECT nope FROM t", "nope"),
        ("CREATE OR ALTER TABLE k FROM CHANGES t ON (v)", "NULL"),
        ("CREATE OR ALTER PIPE p AS\nCOPY INTO t (nope) FROM @never", "nope"),
        ("CREATE OR ALTER PIPE p AS COPY INTO t FROM @nope", "stage 'nope' does not exist"),
        ("CREATE OR ALTER PIPE p ERROR_INTEGRATION = 'Nope' AS COPY INTO t FROM @never", "'nope' does not exist"),
        ("CREATE OR ALTER STREAM c ON TABLE nope", "'never.nope' does not exist"),
        ("GRANT SELECT ON t TO ROLE nope", "role 'nope' does not exist"),
        ("ALTER TASK nope RESUME", "task 'nope' does not exist"),
        ("CREATE OR ALTER TABLE u (\nid NOPE)", "NOPE"),
        ("CREATE OR ALTER TABLE\n${nope} (id INT)", "variable 'nope' is not set"),
        (TABLE, "already defined or dropped at a.sql:3"),
        ("INSERT INTO t VALUES (1, 'a')", "does not run INSERT"),
        ("DROP TABLE IF EXISTS u", "does not run DROP TABLE"),
        ("CREATE OR REPLACE TABLE u (id INT)", "would discard table"),
        ("CREATE TABLE u (id INT)", "fails when it is repeated"),
        ("CREATE OR ALTER STAGE u COMMENT = '${s}'", "would store a secret"),
        ("CREATE OR ALTER STAGE ${s}", "must be in a string literal"),
        ("CREATE OR ALTER NOTIFICATION INTEGRATION n TYPE = WEBHOOK ENABLED = TRUE WEBHOOK = (URL = '${s}')", "URL"),
    ],
)
def test_a_mistake_in_the_last_statement_prevents_all(apply, connection, statement, expected):
    error = apply(in_database("never", TABLE, "CREATE OR ALTER STAGE never FILE_FORMAT = (TYPE = CSV)", statement))[
        "error"
    ]
    assert expected in error["message"]
    assert (error["file"], error["line"]) == ("a.sql", 5 + statement.count("\n"))
    assert run(connection, "SHOW DATABASES LIKE 'never'") == []


def test_a_view_can_use_a_column_that_the_script_adds(apply):
    def script(table, column):
        keyed = "CREATE OR ALTER TABLE k FROM CHANGES t ON (id) MAX_DELAY = 1 HOUR"
        return in_database("grown", table, keyed, f"CREATE OR ALTER VIEW w AS SELECT {column} FROM k")

    wider = TABLE.replace("VARCHAR", "VARCHAR, added INT")
    assert actions(apply(script(TABLE, "v"))) == ["create"] * 4
    assert "addde" in apply(script(wider, "addde"))["error"]["message"]
    for arguments in (["--dry-run"], []):
        assert actions(apply(script(wider, "added"), *arguments)) == ["unchanged", "alter", "unchanged", "alter"]
    assert apply(script(TABLE, "v"))["error"]["code"] == "unsafe_change"


def test_a_run_that_failed_halfway_can_be_repeated(apply, connection):
    run(connection, "CREATE TABLE texts AS SELECT 'x' AS v")
    script = ["CREATE OR ALTER ROLE first", "CREATE TABLE IF NOT EXISTS numbers AS SELECT v::INT AS v FROM texts"]
    assert [change["applied"] for change in apply(script)["changes"]] == [True, False]
    run(connection, "UPDATE texts SET v = '1'")
    assert actions(apply(script)) == ["unchanged", "create"]
    assert actions(apply(script)) == ["unchanged", "unchanged"]
    assert count(connection, "numbers") == 1


def test_a_second_environment_cannot_take_over_a_task(apply, connection):
    script = in_database("${env}", "CREATE OR ALTER TASK shared SCHEDULE = 60 MINUTE AS DELETE FROM nope")
    assert [warning["line"] for warning in apply(script, "--var=env=one", "--dry-run")["warnings"]] == [3]
    assert actions(apply(script, "--var=env=one")) == ["create", "create"]
    refused = apply(script, "--var=env=two")
    assert (refused["error"]["code"], refused["changes"]) == ("unsafe_change", [])
    run(connection, "DROP DATABASE one")
    assert actions(apply(script, "--var=env=one")) == ["create", "unchanged"]
    assert [actions(apply(["DROP TASK IF EXISTS shared"])) for _ in range(2)] == [["drop"], ["unchanged"]]


def test_overloads_of_a_procedure_are_separate_objects(apply, connection):
    def overload(parameters):
        body = "BEGIN RETURN '${v}'; END"
        return f"CREATE OR ALTER PROCEDURE p({parameters}) RETURNS VARCHAR LANGUAGE SQL AS $$ {body} $$"

    script = [overload(""), overload("a INT"), "GRANT USAGE ON PROCEDURE p TO ROLE public"]
    assert actions(apply(script, "--var=v=a")) == ["create", "create", "run"]
    script[1] = "DROP PROCEDURE IF EXISTS p(INT)"
    for expected in (["alter", "drop", "run"], ["unchanged", "unchanged", "run"]):
        assert actions(apply(script, "--var=v='; END $$")) == expected
    assert run(connection, "CALL PROCEDURE p()") == [{"Result": "'; END $$"}]


def warned(result: dict, code: str) -> list[str]:
    assert result["ok"], result["error"]
    return sorted(warning["message"] for warning in result["warnings"] if warning["code"] == code)


def test_an_unchanged_dependent_is_checked_against_the_new_schema(apply, connection) -> None:
    script = in_database(
        "checked",
        TABLE,
        "CREATE OR ALTER STAGE checked FILE_FORMAT = (TYPE = CSV)",
        "CREATE OR ALTER PIPE checked AS COPY INTO t FROM (SELECT $1, upper($2) FROM @checked)",
        "CREATE OR ALTER VIEW lower_view AS SELECT id, v FROM t",
        "CREATE OR ALTER VIEW upper_view AS SELECT v FROM lower_view",
    )
    assert apply(script)["ok"]
    for old, new, line in [("v VARCHAR", "v VARCHAR, added INT", 5), ("id, v FROM", "id FROM", 7)]:
        error = apply([statement.replace(old, new) for statement in script])["error"]
        assert error["line"] == line and "would fail after the change" in error["message"]
    assert set(actions(apply(script))) == {"unchanged"}


def test_bodies_and_dependents_outside_the_script_get_warnings(apply, connection) -> None:
    script = in_database("wide", TABLE, "CREATE OR ALTER TASK fill AS INSERT INTO t SELECT 1, 'a'")
    assert apply(script)["ok"]
    for sql in [
        "CREATE FILE FORMAT wide TYPE = CSV",
        "CREATE STAGE wide FILE_FORMAT = (FORMAT_NAME = 'WIDE')",
        "CREATE PIPE by_position AS COPY INTO wide.t FROM (SELECT $1, $2 FROM @wide)",
        "CREATE PIPE by_name AS COPY INTO wide.t (id, v) FROM (SELECT $1, $2 FROM @wide/other/)",
        "CREATE VIEW wide.everything AS SELECT * FROM t",
        "CREATE VIEW wide.joined AS SELECT * FROM everything UNION ALL SELECT 1, 'a'",
        "CREATE STREAM wide.news ON TABLE wide.t",
        "CREATE TABLE wide.copy (id INT, v VARCHAR)",
        "CREATE TASK copy_news AS INSERT INTO wide.copy SELECT * "
        "EXCLUDE (change$action, change$is_update, change$row_id) FROM wide.news",
        "CREATE PROCEDURE outside() RETURNS INT AS 'INSERT INTO wide.copy SELECT * FROM wide.t'",
        "CREATE TASK already_broken AS INSERT INTO wide.t SELECT 1",
    ]:
        run(connection, sql)

    def broken(statements: list[str]) -> list[str]:
        return sorted(text.split("'")[1] for text in warned(apply(statements, "--dry-run"), "broken_dependent"))

    script[2] = TABLE.replace("VARCHAR", "VARCHAR, added INT")
    assert broken(script) == ["by_position", "copy_news", "fill", "outside", "wide.joined"]
    assert broken(["DROP VIEW IF EXISTS wide.everything"]) == ["wide.joined"]


def test_bodies_with_variables_are_checked(apply, connection) -> None:
    bodies = {
        "inserts": "INSERT INTO t VALUES (:n, 'a')",
        "computes": "INSERT INTO t SELECT id + :n, v FROM t WHERE id > :n",
        "replaces": "REPLACE INTO t ON (id) VALUES (:n, 'a')",
        "names_columns": "INSERT INTO t (id, v) VALUES (:n, 'a')",
    }
    procedures = [f"CREATE OR ALTER PROCEDURE {name}(n INT) RETURNS INT AS $$ {sql} $$" for name, sql in bodies.items()]
    script = in_database("variables", TABLE, *procedures)
    assert apply(script)["ok"]
    script[2] = TABLE.replace("VARCHAR", "VARCHAR, added INT")
    warnings = warned(apply(script, "--dry-run"), "broken_dependent")
    assert [text.split("'")[1] for text in warnings] == ["computes", "inserts", "replaces"]


def test_dependents_need_no_temporary_directory(apply, connection, tmp_path) -> None:
    script = in_database("read_only", TABLE, "CREATE OR ALTER VIEW ids AS SELECT id FROM t")
    assert apply(script)["ok"]
    script[2] = TABLE.replace("VARCHAR", "VARCHAR, added INT")
    result = apply(script, TMPDIR=str(tmp_path / "missing"))
    assert "alter" in actions(result) and "were not checked" in result["warnings"][0]["message"]


def test_a_changed_signature_is_reported_with_its_remedy(apply, connection) -> None:
    assert apply(["CREATE OR ALTER PROCEDURE typed(m INT) RETURNS INT AS 'RETURN 1'"])["ok"]
    changed = "CREATE OR ALTER PROCEDURE typed(m DECIMAL(10, 2)) RETURNS INT AS 'RETURN 2'"
    [warning] = warned(apply([changed], "--dry-run"), "other_overload")
    remedy = warning.partition(" add ")[2].removesuffix(" to the script")
    assert apply([changed, remedy])["warnings"] == []
    assert run(connection, "CALL PROCEDURE typed(1000)") == [{"Result": "2"}]


def test_calls_are_checked_against_the_procedures_that_remain(apply, connection) -> None:
    old = "CREATE OR ALTER PROCEDURE taxed(rate DECIMAL(5, 4)) RETURNS INT AS 'RETURN 1'"
    new = old.replace("(rate", "(days INT, rate")
    drop = "DROP PROCEDURE IF EXISTS taxed(DECIMAL(5, 4))"
    task = "CREATE OR ALTER TASK taxes AS CALL taxed(0.075)"
    assert apply([old, task])["ok"]
    for script, problem in [([drop, new, task], "wrong number of arguments"), ([drop, task], "the script drops")]:
        error = apply(script)["error"]
        assert error["line"] == len(script) and problem in error["message"]
    assert actions(apply([old, task])) == ["unchanged", "unchanged"]

    run(connection, "CREATE TASK other_taxes AS BEGIN USE default; CALL taxed(0.19); END")
    warnings = warned(apply([drop], "--dry-run"), "broken_dependent")
    assert [text.split("'")[1] for text in warnings] == ["other_taxes", "taxes"]
    [warning] = warned(apply([drop, new, task.replace("(0.075", "(30, 0.075")]), "broken_dependent")
    assert "task 'other_taxes' will fail" in warning


def test_a_second_environment_cannot_redirect_a_procedure(apply, connection) -> None:
    webhook = "TYPE = WEBHOOK ENABLED = FALSE WEBHOOK = (URL = 'http://127.0.0.1:1/${env}')"
    script = in_database(
        "${env}",
        TABLE,
        f"CREATE OR ALTER NOTIFICATION INTEGRATION hook {webhook}",
        "CREATE OR ALTER PROCEDURE clean() RETURNS INT AS $$ DELETE FROM ${env}.t $$",
        "CREATE OR ALTER TASK clean_${env} ERROR_INTEGRATION = 'hook' AS CALL PROCEDURE clean()",
    )
    assert apply(script, "--var=env=live")["warnings"] == []
    assert apply(script, "--var=env=trial")["error"]["code"] == "unsafe_change"
    assert run(connection, "SHOW DATABASES LIKE 'trial'") == []
    script = [statement.replace("clean()", "clean_${env}()") for statement in script]
    [warning] = warned(apply(script, "--var=env=trial"), "other_database")
    assert "'hook' is also used by task 'clean_live'" in warning


@pytest.mark.parametrize(
    ("name", "caller"),
    [
        ("by_task", "CREATE OR ALTER TASK caller_${env} AS CALL PROCEDURE by_task()"),
        ("nested", "CREATE OR ALTER PROCEDURE caller_${env}() RETURNS INT AS 'CALL PROCEDURE nested()'"),
        ("by_client", None),
    ],
)
def test_a_script_with_qualified_names_does_not_redirect_silently(apply, connection, name, caller) -> None:
    script = [
        "CREATE DATABASE IF NOT EXISTS ${env}",
        "CREATE OR ALTER TABLE ${env}.t (id INT)",
        f"CREATE OR ALTER PROCEDURE {name}() RETURNS INT AS $$ DELETE FROM ${{env}}.t $$",
        *([caller] if caller else []),
    ]
    assert apply(script, f"--var=env={name}_prod")["warnings"] == []
    result = apply(script, f"--var=env={name}_dev", "--dry-run")
    [found] = [result["error"]] if caller else result["warnings"]
    assert f"'{name}_dev' instead of '{name}_prod'" in found["message"]


def test_random_values_arrive_unchanged(apply, connection):
    draw = random.Random(int(os.environ.get("STEVEDORE_SEED", "1")))
    parts = ["'", '"', "\\", "$$", "${s}", ";", "--", "/*", "\n", "x27", "n", "é", "=", ",", " ", "?"]
    values = {f"v{n}": "".join(draw.choices(parts, k=draw.randrange(8))) for n in range(200)}
    view = "CREATE OR ALTER VIEW echoed AS SELECT " + ", ".join(f"'${{{name}}}' AS {name}" for name in values)
    assert actions(apply([view], *(f"--var={name}={value}" for name, value in values.items()))) == ["create"]
    assert run(connection, "SELECT * FROM echoed") == [values]


def test_an_existing_database_needs_no_privilege_to_create_it(tmp_path: Path) -> None:
    password = "a long password"

    def apply_as(user: str, *statements: str) -> subprocess.CompletedProcess[str]:
        (tmp_path / "a.sql").write_text(";\n".join(statements))
        command = [binary(), "apply", str(tmp_path / "a.sql"), "--addr", server.address]
        environment = {"STEVEDORE_USER": user, "STEVEDORE_PASSWORD": password}
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)

    with Server(tmp_path / "data") as server:
        create = f"CREATE USER IF NOT EXISTS {{}} IDENTIFIED BY '{password}'"
        assert server.sql_shell("-e", create.format("ada") + " WITH DEFAULT_ROLE = 'account_admin'").returncode == 0
        granted = apply_as("ada", *in_database("b", create.format("bob"), "GRANT ALL ON b.* TO bob"))
        assert granted.returncode == 0, granted.stderr
        applied = apply_as("bob", *in_database("b", TABLE))
        assert "applied: 1 created, 0 altered, 0 dropped, 1 unchanged" in applied.stdout, applied.stderr
        assert "CREATE DATABASE" in apply_as("bob", *in_database("other")).stderr
