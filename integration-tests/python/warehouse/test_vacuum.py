"""VACUUM DROP TABLE deletes the files of dropped tables, and no others."""

import os
import subprocess

import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg.catalog.memory import InMemoryCatalog

from stevedore_server import Server, binary, run
from support.coordinator_cluster import fails, wait_for


def files(root, pattern):
    return [path for path in root.glob(f"{pattern}/**/*") if path.is_file()]


def vacuum(connection, rest=""):
    return {row["table"]: row["kept_because"] for row in run(connection, f"VACUUM DROP TABLE {rest}")}


def test_only_the_selected_dropped_tables_lose_their_files(tmp_path):
    root = tmp_path / "data/warehouse"
    with Server(tmp_path / "data") as server, server.connect() as connection:
        run(connection, "CREATE DATABASE d")
        for number, name in enumerate(["t", "t", "u", "d.v"]):
            run(connection, f"CREATE OR REPLACE TABLE {name} AS SELECT {number} AS id")
        run(connection, "DROP TABLE u")
        run(connection, "DROP DATABASE d")
        [row] = run(connection, "VACUUM DROP TABLE u DRY RUN")
        sizes = [path.stat().st_size for path in files(root, "default/u-*")]
        assert sizes and (row["total_files"], row["total_size"]) == (len(sizes), sum(sizes))
        assert vacuum(connection, "FROM default DRY RUN SUMMARY") == {"t": None, "u": None}
        assert run(connection, "VACUUM DROP TABLE u") == [row]
        assert not files(root, "default/u-*")
        with fails("no dropped table"):
            run(connection, "UNDROP TABLE u")
        assert vacuum(connection) == {"t": None, "v": None}
        assert vacuum(connection) == {}
        assert len(list(root.rglob("*.parquet"))) == 1
        assert run(connection, "SELECT id FROM t") == [{"id": 1}]


def test_files_stay_while_another_table_may_use_them(tmp_path):
    root = tmp_path.resolve() / "data/warehouse"
    with Server(root.parent) as server, server.connect() as connection:
        run(connection, "CREATE TABLE source (id BIGINT)")
        rows, shared = pa.table({"id": [7]}), next(root.glob("default/source-*")) / "shared.parquet"
        pq.write_table(rows, shared)
        other = InMemoryCatalog("other", warehouse=f"{root.as_uri()}/other")
        other.create_namespace("db")
        importer = other.create_table("db.importer", rows.schema)
        importer.add_files([shared.as_uri()])
        pinned = other.create_table("db.pinned", rows.schema, properties={"gc.enabled": "false"})
        for table in importer, pinned:
            run(connection, f"CREATE TABLE {table.name()[-1]} FROM ICEBERG '{table.metadata_location}'")
        run(connection, "DROP TABLE source")
        run(connection, "DROP TABLE pinned")
        kept = vacuum(connection)
        assert "registered" in kept["source"] and "gc.enabled" in kept["pinned"]
        run(connection, "UNDROP TABLE pinned")
        assert run(connection, "SELECT id FROM importer") == [{"id": 7}]
        run(connection, "DROP TABLE importer")
        assert vacuum(connection, "source")["source"] and shared.exists()
        assert vacuum(connection, "DRY RUN") == vacuum(connection) == {"importer": None, "source": None}
        assert not shared.exists()


def test_a_restore_does_not_revive_a_vacuumed_table(tmp_path):
    lost, new, warehouse = tmp_path / "lost", tmp_path / "new", ["--warehouse", tmp_path / "tables"]
    with Server(lost, arguments=warehouse) as server, server.connect() as connection:
        for name in "early", "late", "kept":
            run(connection, f"CREATE TABLE {name} AS SELECT 1 AS id")
        run(connection, "DROP TABLE early")
        run(connection, "CREATE TASK nightly SCHEDULE = 600 MINUTE AS VACUUM DROP TABLE")
        run(connection, "ALTER TASK nightly RESUME")
        subprocess.run([binary(), "backup", "--addr", server.address], check=True)
        run(connection, "DROP TABLE late")
        vacuum(connection)
        run(connection, "DROP TABLE kept")
    # As if the deletion had been interrupted.
    (left := next(tmp_path.glob("tables/default/late-*")) / "left.parquet").touch()
    restore = [binary(), "restore", "--cluster-id", "local", "--data-dir", new, *warehouse]
    key = {"STEVEDORE_SEALING_KEY": (lost / "sealing.key").read_text()}
    assert "Warning: task 'nightly'" in subprocess.check_output(restore, env=os.environ | key, text=True)
    with Server(new, arguments=warehouse) as server, server.connect() as connection:
        for name in "early", "late":
            with fails("no dropped table"):
                run(connection, f"UNDROP TABLE {name}")
        run(connection, "UNDROP TABLE kept")
        assert vacuum(connection) == {"early": None, "late": None} and not left.exists()
        assert run(connection, "SELECT id FROM kept") == [{"id": 1}]


def test_a_pipe_still_knows_the_loads_of_a_vacuumed_table(tmp_path):
    (source := tmp_path / "in").mkdir()
    (source / "a.csv").write_text("1\n")
    os.utime(source / "a.csv", (1e9, 1e9))
    copy = f"COPY INTO t FROM 'fs://{source}/' FILE_FORMAT = (TYPE = CSV)"
    with Server(tmp_path / "data", [source]) as server, server.connect() as connection:
        for statement in "CREATE TABLE t (id INT)", copy, "CREATE OR REPLACE TABLE t AS SELECT * FROM t":
            run(connection, statement)
        assert vacuum(connection) == {"t": None}
        run(connection, f"CREATE PIPE p AUTO_INGEST = TRUE AS {copy}")
        wait_for(lambda: "STOPPED_WOULD_RELOAD" in str(run(connection, "SELECT SYSTEM$PIPE_STATUS('p')")))
        assert list(run(connection, "ALTER PIPE p ADOPT HISTORY")[0].values()) == [1]
        assert run(connection, "SELECT id FROM t") == [{"id": 1}]
