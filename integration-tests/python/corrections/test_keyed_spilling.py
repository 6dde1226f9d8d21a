"""Builds and verifications of keyed tables whose random keys exceed the worker's memory."""

import os
import random
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from support.coordinator_cluster import Cluster, fails

SEED = os.environ.get("STEVEDORE_MODEL_SEED", "0")
COLUMNS = "id VARCHAR NOT NULL, seq BIGINT NOT NULL, value BIGINT"
Change = tuple[str, int, int]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, folder: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("spilling"), 1, folder, "")
    # The records of 10,000 changes fit in memory.
    cluster.worker.arguments += ["--memory-budget=4MiB", "--cores=2", "--slots=1"]
    with cluster:
        yield cluster


def query(cluster: Cluster, statement: str) -> list[tuple[object, ...]]:
    return [tuple(row.values()) for row in cluster.coordinators[0].sql(statement)]


def random_changes(rows: int) -> list[Change]:
    rng = random.Random(SEED)
    keys = [rng.randbytes(18).hex() for _ in range(rows)]
    return [(rng.choice(keys), rng.randrange(2), rng.randrange(5)) for _ in range(rows)]


def load(cluster: Cluster, folder: Path, table: str, changes: list[Change]) -> None:
    path = folder / f"spilling_{table}.parquet"
    columns = list(map(list, zip(*changes, strict=True)))
    pq.write_table(pa.table(columns, names=["id", "seq", "value"]), path, row_group_size=10_000)
    query(cluster, f"CREATE TABLE {table} ({COLUMNS}) AUTO_OPTIMIZE = FALSE")
    query(cluster, f"COPY INTO {table} FROM 'fs://{folder}/' FILES = ('{path.name}') FILE_FORMAT = (TYPE = PARQUET)")


def bytes_read_by(cluster: Cluster, statement: str) -> int:
    """Includes the worker's spill files."""

    def total() -> int:
        lines = Path(f"/proc/{cluster.worker.process.pid}/io").read_text().splitlines()
        return int(dict(line.split(": ") for line in lines)["rchar"])

    before = total()
    query(cluster, statement)
    return total() - before


def test_ten_times_the_rows_read_about_ten_times_the_bytes(cluster: Cluster, folder: Path) -> None:
    def measure(rows: int) -> list[int]:
        load(cluster, folder, f"c{rows}", random_changes(rows))
        build = f"CREATE TABLE k{rows} FROM CHANGES c{rows} ON (id) SEQUENCE BY (seq) MAX_DELAY = 1 HOUR"
        return [bytes_read_by(cluster, statement) for statement in (build, f"VERIFY k{rows}")]

    ratios = [large / small for small, large in zip(measure(25_000), measure(250_000), strict=True)]
    # A larger part of the small table's records stays in memory.
    assert all(8 < ratio < 14 for ratio in ratios), ratios


@pytest.mark.parametrize("with_ties", [False, True])
def test_spilled_changes_have_the_same_winners_as_a_model(cluster: Cluster, folder: Path, with_ties: bool) -> None:
    name = "joint" if with_ties else "sole"
    changes = random_changes(30_000) + [("frequent", 1, number % 4 + 1) for number in range(9_000)]
    load(cluster, folder, f"{name}_loaded", changes)
    # Inserted rows have no source, so equal sequences are ties.
    query(cluster, f"CREATE TABLE {name}_changes ({COLUMNS})")
    query(cluster, f"INSERT INTO {name}_changes SELECT id, seq, value + 0 FROM {name}_loaded")
    rules = f"ON (id) SEQUENCE BY (seq) {'WITH TIES' * with_ties} DELETE WHEN value = 0"
    query(cluster, f"CREATE TABLE {name} FROM CHANGES {name}_changes {rules}")
    greatest = {row[0]: row for row in sorted(changes, key=lambda row: (row[1], row[2] == 0, row[2]))}
    winners = [row for row in changes if row[1] == greatest[row[0]][1]] if with_ties else greatest.values()
    expected = sorted(row for row in winners if row[2] != 0)
    assert sorted(query(cluster, f"SELECT * FROM {name}")) == expected
    assert query(cluster, f"VERIFY {name}") == [(len(expected), 0, 0, 0)]


def test_a_spilled_rebuild_keeps_the_lineage_of_rows(cluster: Cluster, folder: Path) -> None:
    changes = random_changes(30_000)
    load(cluster, folder, "c", changes)
    rules = "ON (id) SEQUENCE BY (seq) DELETE WHEN value < 0 MAX_DELAY = 1 HOUR"
    query(cluster, f"CREATE TABLE k FROM CHANGES c {rules}")
    query(cluster, "CREATE STREAM s ON TABLE k APPEND_ONLY = FALSE")
    updated, deleted = sorted({row[0] for row in changes})[:2]
    query(cluster, f"INSERT INTO c VALUES ('{updated}', 2, 1), ('{deleted}', 2, -1), ('new', 0, 1)")
    query(cluster, "ALTER TABLE k REFRESH FULL")
    assert sorted(query(cluster, "SELECT id, change$action, change$is_update FROM s")) == [
        (updated, "DELETE", True),
        (updated, "INSERT", True),
        (deleted, "DELETE", False),
        ("new", "INSERT", False),
    ]


def test_an_unusable_spill_directory_is_named(cluster: Cluster, folder: Path) -> None:
    load(cluster, folder, "blocked_changes", random_changes(15_000))
    query(cluster, "CREATE TABLE blocked FROM CHANGES blocked_changes ON (id)")
    spill = cluster.worker.folder / "data" / "spill"
    moved = spill.rename(spill.with_name("moved"))
    spill.touch()
    try:
        with fails("spill directory"):
            query(cluster, "VERIFY blocked")
    finally:
        spill.unlink()
        moved.rename(spill)
