"""`stevedore local` is restored as the operator's guide says."""

import os
import shutil
import subprocess

from stevedore_server import Server, binary
from support.databend_clients import Http, wait_until


def test_a_local_server_is_restored_with_its_rows_ledger_and_key(tmp_path):
    lost, new, warehouse = tmp_path / "lost", tmp_path / "new", ["--warehouse", tmp_path / "tables"]
    copy = "COPY INTO t FROM @s FILE_FORMAT = (TYPE = CSV)"
    with Server(lost, arguments=warehouse) as server:
        # A new cluster begins to write them after about two seconds.
        wait_until((tmp_path / "tables/_stevedore/checkpoints").exists)
        client = Http(server)
        client.data("CREATE STAGE s")
        client.data("CREATE TABLE t (a INT)")
        subprocess.run([binary(), "backup", "--addr", server.address], check=True)
        client.data("COPY INTO @s FROM (SELECT 1) FILE_FORMAT = (TYPE = CSV)")
        client.data(copy)
        client.data("ALTER TABLE t ADD CHECK (a > 0)")
    key = (lost / "sealing.key").read_text()
    shutil.rmtree(lost)
    restore = [binary(), "restore", "--cluster-id", "local", "--data-dir", new, *warehouse]
    subprocess.run(restore, check=True, env=os.environ | {"STEVEDORE_SEALING_KEY": key})
    with Server(new, arguments=warehouse) as server:
        Http(server).data(copy)
        assert Http(server).data("SELECT a FROM t") == [["1"]]
        assert "is violated" in server.sql_shell("-e", "INSERT INTO t VALUES (0)").stderr
    assert (new / "sealing.key").read_text().split() == key.split()
