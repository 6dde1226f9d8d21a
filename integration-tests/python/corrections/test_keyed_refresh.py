"""Refreshes of keyed tables against a model, with tiny slices and memory for few keys at a time."""

import os
import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from stevedore_server import run
from support.coordinator_cluster import Cluster
from support.load_fixture import Loads

SEED = os.environ.get("STEVEDORE_MODEL_SEED", "0")
Sql = Callable[[str], list[tuple[Any, ...]]]


class Change(NamedTuple):
    id: int
    region: str
    seq: int
    op: str
    value: int
    file: str = ""
    record: int = 0


class Definition(NamedTuple):
    sql: str
    key: Callable[[Change], object]
    rank: Callable[[Change], tuple[Any, ...]]

    def winners(self, changes: list[Change]) -> list[Change]:
        greatest = {self.key(change): self.rank(change) for change in sorted(changes, key=self.rank)}
        rows = [change for change in changes if self.rank(change) == greatest[self.key(change)] and change.op != "D"]
        return sorted(rows if "WITH TIES" in self.sql else set(rows))


def by_source(change: Change) -> tuple[Any, ...]:
    return change.file, change.record, change.op == "D", change


DEFINITIONS = {
    "sequence": Definition(
        "ON (id) SEQUENCE BY (seq) {} DEFER_REWRITES = TRUE", lambda c: c.id, lambda c: (c.seq, *by_source(c))
    ),
    "names": Definition("ON (region, id) {} PARTITION BY (seq) WRITE_MODE = COPY_ON_WRITE", lambda c: c[:2], by_source),
    "partitions": Definition("ON (region) SEQUENCE BY (seq) WITH TIES {}", lambda c: c.region, lambda c: (c.seq,)),
    "snapshots": Definition("SEQUENCE BY (seq, region) WITH TIES {}", lambda _: 0, lambda c: (c.seq, c.region)),
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, folder: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("keyed"), 1, folder, "slice_bytes = 3000\n")
    cluster.worker.arguments += ["--memory-budget=12MiB", "--cores=2", "--slots=1"]
    with cluster:
        yield cluster


@pytest.fixture
def sql(cluster: Cluster, tmp_path: Path) -> Iterator[Sql]:
    with cluster.coordinators[0].connect() as connection:
        run(connection, f"CREATE DATABASE {tmp_path.name}")
        run(connection, f"USE {tmp_path.name}")
        yield lambda statement: [tuple(row.values()) for row in run(connection, statement)]


