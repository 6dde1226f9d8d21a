"""What orchestrators use: `--json`, and the Python module with its errors and transactions."""

import inspect
import json
import pickle
import re
import subprocess

import pyarrow
import pytest

from stevedore_server import Server, binary, free_port, run

# The main process of pytest-xdist cannot import StevedoreWarning, and would fail to report one.
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")


def write(path, text):
    path.write_text(text)
    return path


def ids(connection, table="t"):
    return [row["id"] for row in run(connection, f"SELECT id FROM {table} ORDER BY id")]


def as_json(server, *arguments):
    command = [binary(), *arguments, "--json", "--addr", server.address]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    result = json.loads(ran.stdout)
    assert ran.returncode == (0 if result["ok"] else 1)
    return result


def test_load_and_verify_of_a_stage_print_json(server, connection, database, files):
    run(connection, "CREATE TABLE t (id INT, v VARCHAR)")
    write(files / "in/a.csv", "id,v\n1,a\ntwo,b\n")
    write(files / "b.csv", "id,v\n3,c\n")
    stage, table = f"@{files.stage}", f"{database}.t"
    load = ["load", f"{stage}/in/", "--into", table]

    failed = as_json(server, *load)
    expected = {"kind": "bad_data", "code": "invalid_value", "file": "in/a.csv", "line": 3, "retryable": False}
    assert failed["job_id"] and failed["error"].items() >= expected.items()
    loaded = as_json(server, *load, "--on-error", "continue")
    assert (loaded["rows"], loaded["files"], loaded["rejected_rows"], loaded["error"]) == (1, 1, 1, None)
    assert run(connection, "SELECT source$job AS job FROM t") == [{"job": loaded["job_id"]}]
    assert [(error["file"], error["line"]) for error in loaded["file_errors"]] == [("in/a.csv", 3)]
    assert as_json(server, *load)["skipped_files"] == {"already_loaded": 1}

    verified = as_json(server, "verify", table, stage)
    assert (verified["ok"], verified["files"], verified["rows"]) == (False, 2, 1)
    assert "b.csv" in [each["file"] for each in verified["discrepancies"]]
    assert as_json(server, "load", stage.upper(), "--exclude", "a.*", "--into", table)["rows"] == 1
    assert as_json(server, "verify", table, f"{stage}/b")["statuses"] == {"ok": 1}
    write(files / "wide.csv", "id,v,more\n4,d,x\n")
    wide = ["load", f"{stage}/wide.csv", "--into", table]
    held = as_json(server, *wide)["error"]
    assert held["code"] == "warning_abort" and "unmatched_fields" in held["message"]
    dropped = as_json(server, *wide, "--format-options", "ERROR_ON_UNKNOWN_FIELD = FALSE")
    assert dropped["rows"] == 1 and "unmatched_fields" in [warning["code"] for warning in dropped["warnings"]]
    assert as_json(server, "load", "@typo", "--into", table)["error"]["code"] == "missing_stage"


def test_the_module_has_the_options_of_the_command(module, server):
    own_help = server.load("--help").stdout
    groups = [group for group in re.split(r"\n(?=\S)", own_help) if not re.match("Server|Without|Log|Watch", group)]
    flags = set(re.findall(r"^ {6}--([a-z-]+)", "\n".join(groups), re.MULTILINE)) - {"json", "create"}
    flags = flags - {"columns"} | {"names"}
    pandas_arguments = {"sep", "na_values", "encoding"}
    for load in (module.load, module.Connection.load):
        names = set(inspect.signature(load).parameters) - {"self", "files", "use_session"} - pandas_arguments
        # The help omits the shorthands.
        names -= {"strict", "edition"}
        assert {name.replace("_", "-") for name in names} == flags


def test_options_and_the_warning_about_use(module, mine, load, connection):
    frame = pyarrow.table({"id": [1]})
    assert "PARTITION BY (id)" in load(frame, partition_by="id", dry_run=True).report
    with pytest.raises(module.StevedoreError) as missing:
        load(frame, no_create=True)
    assert (missing.value.code, missing.value.kind, missing.value.retryable) == ("load_failed", "not_found", False)
    assert "USE does not apply" in mine.load(frame, "unqualified").notes[-1]
    assert ids(connection, "default.unqualified") == [1]


def test_an_outage_is_retryable_and_errors_can_be_pickled(module, mine):
    with module.connect(f"grpc://127.0.0.1:{free_port()}") as lost, pytest.raises(module.StevedoreError) as outage:
        lost.load("a.csv", "t")
    assert (outage.value.kind, outage.value.retryable) == ("unavailable", True)
    with pytest.raises(module.StevedoreError) as missing:
        mine.sql("SELECT * FROM missing")
    copy = pickle.loads(pickle.dumps(missing.value))
    assert (str(copy), vars(copy), copy.reason) == (str(missing.value), vars(missing.value), "missing_table")


