"""A second data directory on the warehouse of a first one."""

import os
import subprocess

import pytest

from stevedore_server import Server, binary, run
from support.databend_clients import wait_until


def stevedore(*arguments, **environment):
    return subprocess.run(
        [binary(), *arguments], env=os.environ | environment, check=True, capture_output=True, text=True
    )


def test_a_takeover_of_tables_must_be_requested_and_can_be_undone(tmp_path):
    def sql(directory, statement, *flags):
        place = ["--data-dir", tmp_path / directory, "--warehouse", tmp_path / "tables"]
        return stevedore("sql", *place, *flags, "-e", statement)

    marker = tmp_path / "tables/_stevedore/cluster.json"
    with Server(tmp_path / "unused", [], arguments=["--warehouse", tmp_path / "tables"]):
        wait_until(marker.exists)
    sql("first", "CREATE TABLE t AS SELECT 4711 AS a")
    owner = marker.read_text()
    with pytest.raises(subprocess.CalledProcessError) as refused:
        sql("second", "SELECT 1")
    assert "--take-over-warehouse" in refused.value.stderr
    second = Server(tmp_path / "second", arguments=["--warehouse", tmp_path / "tables"])
    with pytest.raises(RuntimeError, match="--take-over-warehouse"), second:
        pass
    assert marker.read_text() == owner and not any((tmp_path / "second").iterdir())
    message = sql("second", "SELECT 1", "--take-over-warehouse").stderr
    assert "takes over" in message and str(marker) in message
    marker.unlink(missing_ok=True)
    result = sql("first", "SELECT a FROM t")
    assert "4711" in result.stdout and "belongs to" not in result.stderr


def test_an_uploaded_file_is_not_loaded_in_place_after_a_restore(tmp_path):
    lost, new, warehouse = tmp_path / "lost", tmp_path / "new", ["--warehouse", tmp_path / "tables"]
    (files := tmp_path / "files").mkdir()
    (other := tmp_path / "other").mkdir()
    (files / "a.csv").write_text("id,v\n1,x\n")

    def copy_in_place(directory):
        with Server(directory, [files], arguments=warehouse) as server, server.connect() as connection:
            run(connection, f"COPY INTO t FROM 'fs://{files}/' FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1)")
            assert run(connection, "SELECT id FROM t") == [{"id": 1}]

    with Server(lost, [other], arguments=warehouse) as server:
        stevedore("backup", "--addr", server.address)
        stevedore("load", files, "--into", "t", "--addr", server.address)
    copy_in_place(lost)
    key = (lost / "sealing.key").read_text()
    stevedore("restore", "--cluster-id", "local", "--data-dir", new, *warehouse, STEVEDORE_SEALING_KEY=key)
    copy_in_place(new)
