"""The warehouse requests of a busy pipe, and a restore from the little that its commits write."""

import functools
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from stevedore_server import Server, binary, run
from support.coordinator_cluster import wait_for
from support.mocks.slow_s3 import BUCKET
from support.pipe_fixture import LocalPipe
from support.recorded_warehouse import WAREHOUSE, RecordedWarehouse, recorded_warehouse

# The first commits of a pipe each get a checkpoint.
WARM_UP = 12
COMMITS = 8


@pytest.fixture
def warehouse() -> Iterator[RecordedWarehouse]:
    with recorded_warehouse() as warehouse:
        yield warehouse


def commit_each(pipe: LocalPipe, ids: range) -> None:
    for id in ids:
        pipe.write(f"{id}.csv", id)
        pipe.alter("REFRESH")
        pipe.wait_for_status(loaded_files=id + 1)


def take_counts(warehouse: RecordedWarehouse) -> Counter[str]:
    """Omits the requests that depend on time instead of commits."""
    requests = [request for request in warehouse.take_requests() if request.method not in ("LIST", "DELETE")]
    return Counter(f"{method} {kind}" for method, kind, _ in requests if kind not in ("other", "version hint"))


def wait_for_hint(warehouse: RecordedWarehouse, pipe: LocalPipe) -> None:
    [table] = pipe.sql(f"SELECT metadata_location FROM system.tables WHERE name = '{pipe.table}'")
    directory, _, name = table["metadata_location"].removeprefix(f"s3://{BUCKET}/").rpartition("/")
    hint = name.removesuffix(".metadata.json").encode()
    wait_for(lambda: warehouse.store.objects.get(f"{directory}/version-hint.text") == hint)


def restore(lost: Server, data_dir: Path) -> None:
    key = {"STEVEDORE_SEALING_KEY": (lost.data_dir / "sealing.key").read_text()}
    command = [binary(), "restore", "--cluster-id=local", f"--data-dir={data_dir}", f"--warehouse={WAREHOUSE}"]
    subprocess.run(command, check=True, env=lost.environment | key)


def test_a_busy_pipe_needs_few_requests_and_survives_a_restore(warehouse: RecordedWarehouse, tmp_path: Path) -> None:
    (files := tmp_path / "files").mkdir()
    total = WARM_UP + COMMITS
    with warehouse.server(tmp_path / "lost", files) as lost, lost.connect() as connection:
        pipe = LocalPipe(functools.partial(run, connection), files)
        pipe.sql(f"ALTER TABLE {pipe.table} SET OPTIONS (AUTO_OPTIMIZE = FALSE, COMPRESS_METADATA = TRUE)")
        pipe.sql(f"CREATE STREAM unread ON TABLE {pipe.table}")
        pipe.create("MAX_DELAY = 0")
        wait_for(lambda: take_counts(warehouse)["PUT checkpoint"])
        subprocess.run([binary(), "backup", "--addr", lost.address], check=True)
        commit_each(pipe, range(WARM_UP))
        warehouse.take_requests()

        commit_each(pipe, range(WARM_UP, total))
        counts = take_counts(warehouse)
        assert counts.pop("PUT checkpoint", 0) <= 2 and counts.pop("PUT load record", 0) <= 2
        assert counts == {f"PUT {kind}": COMMITS for kind in ("data", "manifest", "manifest list", "metadata")}

        pipe.sql(f"OPTIMIZE TABLE {pipe.table} COMPACT")
        reads = {request: count for request, count in take_counts(warehouse).items() if "PUT" not in request}
        assert reads == {"GET metadata": 1, "GET manifest list": 1, "GET manifest": total, "GET data": total}

        commit_each(pipe, range(total, total + 1))
        wait_for_hint(warehouse, pipe)
        connection.close()
        lost.process.kill()

    restore(lost, tmp_path / "new")
    with warehouse.server(tmp_path / "new", files) as server, server.connect() as connection:
        pipe.sql = functools.partial(run, connection)
        assert pipe.sql(pipe.copy_statement()) == []
        assert pipe.ids() == sorted(row["id"] for row in pipe.sql("SELECT id FROM unread")) == list(range(total + 1))
        [last] = pipe.sql(f"SELECT source$job AS job FROM {pipe.table} WHERE id = {total}")
        pipe.sql(f"REVERT JOB '{last['job']}' IN {pipe.table}")
        assert pipe.ids() == list(range(total))
