"""--reset-password."""

import subprocess

import pytest

from stevedore_server import Server, binary, run
from support.coordinator_cluster import SEALING_KEY, Cluster, fails, wait_for


def test_an_operator_with_the_sealing_key_resets_a_password(tmp_path):
    def start(password, *flags):
        (tmp_path / "password").write_text(password)
        return Server(tmp_path / "data", arguments=["--admin-password-file", tmp_path / "password", *flags])

    def sql(server, password, statement):
        with server.connect({"username": "admin", "password": password}) as connection:
            return run(connection, statement)

    def refused(server, message):
        with pytest.raises(RuntimeError, match=message), server:
            pass

    with start("forgotten one") as server:
        sql(server, "forgotten one", "CREATE USER ada IDENTIFIED BY 'her password'")
        # A new server otherwise takes a few seconds to record its key.
        account = [f"--addr={server.address}", "--user=admin", f"--password-file={tmp_path / 'password'}"]
        subprocess.run([binary(), "seal", "rotate", *account], check=True)
    refused(Server(tmp_path / "data", arguments=["--reset-password=admin"]), "needs the new password")
    refused(start("the new one", "--reset-password=ada"), "the administrators are: admin")
    key_file = tmp_path / "data/sealing.key"
    key = key_file.read_text()
    key_file.write_text(SEALING_KEY)
    refused(start("the new one", "--reset-password=admin"), "lacks the cluster's sealing key")
    key_file.write_text(key)
    with start("the new one", "--reset-password=admin") as server:
        records = sql(server, "the new one", "SELECT * FROM system.audit_log WHERE action = 'RESET PASSWORD'")
        assert sorted(record["outcome"] for record in records) == ["done", "failed", "failed"]
        with fails():
            sql(server, "forgotten one", "SELECT 1")


def test_one_follower_resets_a_password_for_the_cluster(tmp_path):
    (password := tmp_path / "password").write_text("the new one")
    with Cluster(tmp_path / "cluster", 3, tmp_path) as cluster:
        follower, other, _ = sorted(cluster.coordinators, key=lambda coordinator: coordinator.is_leader())
        other.sql("CREATE USER boss IDENTIFIED BY 'forgotten one' WITH DEFAULT_ROLE = 'account_admin'")
        follower.kill()
        follower.arguments += ["--reset-password=boss", f"--admin-password-file={password}"]
        follower.start()
        wait_for(lambda: "the password was reset" in (follower.folder / "log").read_text())
        account = [f"--addr={other.address}", "--user=boss", f"--password-file={password}"]
        subprocess.run([binary(), "sql", *account, "-e", "SHOW USERS"], check=True)
