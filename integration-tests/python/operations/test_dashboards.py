"""deploy/dashboards: Prometheus scrapes a coordinator and a worker that load a file, and runs every query.

Grafana is not run, and the only trouble that is caused for the alerts is a lost coordinator. promtool tests the rules
on synthetic series.
"""

import base64
import json
import os
import re
import shutil
import subprocess
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import yaml
from adbc_driver_flightsql import DatabaseOptions, dbapi

from stevedore_server import binary, free_port
from support.mocks.fake_sqs import FakeSqs, object_created

DASHBOARDS = Path(__file__).resolve().parents[3] / "deploy/dashboards"
PATIENCE_SECONDS = 60
ALERTS = {
    rule["alert"]: rule["expr"]
    for group in yaml.safe_load((DASHBOARDS / "alerts.yaml").read_text())["groups"]
    for rule in group["rules"]
}
# They depend on how full the disk of the test's machine is.
ALERTS_OF_THE_MACHINE = {"StevedoreDiskNearlyFull", "StevedoreWorkerInTrouble"}


def targets_of(panel):
    yield from panel.get("targets", [])
    for inner in panel.get("panels", []):
        yield from targets_of(inner)


class RefusingStore(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_error(403)


@contextmanager
def refusing_store():
    with HTTPServer(("127.0.0.1", 0), RefusingStore) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class ScrapedCluster:
    """A coordinator and a worker with TLS, and a Prometheus. They end with `stack`."""

    def __init__(self, folder, stack):
        self.folder, self.stack, self.processes = folder, stack, {}
        self.client, self.prometheus, cluster, flight, *http = (f"127.0.0.1:{free_port()}" for _ in range(6))
        certs = [binary(), "certs", f"--out={folder}", "--coordinator=all=localhost", "--worker=all"]
        subprocess.run(certs, check=True)
        tls = ["--tls-ca=ca.crt", "--tls-cert=all/tls.crt", "--tls-key=all/tls.key"]
        (folder / "files").mkdir()
        self.start(
            "coordinator",
            [binary(), "coordinator", "--bootstrap", "--data-dir=coordinator", *tls],
            [f"--listen={self.client}", f"--cluster-listen={cluster}", f"--http={http[0]}"],
            [f"--warehouse={folder}/warehouse", f"--allow-fs={folder}/files", "--allow-private-network"],
            [f"--sealing-key={base64.b64encode(os.urandom(32)).decode()}"],
        )
        self.start(
            "worker",
            [binary(), "worker", "--id=worker", "--data-dir=worker", *tls],
            [f"--coordinator=http://{cluster}", f"--flight-listen={flight}", f"--http={http[1]}"],
        )
        scrape = {"scheme": "https", "tls_config": {"ca_file": "ca.crt"}, "static_configs": [{"targets": http}]}
        config = {
            "global": {"scrape_interval": "1s"},
            # Prometheus does not start with a malformed rule or template.
            "rule_files": [str(DASHBOARDS / "alerts.yaml")],
            "scrape_configs": [{"job_name": "stevedore", **scrape}],
        }
        (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
        installed = os.environ.get("STEVEDORE_PROMETHEUS")
        assert installed, "set STEVEDORE_PROMETHEUS to where it is installed (integration-tests/python/run does)"
        self.start("prometheus", [f"{installed}/bin/prometheus", f"--web.listen-address={self.prometheus}"])

    def start(self, name, *parts):
        with open(self.folder / f"{name}.log", "wb") as log:
            process = subprocess.Popen(sum(parts, []), cwd=self.folder, stdout=log, stderr=log)
        self.processes[name] = self.stack.enter_context(process)
        self.stack.callback(process.kill)

    def kill(self, name):
        self.processes.pop(name).kill()

    def sql(self, statements):
        command = [binary(), "sql", f"--addr=grpc+tls://{self.client}", "--tls-ca=ca.crt", "--execute", statements]
        return subprocess.run(command, cwd=self.folder, capture_output=True, text=True, timeout=120, check=False)

    def series(self, query):
        """The labels of each series that a query gives now; none while Prometheus starts."""
        parameters = urllib.parse.urlencode({"query": query.replace("$__rate_interval", "5m")})
        try:
            with urllib.request.urlopen(f"http://{self.prometheus}/api/v1/query?{parameters}", timeout=30) as answer:
                return [found["metric"] for found in json.load(answer)["data"]["result"]]
        except urllib.error.HTTPError as error:
            assert error.code == 503, f"{query}: {error.read().decode()}"
        except urllib.error.URLError:
            pass
        return []

    def wait_for(self, query):
        """The same, once there are any."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not (found := self.series(query)):
            for name, process in self.processes.items():
                assert process.poll() is None, (self.folder / f"{name}.log").read_text()
            assert time.monotonic() < deadline, f"no series: {query}"
            time.sleep(0.2)
        return found


@pytest.fixture
def cluster(tmp_path):
    """It has loaded a file with COPY and with a pipe, and received an event. A store has refused it once."""
    with ExitStack() as stack, refusing_store() as store, FakeSqs() as queue:
        cluster = ScrapedCluster(tmp_path.resolve(), stack)
        # A rate needs a sample from before the load.
        cluster.wait_for("stevedore_workers == 1")
        (cluster.folder / "files/orders.csv").write_text("1\n2\n3\n")
        loaded = cluster.sql(f"""
            CREATE TABLE orders (id INT);
            CREATE STAGE files URL = 'fs://{cluster.folder}/files/' FILE_FORMAT = (TYPE = CSV);
            COPY INTO orders FROM @files;
            CREATE STAGE closed URL = 's3://closed/'
              CONNECTION = (ENDPOINT_URL = '{store}' ACCESS_KEY_ID = 'a' SECRET_ACCESS_KEY = 'b' REGION = 'us-east-1');
        """)
        assert loaded.returncode == 0, loaded.stderr
        assert cluster.sql("LIST @closed").returncode != 0
        cluster.wait_for("stevedore_rows_loaded_total == 3")
        queue.send([object_created("other", "a.csv")])
        piped = cluster.sql(f"""
            CREATE TABLE piped (id INT NOT NULL);
            CREATE TABLE latest FROM CHANGES piped ON (id) MAX_DELAY = 0;
            CREATE PIPE p AUTO_INGEST = TRUE MAX_DELAY = 0 AS COPY INTO piped FROM @files SETTLE_TIME = 0;
            CREATE CONNECTION aws STORAGE_TYPE = 's3'
              ENDPOINT_URL = '{store}' ACCESS_KEY_ID = 'a' SECRET_ACCESS_KEY = 'b' REGION = 'us-east-1';
            CREATE NOTIFICATION INTEGRATION q TYPE = SQS ENABLED = TRUE
              SQS = (url = '{queue.url}', connection_name = 'aws');
            CREATE PIPE paused AUTO_INGEST = TRUE INTEGRATION = 'q' PIPE_EXECUTION_PAUSED = TRUE
              AS COPY INTO piped FROM @closed;
        """)
        assert piped.returncode == 0, piped.stderr
        cluster.wait_for("stevedore_pipe_loaded_rows_total == 3")
        yield cluster


def conditions_of(query):
    """The operands of `or` and `unless` outside of parentheses."""
    start = 0
    for operator in re.finditer(" or | unless ", query):
        condition = query[start : operator.start()]
        if condition.count("(") == condition.count(")"):
            yield condition
            start = operator.end()
    yield query[start:]


def test_every_panel_and_alert_has_data(cluster):
    targets = [target for board in DASHBOARDS.glob("*.json") for target in targets_of(json.loads(board.read_text()))]
    assert targets
    trust = {DatabaseOptions.TLS_ROOT_CERTS.value: (cluster.folder / "ca.crt").read_text()}
    with dbapi.connect(f"grpc+tls://{cluster.client}", db_kwargs=trust) as connection, connection.cursor() as cursor:
        # A load that has not ended: it waits for its COMMIT.
        cursor.execute("COPY INTO orders FROM @files FORCE = TRUE")
        cluster.wait_for("stevedore_load_progress_ratio == 1")
        for target in targets:
            legend = set(re.findall(r"{{(\w+)}}", target["legendFormat"]))
            assert all(legend <= labels.keys() for labels in cluster.wait_for(target["expr"])), target
        # A rollback would abort the job, which raises an alert.
        connection.commit()
    for phase in ("listing", "reading", "decoding", "writing", "committing"):
        cluster.wait_for(f'stevedore_load_phase_seconds_sum{{phase="{phase}"}} > 0')

    # A quiet alert gives nothing, and so does one with a misspelt label. With `bool` only the second gives nothing.
    for query in ALERTS.values():
        for condition in conditions_of(query.removeprefix("absent")):
            cluster.wait_for(re.sub(r" (==|<|>) ", r" \1 bool ", condition))
    assert {name for name, query in ALERTS.items() if cluster.series(query)} <= ALERTS_OF_THE_MACHINE

    # A gauge that is set only once disappears after 15 samples.
    cluster.wait_for("count_over_time(stevedore_last_backup_timestamp_seconds[5m]) > 20")

    cluster.kill("coordinator")
    cluster.wait_for(ALERTS["StevedoreAway"])
    cluster.wait_for(ALERTS["StevedoreWorkerWithoutCoordinator"])


def test_alerts_fire_for_the_cluster_in_trouble_only() -> None:
    promtool = os.environ.get("STEVEDORE_PROMTOOL", "promtool")
    assert shutil.which(promtool), "install promtool, or set STEVEDORE_PROMTOOL"
    command = [promtool, "test", "rules", "alerts_test.yaml"]
    result = subprocess.run(command, cwd=DASHBOARDS, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
