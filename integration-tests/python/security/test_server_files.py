"""An allowed directory contains the keys and configuration of the servers."""

import subprocess

import adbc_driver_manager
import pytest

from stevedore_server import Server, binary, run
from support.coordinator_cluster import SEALING_KEY, Cluster, fails, wait_for

pytestmark = pytest.mark.own_server
REFUSAL = "outside the allowed directories"


def listed(sql):
    return {row["name"] for row in sql("LIST @allowed")}


def check_hidden(sql, allowed, names):
    """The stage `allowed` covers that directory, and the table `lines` has one text column."""
    before = {name: (allowed / name).read_bytes() for name in names}
    assert not listed(sql) & set(names)
    for name in names:
        (allowed / "link.csv").symlink_to(allowed / name)
        assert "link.csv" not in listed(sql)
        for statement in [
            f"SELECT $1 FROM @allowed (FILES => ('{name}'))",
            "SELECT $1 FROM @allowed (FILES => ('link.csv'))",
            f"COPY INTO lines FROM @allowed FILES = ('{name}') PURGE = TRUE",
            f"COPY INTO '@allowed/{name}' FROM (SELECT 'new') SINGLE = TRUE USE_RAW_PATH = TRUE "
            "INCLUDE_QUERY_ID = FALSE OVERWRITE = TRUE",
        ]:
            with fails(REFUSAL):
                sql(statement)
        (allowed / "link.csv").unlink()
    (allowed / "rows.csv").write_text("1\n")
    assert "rows.csv" in {row["name"] for row in sql("REMOVE @allowed")}
    assert {name: (allowed / name).read_bytes() for name in names} == before


def set_up(sql, allowed):
    sql(f"CREATE STAGE allowed URL = 'fs://{allowed}/' FILE_FORMAT = (TYPE = CSV)")
    sql("CREATE TABLE lines (line VARCHAR)")


def responds(coordinator):
    try:
        return coordinator.sql("SHOW STAGES")
    except adbc_driver_manager.Error:
        return False


def test_a_server_hides_its_password_keys_and_tokens(tmp_path):
    allowed = tmp_path.resolve() / "allowed"
    subprocess.run([binary(), "certs", "--out", allowed, "--coordinator", "local"], check=True)
    (allowed / "password").write_text("a long password\n")
    (allowed / "token").write_text("token\n")
    arguments = ["--admin-password-file", allowed / "password", "--tls-optional"]
    arguments += ["--tls-cert", allowed / "local/tls.crt", "--tls-key", allowed / "local/tls.key"]
    environment = {"AWS_WEB_IDENTITY_TOKEN_FILE": str(allowed / "token")}
    with Server(allowed / "data", [allowed], arguments=arguments, environment=environment) as server:
        server.scheme = "grpc"
        with server.connect({"username": "admin", "password": "a long password"}) as connection:

            def sql(text):
                return run(connection, text)

            set_up(sql, allowed)
            names = ["password", "token", "local/tls.crt", "local/tls.key", "data/sealing.key", "data/last-start"]
            check_hidden(sql, allowed, names)


def test_every_coordinator_hides_the_files_of_the_others_and_of_a_worker(tmp_path):
    allowed = tmp_path.resolve() / "allowed"
    cluster = Cluster(allowed, 3, allowed)
    (allowed / "sealing").write_text(SEALING_KEY)
    del cluster.coordinators[0].environment["STEVEDORE_SEALING_KEY"]
    cluster.coordinators[0].arguments.append(f"--sealing-key-command=cat {allowed / 'sealing'}")
    (allowed / "worker.toml").write_text("cores = 1\n")
    cluster.worker.arguments.append(f"--config={allowed / 'worker.toml'}")
    names = ["coordinator.toml", "sealing", "worker.toml"]

    def hides_all(coordinator):
        return not any(name in names or "/data/" in name for name in listed(coordinator.sql))

    with cluster:
        set_up(cluster.leader().sql, allowed)
        wait_for(lambda: all(map(hides_all, cluster.coordinators)))
        follower = cluster.follower()
        check_hidden(follower.sql, allowed, names)
        with fails(REFUSAL):
            follower.sql("COPY INTO @allowed/coordinator-0/data/raft/ FROM (SELECT 1)")
        assert not list(allowed.rglob(".stevedore-*"))

        cluster.worker.kill()
        follower.kill()
        follower.start()
        wait_for(lambda: responds(follower))
        assert hides_all(follower)
