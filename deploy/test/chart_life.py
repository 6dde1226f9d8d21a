"""The life of a cluster that the Helm chart installs: after each step every file is loaded, and once only.

A client writes all the time. The table that is printed says how long it had to wait at most, and its errors.
"""

import base64
import json
import logging
import os
import secrets
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import boto3
from moto.server import ThreadedMotoServer

CHART = Path(__file__).resolve().parents[1] / "helm/stevedore"
# Of the node.
ADDRESS = "10.250.0.1"
STORE = f"http://{ADDRESS}:5000"
STORE_KEYS = {"AWS_ACCESS_KEY_ID": "loader", "AWS_SECRET_ACCESS_KEY": secrets.token_hex(16)}
ADMINISTRATOR = {"STEVEDORE_USER": "admin", "STEVEDORE_PASSWORD": secrets.token_hex(16)}
SEALING_KEY = base64.b64encode(secrets.token_bytes(32)).decode()
ROWS_OF_A_FILE = 1000
PATIENCE_SECONDS = 300

BOOTSTRAP = f"""
CREATE DATABASE IF NOT EXISTS shop;
CREATE TABLE IF NOT EXISTS shop.orders (id BIGINT, amount DOUBLE);
CREATE TABLE IF NOT EXISTS shop.ticks (number BIGINT);
CREATE STAGE IF NOT EXISTS incoming URL = 's3://files/' CONNECTION = (ENDPOINT_URL = '{STORE}'
  ACCESS_KEY_ID = '{STORE_KEYS["AWS_ACCESS_KEY_ID"]}' SECRET_ACCESS_KEY = '{STORE_KEYS["AWS_SECRET_ACCESS_KEY"]}')
  FILE_FORMAT = (TYPE = CSV);
"""
# What their claims have in common, as docs/operator/kubernetes.md says it.
COORDINATORS = "app.kubernetes.io/instance=stevedore,app.kubernetes.io/component=coordinator"
# The node reports no ephemeral storage.
SMALL = {"requests": {"cpu": "50m", "memory": "64Mi", "ephemeral-storage": "0"}, "limits": {"memory": "768Mi"}}
VALUES = {
    "image": {"repository": "localhost/stevedore", "tag": "0"},
    "warehouse": {"url": "s3://tables/stevedore/", "secret": "store", "options": {"endpoint_url": STORE}},
    "sealingKey": {"secret": "stevedore"},
    "admin": {"secret": "admin"},
    # Until the cluster has changed to TLS.
    "insecure": True,
    "coordinators": {"resources": SMALL, "config": {"allow_private_network": True}},
    "workerDefaults": {"resources": SMALL, "stopSeconds": 20},
    "bootstrap": {"sql": BOOTSTRAP},
}


def run(*command: str, text: str | None = None) -> str:
    environment = os.environ | ADMINISTRATOR
    answer = subprocess.run(
        command, input=text, capture_output=True, text=True, timeout=600, check=False, env=environment
    )
    if answer.returncode != 0:
        raise RuntimeError(f"{' '.join(command)}\n{answer.stdout}{answer.stderr}")
    return answer.stdout.strip()


def kubectl(*arguments: str) -> str:
    return run("kubectl", *arguments)


def create_secret(name: str, values: dict[str, str]) -> None:
    kubectl("create", "secret", "generic", name, *(f"--from-literal={key}={value}" for key, value in values.items()))


def upgrade(*settings: str, hooks: bool = True) -> None:
    """Installs the chart, or changes what is installed, and waits until all pods are as they should be."""
    command = ["helm", "upgrade", "--install", "stevedore", str(CHART), "--values", "-", "--wait", "--timeout", "9m"]
    command += [] if hooks else ["--no-hooks"]
    run(*command, *(f"--set={setting}" for setting in settings), text=json.dumps(VALUES))


def stevedore_in(pod: str, *arguments: str) -> str:
    """Runs a command in a coordinator's pod, as docs/operator/kubernetes.md does."""
    return kubectl("exec", pod, "--", "stevedore", *arguments)


def leader_known_to(pod: str) -> str:
    """Waits until a coordinator knows a leader that answers, and returns the leader's pod."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            told = stevedore_in(pod, "member", "list")
        except RuntimeError as error:
            told = str(error)
        for words in map(str.split, told.splitlines()):
            if words[2:4] == ["leader", "yes"]:
                return words[1]
        assert time.monotonic() < deadline, f"{pod} knows no leader:\n{told}"
        time.sleep(0.5)


def process_of(pod: str) -> int:
    """The id of a coordinator's process. In the namespace that `run` makes, /proc shows only this test's processes."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(FileNotFoundError, ProcessLookupError):
            if not (process / "cmdline").read_bytes().startswith(b"/usr/bin/stevedore\0coordinator\0"):
                continue
            if f"STEVEDORE_NAME={pod}".encode() in (process / "environ").read_bytes().split(b"\0"):
                return int(process.name)
    raise RuntimeError(f"{pod} has no process")