def test_a_password_file_signs_in_and_only_the_owner_joins_a_transaction(module, tmp_path, monkeypatch):
    path = write(tmp_path / "a.csv", "id,v\n1,a\n")
    create = "CREATE USER {0} IDENTIFIED BY 'password of {0}' WITH DEFAULT_ROLE = 'account_admin'"
    with Server(tmp_path / "data") as server:
        assert server.sql_shell("-e", create.format("ada")).returncode == 0
        monkeypatch.setenv("STEVEDORE_PASSWORD_FILE", str(write(tmp_path / "password", "password of ada\n")))
        with module.connect(server.address, user="ada") as ada:
            ada.sql(create.format("bob"))
        with module.connect(server.address, user="bob", password="password of bob") as bob:
            bob.sql("BEGIN")
            assert bob.load(path, "t").rows == 1
            (own,) = ids(bob.adbc, "system.transactions")
            other = as_json(server, "load", path, "--into", "u", "--user", "ada", "--transaction", own)
            assert other["error"]["code"] == "missing_transaction"


@pytest.mark.parametrize("is_uploaded", [True, False])
def test_a_load_joins_the_transaction(mine, load, connection, files, tmp_path, is_uploaded):
    path = write((tmp_path if is_uploaded else files) / "a.csv", "id,v\n1,a\n2,b\n")
    for end, left in (("ROLLBACK", []), ("COMMIT", [2])):
        mine.sql("BEGIN")
        assert [load(path).rows for _ in range(2)] == [2, 0]
        mine.sql("DELETE FROM t WHERE id = 1")
        assert (ids(mine.adbc), ids(connection)) == ([2], [])
        mine.sql(end)
        assert ids(connection) == left
    assert load(path).skipped_files == {"already_loaded": 1}
    assert run(connection, "LIST @~") == []


def test_a_rollback_keeps_files_to_purge_and_discards_new_columns(mine, load, connection, files, tmp_path):
    path = write(files / "a.csv", "id,v\n1,a\ntwo,b\n")
    run(connection, f"CREATE STAGE purging URL = 'fs://{path.parent}/' COPY_OPTIONS = (PURGE = TRUE)")
    run(connection, "CREATE TABLE t (id INT) ENABLE_SCHEMA_EVOLUTION = TRUE")
    mine.sql("BEGIN")
    assert load("@purging", on_error="continue").rejected_rows == 1
    load(write(tmp_path / "b.csv", "id,v\n3,c\nfour,d\n"), rejects=tmp_path / "rejects.csv")
    assert mine.sql("SELECT v FROM t ORDER BY id").rows() == [{"v": "a"}, {"v": "c"}]
    mine.sql("ROLLBACK")
    assert path.exists() and len(run(connection, "DESC TABLE t")) == 1
    assert "four" in (tmp_path / "rejects.csv").read_text()


def test_a_bad_row_fails_the_transaction(module, mine, load, connection, tmp_path):
    mine.sql("BEGIN")
    load(write(tmp_path / "a.csv", "id,v\n1,a\n"))
    with pytest.raises(module.StevedoreError) as bad:
        load(write(tmp_path / "b.csv", "id,v\ntwo,b\n"))
    assert (bad.value.code, bad.value.line) == ("bad_data", 2)
    with pytest.raises(module.StevedoreError, match="rolled back"):
        mine.sql("COMMIT")
    assert ids(connection) == []


def test_a_keyed_table_follows_the_commit(mine, load, connection):
    for id, end in enumerate(("ROLLBACK", "COMMIT")):
        mine.sql("BEGIN")
        load(pyarrow.table({"id": [id]}), key="id")
        mine.sql(end)
    run(connection, "ALTER TABLE t REFRESH")
    assert ids(connection) == [1]


def test_rejects_in_an_uncommitted_column_are_not_lost(module, mine, load, connection, tmp_path):
    run(connection, "CREATE TABLE t (id INT) ENABLE_SCHEMA_EVOLUTION = TRUE")
    mine.sql("BEGIN")
    load(pyarrow.table({"id": [7], "w": [1]}))
    with pytest.raises(module.StevedoreError, match="not committed yet"):
        load(write(tmp_path / "x.csv", "id,w\n1,oops\n2,3\n"), rejects=tmp_path / "rejects.csv")
    mine.sql("ROLLBACK")
    assert ids(connection) == []


def test_a_replacement_commits_at_once_and_fails_the_rollback(module, mine, load, connection):
    def deliver(id, name, on_change):
        return load(pyarrow.table({"id": [id]}), name=name, on_change=on_change)

    mine.sql("BEGIN")
    deliver(1, "a", None)
    assert deliver(2, "a", "skip").rows == 0
    with pytest.raises(module.StevedoreError, match="not committed yet"):
        deliver(2, "a", "replace")
    assert "outside_transaction" in [warning.code for warning in deliver(3, "b", "replace").warnings]
    mine.sql("COMMIT")
    mine.sql("BEGIN")
    deliver(4, "b", "replace")
    with pytest.raises(module.StevedoreError) as incomplete:
        mine.sql("ROLLBACK")
    assert incomplete.value.reason == "incomplete_rollback"
    mine.sql("ROLLBACK")
    assert ids(connection) == [1, 4]
