"""Another operating-system account tries every port of a server that asks for no credentials."""

import os
import stat
import subprocess
import urllib.error
import urllib.request

import pytest

from stevedore_server import Server, binary, run
from support.coordinator_cluster import Cluster, Process, wait_for
from support.other_account import as_nobody

REFUSAL = "admits only the operating-system account"
CLOSED_ROUTES = [
    ("/", None),
    ("/api/v1/tables", None),
    ("/api/v1/statements", b'{"sql": "SELECT 1"}'),
    ("/v1/query", b'{"sql": "SELECT 1"}'),
    ("/iceberg/v1/config", None),
    ("/iceberg/v1/oauth/tokens", b"grant_type=client_credentials"),
    ("/v1/data/pipes/p/insertFiles", b'{"files": []}'),
]


def http(port, path, body=None):
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", body, {"Content-Type": "application/json"})
    try:
        with urllib.request.urlopen(request, timeout=30) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def client(port, *arguments, **environment):
    command = [binary(), *arguments, f"--addr=grpc://127.0.0.1:{port}"]
    return subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, timeout=60)


@pytest.mark.parametrize("arguments", [["sql", "SELECT 1"], ["status"], ["backup"], ["get", "@~/", "out"]])
def test_the_client_port_names_the_remedies(server, arguments, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with as_nobody(server.port) as port:
        refused = client(port, *arguments)
    assert refused.returncode and all(text in refused.stderr for text in (REFUSAL, "CREATE USER", "--insecure"))


def test_the_http_port_serves_only_health_and_metrics(server):
    with as_nobody(server.http_port) as port:
        for path, body in CLOSED_ROUTES:
            status, text = http(port, path, body)
            assert status >= 400 and REFUSAL in text, (path, status, text)
            assert REFUSAL not in http(server.http_port, path, body)[1]
        assert [http(port, path)[0] for path in ("/health", "/ready", "/metrics")] == [200] * 3


def test_a_user_may_sign_in_from_any_account(tmp_path):
    with Server(tmp_path / "data") as server, as_nobody(server.port) as port:
        with server.connect() as connection:
            run(connection, "CREATE USER ada IDENTIFIED BY 'a long password' WITH DEFAULT_ROLE = 'account_admin'")
        done = client(port, "sql", "SELECT 1", "--user=ada", STEVEDORE_PASSWORD="a long password")
        assert done.returncode == 0, done.stderr


def test_insecure_admits_every_account(tmp_path):
    with Server(tmp_path / "data", arguments=["--insecure"]) as server, as_nobody(server.port) as port:
        assert client(port, "sql", "SELECT 1").returncode == 0


@pytest.mark.parametrize("is_insecure", [False, True])
def test_a_worker_of_another_account_registers_only_with_insecure(tmp_path, is_insecure):
    with Cluster(tmp_path / "cluster", 1, tmp_path, config=f"insecure = {str(is_insecure).lower()}\n") as cluster:
        [coordinator] = cluster.coordinators
        with as_nobody(coordinator.cluster_port) as port:
            arguments = ["--id=other", "--flight-listen=127.0.0.1:0", f"--coordinator=http://127.0.0.1:{port}"]
            worker = Process(tmp_path / "other", ["worker", *arguments])
            worker.start()
            query = "SELECT id FROM system.workers WHERE id = 'other'"
            try:
                wait_for(lambda: coordinator.sql(query) or REFUSAL in (worker.folder / "log").read_text())
                assert bool(coordinator.sql(query)) == is_insecure
            finally:
                worker.kill()
        for process in (coordinator, cluster.worker):
            assert stat.S_IMODE((process.folder / "data").stat().st_mode) == 0o700


@pytest.mark.parametrize(("before", "after"), [(None, 0o700), (0o755, 0o700), (0o750, 0o750)])
def test_a_new_data_directory_is_private(tmp_path, before, after):
    if before:
        (tmp_path / "data").mkdir()
        (tmp_path / "data").chmod(before)
    with Server(tmp_path / "data") as server:
        assert stat.S_IMODE(server.data_dir.stat().st_mode) == after