@pytest.mark.parametrize("name", DEFINITIONS)
def test_the_table_depends_only_on_the_loaded_rows(sql: Sql, folder: Path, name: str) -> None:
    rng, definition, directory = random.Random(f"{SEED} {name}"), DEFINITIONS[name], folder / f"keyed_{name}"
    directory.mkdir()
    sql("CREATE TABLE c (id INT NOT NULL, region VARCHAR NOT NULL, seq INT NOT NULL, op VARCHAR, value INT)")
    sql("CREATE TABLE k FROM CHANGES c " + definition.sql.format("DELETE WHEN op = 'D'") + " MAX_DELAY = 1 HOUR")
    changes: list[Change] = []
    unused, loaded = rng.sample([f"{number}.csv" for number in range(9)], 9), []

    def random_rows() -> list[Change]:
        low = rng.randrange(4)
        return [
            Change(
                low + rng.randrange(6),
                "x" * rng.choice([1, 2, 40]),
                low + rng.randrange(2),
                rng.choice("UUID"),
                rng.randrange(3),
            )
            for _ in range(rng.randint(4, 16))
        ]

    def load(file: str) -> None:
        rows = random_rows()
        (directory / file).write_text("".join(",".join(map(str, row[:5])) + "\n" for row in rows))
        options = "FILE_FORMAT = (TYPE = CSV) FORCE = TRUE ON_CHANGE = APPEND"
        sql(f"COPY INTO c FROM 'fs://{directory}/' FILES = ('{file}') {options}")
        changes.extend(row._replace(file=file, record=record) for record, row in enumerate(rows, 1))

    count = 0
    steps = ["load", "insert", "force", "revert", "delete", "compact"]
    batched = rng.sample(steps[1:], 3)
    for step in ["load", "load", *rng.sample(steps, len(steps)), "full"]:
        if step in ("load", "compact"):
            loaded.append(unused.pop())
            load(loaded[-1])
        if step == "compact":
            sql("OPTIMIZE TABLE c COMPACT")
        elif step == "force" and name != "names":
            load(rng.choice(loaded))
        elif step == "insert":
            changes += (rows := random_rows())
            sql("INSERT INTO c VALUES " + ", ".join(str(row[:5]) for row in rows))
        elif step == "revert":
            file = loaded.pop(rng.randrange(len(loaded)))
            sql(f"REVERT FILE '{file}' IN c")
            changes = [change for change in changes if change.file != file]
        elif step == "delete":
            sql("DELETE FROM c WHERE value = 2")
            changes = [change for change in changes if change.value != 2]
        if step in batched:
            continue
        [(inserted, _, deleted)] = sql("ALTER TABLE k REFRESH" + " FULL" * (step == "full"))
        count += inserted - deleted
        found = sorted(sql("SELECT *, coalesce(source$file, '') AS f, coalesce(source$row, 0) AS r FROM k"))
        assert (found, count) == (definition.winners(changes), len(found)), step
    assert sql("VERIFY k") == [(count, 0, 0, 0)]


def test_keys_and_ties_that_exceed_the_memory_are_built_and_refreshed(sql: Sql) -> None:
    def insert(rows: int, keys: int, seq: int) -> None:
        sql(f"INSERT INTO c SELECT number * 7919 % {keys}, {seq}, number FROM numbers({rows})")

    sql("CREATE TABLE c (id BIGINT NOT NULL, seq INT NOT NULL, value BIGINT)")
    insert(45_000, 30_000, 1)
    sql("CREATE TABLE k FROM CHANGES c ON (id) SEQUENCE BY (seq) MAX_DELAY = 1 HOUR")
    summary = "SELECT count(*), count(DISTINCT id), min(value), min(seq) FROM k"
    assert sql(summary) == [(30_000, 30_000, 15_000, 1)]
    insert(33_000, 31_000, 2)
    assert sql("ALTER TABLE k REFRESH") == [(1_000, 30_000, 0)]
    assert sql(summary) == [(31_000, 31_000, 2_000, 2)]


def test_a_rebuild_from_ascending_keys_finds_a_repeated_key_anywhere(sql: Sql) -> None:
    keys = sorted(random.Random(SEED).sample(range(-(10**9), 10**9), 900))
    sql("CREATE TABLE c (id INT NOT NULL, seq INT NOT NULL) AUTO_OPTIMIZE = FALSE")
    sql("CREATE TABLE k FROM CHANGES c ON (id) SEQUENCE BY (seq) DELETE WHEN id % 7 = 0 MAX_DELAY = 1 HOUR")
    for part in (keys[600:], keys[:300], keys[300:600]):
        sql(f"INSERT INTO c SELECT unnest({part}), 1")
    # No repetition; one at each end and in the middle of another file; one within a file.
    for newer in ([], [keys[299]], [keys[300]], [keys[700]], [10**9] * 2):
        if newer:
            sql("DELETE FROM c WHERE seq = 2")
            sql(f"INSERT INTO c SELECT unnest({newer}), 2")
        sql("ALTER TABLE k REFRESH FULL")
        expected = dict.fromkeys(keys, 1) | dict.fromkeys(newer, 2)
        assert sql("SELECT * FROM k ORDER BY id") == [row for row in expected.items() if row[0] % 7], newer
        assert sql("VERIFY k")[0][1:] == (0, 0, 0)


