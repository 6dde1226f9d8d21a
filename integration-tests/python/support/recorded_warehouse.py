"""A warehouse in an S3 mock that records each request with the kind of its file."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote

from stevedore_server import Server
from support.coordinator_cluster import Cluster
from support.mocks.slow_s3 import BUCKET, Handler, SlowS3, slow_s3

WAREHOUSE = f"s3://{BUCKET}/warehouse"
# The first match in a request's URL applies.
KINDS = {
    "/checkpoints/": "checkpoint",
    "version-hint": "version hint",
    ".metadata.json": "metadata",
    "/snap-": "manifest list",
    ".avro": "manifest",
    ".parquet": "data",
    "/loads/": "load record",
    "": "other",
}


class Request(NamedTuple):
    method: str
    kind: str
    size: int


def classify(method: str, url: str, size: int) -> Request:
    kind = next(kind for part, kind in KINDS.items() if part in unquote(url))
    if "?delete" in url:
        return Request("DELETE", kind, 0)
    return Request("LIST" if "list-type" in url else method.replace("POST", "PUT"), kind, size)


def store_environment(store: SlowS3) -> dict[str, str]:
    environment = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "us-east-1"}
    return environment | dict.fromkeys(["AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"], store.endpoint)


class RecordedWarehouse:
    def __init__(self, store: SlowS3) -> None:
        self.store = store
        self.requests: list[Request] = []
        record = self.requests.append

        class RecordingHandler(Handler):
            def respond(self, status: int, body: str | memoryview = "", headers: dict[str, str] | None = None) -> None:
                record(classify(self.command, self.path, int(self.headers.get("content-length", 0))))
                super().respond(status, body, headers)

        store.RequestHandlerClass = RecordingHandler

    def take_requests(self) -> list[Request]:
        """The requests since the last call."""
        requests = self.requests.copy()
        del self.requests[: len(requests)]
        return requests

    def environment(self) -> dict[str, str]:
        return store_environment(self.store)

    def cluster(self, folder: Path, size: int, **environment: str) -> Cluster:
        cluster = Cluster(folder, size, folder, config="", warehouse_url=WAREHOUSE)
        for process in [*cluster.coordinators, cluster.worker]:
            process.environment |= self.environment() | environment
        return cluster

    def server(self, data_dir: Path, *allow_fs: Path) -> Server:
        environment = self.environment()
        arguments = [f"--warehouse={WAREHOUSE}"]
        return Server(data_dir, allow_fs, allow_private_network=True, arguments=arguments, environment=environment)


@contextlib.contextmanager
def recorded_warehouse() -> Iterator[RecordedWarehouse]:
    with slow_s3(0, float("inf")) as store:
        yield RecordedWarehouse(store)