def images_of_pods() -> set[str]:
    pods = json.loads(kubectl("get", "pods", "--output=json"))["items"]
    return {pod["spec"]["containers"][0]["image"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}


def service() -> str:
    return kubectl("get", "service", "stevedore", "--output=jsonpath={.spec.clusterIP}")


# Once the cluster has TLS: the scheme of its address, and the CA.
secured: list[str] = []


def sql(statements: str) -> str:
    """Runs statements as a client of the service."""
    scheme, *ca = secured or ["grpc"]
    server = ["--addr", f"{scheme}://{service()}:8900", *(f"--tls-ca={path}" for path in ca)]
    return run(os.environ["STEVEDORE_BIN"], "sql", *server, "--format", "csv", "--execute", statements)


def create_certificate(folder: Path) -> None:
    """One for coordinators and one for workers, as Secrets."""
    names = ["--cluster-id=stevedore", f"--coordinator=tls=stevedore,{service()}", "--worker=tls-workers"]
    run(os.environ["STEVEDORE_BIN"], "certs", f"--out={folder}", *names)
    for name in ("tls", "tls-workers"):
        kubectl("create", "secret", "generic", name, f"--from-file={folder}/{name}")


def run_hook_before_installation() -> None:
    """Argo CD runs Helm's pre-upgrade hooks on its first sync too, before the chart's objects exist."""
    values = json.dumps(VALUES | {"tls": {"secret": "not-issued-yet"}, "bootstrap": {}})
    job = run("helm", "template", "stevedore", str(CHART), "--values=-", "--show-only=templates/jobs.yaml", text=values)
    run("kubectl", "create", "--filename=-", text=job)
    kubectl("wait", "job/stevedore-members", "--for=condition=Complete", "--timeout=3m")
    kubectl("delete", "job/stevedore-members")


class Files:
    """The files of a stage, and what must be in the table once they are loaded."""

    def __init__(self) -> None:
        keys = {name.lower(): value for name, value in STORE_KEYS.items()}
        self.store = boto3.client("s3", endpoint_url=STORE, region_name="us-east-1", **keys)
        self.count = 0
        for bucket in ("tables", "files"):
            self.store.create_bucket(Bucket=bucket)

    def add(self) -> None:
        first = self.count * ROWS_OF_A_FILE
        text = "".join(f"{number},{number}.5\n" for number in range(first, first + ROWS_OF_A_FILE))
        self.store.put_object(Bucket="files", Key=f"{self.count}.csv", Body=text.encode())
        self.count += 1

    def load(self) -> None:
        """Loads one more file. The others are there still, and load no second time."""
        self.add()
        sql("COPY INTO shop.orders FROM @incoming")
        self.check()

    def check(self) -> None:
        expected = self.count * ROWS_OF_A_FILE
        found = sql("SELECT count(*), count(DISTINCT id) FROM shop.orders").split()[-1]
        assert found == f"{expected},{expected}", f"{found} rows and ids, not {expected}"


class Client(threading.Thread):
    """Writes a row after the other."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.is_over = threading.Event()
        self.has_answer = threading.Event()
        self.written: set[int] = set()
        self.errors: list[str] = []
        self.slowest = 0.0

    def run(self) -> None:
        number = 0
        while not self.is_over.wait(0.5):
            number += 1
            begun = time.monotonic()
            try:
                sql(f"INSERT INTO shop.ticks VALUES ({number})")
                self.written.add(number)
            except (RuntimeError, subprocess.TimeoutExpired) as error:
                self.errors.append(str(error))
            self.slowest = max(self.slowest, time.monotonic() - begun)
            self.has_answer.set()

    def wait_for_answer(self) -> None:
        """Lets the call that is under way end, so that it counts for the step in which it began."""
        self.has_answer.clear()
        while self.is_alive() and not self.has_answer.wait(1):
            pass

    def stop(self) -> None:
        self.is_over.set()
        self.join()

    def check(self) -> None:
        """What was answered is there, once."""
        found = [int(line) for line in sql("SELECT number FROM shop.ticks").split()[1:]]
        assert len(found) == len(set(found)), "a row was written twice"
        assert self.written <= set(found), f"lost: {self.written - set(found)}"


class Life:
    def __init__(self, certificates: Path) -> None:
        self.files, self.client, self.certificates = Files(), Client(), certificates
        self.table = ["| what happened | seconds | longest wait of a client, s | its errors |", "|---|---|---|---|"]

    @contextmanager
    def step(self, name: str, *, is_rolling_restart: bool = False) -> Iterator[None]:
        print(f"{name} …", flush=True)
        self.client.slowest, self.client.errors = 0.0, []
        begun = time.monotonic()
        yield
        took = time.monotonic() - begun
        self.files.load()
        self.client.wait_for_answer()
        noticed = f"{self.client.slowest:.1f} | {len(self.client.errors)}" if self.client.is_alive() else "|"
        self.table.append(f"| {name} | {took:.0f} | {noticed} |")
        for error in self.client.errors:
            print(f"  the client: {error}")
        if is_rolling_restart:
            assert self.client.is_alive(), "the client has ended"
            assert not self.client.errors, f"a rolling restart cost the client {len(self.client.errors)} errors"

    def live(self) -> None:
        with self.step("install"):
            run_hook_before_installation()
            upgrade()
        self.client.start()
        with self.step("from no TLS to TLS for who wants it", is_rolling_restart=True):
            create_certificate(self.certificates)
            VALUES["tls"] = {"secret": "tls", "workerSecret": "tls-workers", "optional": True}
            upgrade()
        with self.step("to TLS for all", is_rolling_restart=True):
            secured[:] = ["grpc+tls", str(self.certificates / "ca.crt")]
            VALUES["tls"] = {"secret": "tls", "workerSecret": "tls-workers"}
            del VALUES["insecure"]
            upgrade()
            print(stevedore_in("stevedore-0", "doctor", "--config=/etc/stevedore/coordinator.toml"))
        # The same program under another tag: version 0.1.0 cannot join a cluster, so the chart cannot run it.
        with self.step("helm upgrade to another image tag", is_rolling_restart=True):
            VALUES["image"]["tag"] = "1"
            upgrade()
            for workload in ("statefulset/stevedore", "deployment/stevedore-workers-default"):
                kubectl("rollout", "status", workload, "--timeout=5m")
            images = images_of_pods()
            assert images == {"localhost/stevedore:1"}, images
        self.lose_the_leaders_node()
        with self.step("a coordinator is lost with its volume"):
            kubectl("delete", "persistentvolumeclaim", "data-stevedore-1", "--wait=false")
            kubectl("delete", "pod", "stevedore-1", "--grace-period=0", "--force")
            kubectl("rollout", "status", "statefulset/stevedore", "--timeout=5m")
        with self.step("3 → 5 coordinators"):
            upgrade("coordinators.replicas=5")
        with self.step("5 → 3 coordinators"):
            upgrade()
        self.restore()

        upgrade("workerDefaults.replicas=0")
        self.files.add()
        load = threading.Thread(target=sql, args=["COPY INTO shop.orders FROM @incoming"])
        load.start()
        time.sleep(3)
        assert load.is_alive(), "a load ended without workers"
        with self.step("0 → 2 workers by helm rollback, and a load that waits for them"):
            run("helm", "rollback", "stevedore", "--wait", "--timeout=9m")
            load.join()
            self.files.check()

    def lose_the_leaders_node(self) -> None:
        """The leader falls silent: it closes no connection and hands nothing over. Its volume survives."""
        leader = leader_known_to("stevedore-0")
        other = "stevedore-1" if leader == "stevedore-0" else "stevedore-0"
        process = process_of(leader)
        with self.step("a node goes away with the leader"):
            os.kill(process, signal.SIGSTOP)
            kubectl("wait", f"pod/{leader}", "--for=condition=Ready=false", "--timeout=5m")
            # The others and the workers go on before anybody tells them that it is gone.
            assert leader_known_to(other) != leader
            self.files.add()
            stevedore_in(other, "sql", "--execute", "COPY INTO shop.orders FROM @incoming")
            kubectl("delete", "pod", leader, "--grace-period=0", "--force")
            # Unlike a lost node, the frozen process would keep its volume locked against the next pod.
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
            kubectl("rollout", "status", "statefulset/stevedore", "--timeout=5m")
            self.files.check()

    def restore(self) -> None:
        """The cluster is lost, and has loaded a file after its last backup."""
        print(stevedore_in("stevedore-0", "backup"))
        print(stevedore_in("stevedore-0", "backup", "list"))
        self.files.load()
        self.client.stop()
        with self.step("all coordinators are lost with their volumes, and a backup is restored"):
            kubectl("scale", "statefulset/stevedore", "--replicas=0")
            kubectl("delete", "persistentvolumeclaims", f"--selector={COORDINATORS}")
            restored = ["coordinators.replicas=1", "coordinators.restore=newest"]
            upgrade(*restored, hooks=False)
            told = kubectl("logs", "stevedore-0", "--container=restore")
            assert "shop.orders: changed after the backup" in told, told
            assert "1 file was loaded after the backup" in told, told
            self.files.check()
            upgrade()
        self.client.check()


def main() -> None:
    logging.getLogger("werkzeug").setLevel(logging.WARNING)
    ThreadedMotoServer(ip_address=ADDRESS, port=5000, verbose=False).start()
    create_secret("store", STORE_KEYS)
    create_secret("stevedore", {"sealing-key": SEALING_KEY})
    create_secret("admin", {"password": ADMINISTRATOR["STEVEDORE_PASSWORD"]})
    with tempfile.TemporaryDirectory() as certificates:
        life = Life(Path(certificates))
        try:
            life.live()
        except Exception:
            print(kubectl("get", "pods", "--output=wide"))
            print(kubectl("logs", "--selector=app.kubernetes.io/name=stevedore", "--prefix", "--tail=20"))
            raise
        finally:
            print("\n" + "\n".join(life.table))


if __name__ == "__main__":
    main()