def test_streams_see_only_the_keys_whose_winner_changes(sql: Sql) -> None:
    sql('CREATE TABLE c ("Id" INT NOT NULL, seq INT NOT NULL, tags ARRAY(MAP(VARCHAR, INT)))')
    sql("INSERT INTO c VALUES (1, 5, []), (2, 5, []), (3, 5, [])")
    sql("CREATE TABLE k FROM CHANGES c ON (id) SEQUENCE BY (seq) DELETE WHEN tags IS NULL MAX_DELAY = 1 HOUR")
    sql("CREATE STREAM s ON TABLE k APPEND_ONLY = FALSE")
    sql("INSERT INTO c VALUES (1, 4, []), (3, 6, NULL), (4, 1, [])")
    sql("INSERT INTO c VALUES (2, 6, [{'a': 2}]), (2, 6, [{'a': 1}])")
    assert sql("ALTER TABLE k REFRESH") == [(1, 1, 1)]
    assert sql("SELECT id, change$action, change$is_update, tags FROM s ORDER BY 1, 2") == [
        (2, "DELETE", True, []),
        (2, "INSERT", True, [[("a", 2)]]),
        (3, "DELETE", False, []),
        (4, "INSERT", False, []),
    ]
    sql("DELETE FROM c WHERE seq = 4")
    assert sql("ALTER TABLE k REFRESH") == [(0, 0, 0)]


def test_verify_counts_damage_and_a_rebuild_repairs_it(sql: Sql, cluster: Cluster) -> None:
    sql("CREATE TABLE c (id INT NOT NULL, value INT)")
    sql("INSERT INTO c VALUES (1, 1), (2, 2), (3, 3), (4, 4)")
    sql("CREATE TABLE damaged FROM CHANGES c ON (id) MAX_DELAY = 1 HOUR")
    sql("INSERT INTO c VALUES (5, 5)")
    assert sql("VERIFY damaged") == [(4, 0, 0, 0)]
    [path] = cluster.warehouse.glob("*/damaged-*/data/**/*.parquet")
    size, schema = path.stat().st_size, pq.read_schema(path).remove_metadata()
    pq.write_table(pa.table([[1, 1, 2, 9], [1, 1, 0, 9]], schema), path, store_schema=False, write_statistics=False)
    # The manifest records the size, so pad the file before its footer.
    content = path.read_bytes()
    footer = len(content) - 8 - int.from_bytes(content[-8:-4], "little")
    path.write_bytes(content[:footer] + bytes(size - len(content)) + content[footer:])
    assert sql("VERIFY damaged") == [(4, 2, 2, 1)]
    sql("ALTER TABLE damaged REFRESH FULL")
    assert sql("VERIFY damaged") == [(5, 0, 0, 0)]


def test_copied_row_groups_have_the_same_rows_and_sources_as_decoded_ones(loads: Loads) -> None:
    rng, group = random.Random(SEED), 1 << 16
    ids = list(range(2 * group))
    beaten = rng.randrange(group - 1)
    ids[beaten] += 1
    values = [rng.choice([None, 1, 2]) for _ in ids]
    pq.write_table(pa.table({"id": ids, "value": values}), loads.folder / "a.parquet", row_group_size=group)
    loads.create("id BIGINT NOT NULL, value BIGINT")
    loads.sql(loads.copy("FILE_FORMAT = (TYPE = PARQUET)"))
    loads.sql("CREATE TABLE k FROM CHANGES t ON (id)")
    expected = [(key, values[row], row + 1) for row, key in enumerate(ids) if row != beaten]
    # The second group is copied, and so precedes the decoded rest of the first.
    found = loads.sql("SELECT *, source$row FROM k WHERE source$file = 'a.parquet'")
    assert sorted(found) == expected
    [path] = Path(loads.server.data_dir).glob("**/k-*/data/*.parquet")
    assert pq.read_table(path)["id"][0].as_py() == group
