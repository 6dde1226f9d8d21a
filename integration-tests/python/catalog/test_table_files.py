"""A table reaches only its own files and those that it imported, whatever its metadata names."""

import os
import shutil
import subprocess
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.catalog.memory import InMemoryCatalog

from catalog import test_catalog, test_external_catalogs
from catalog.test_catalog import ids, setting
from catalog.test_external_catalogs import ID
from stevedore_server import Server, binary, error_of, run
from support.databend_clients import wait_until

rest, table = test_catalog.rest, test_catalog.table
java, site = test_external_catalogs.java, test_external_catalogs.site
detached, lake = test_external_catalogs.detached, test_external_catalogs.lake
OUTSIDE = "outside the table's directory"


def local(uri):
    return Path(uri.removeprefix("file://"))


def files_of(table):
    snapshot = table.current_snapshot()
    return {
        "metadata": local(table.metadata_location),
        "list": local(snapshot.manifest_list),
        "manifest": local(snapshot.manifests(table.io)[0].manifest_path),
        "data": local(next(iter(table.scan().plan_files())).file.file_path),
    }


def parquet_file(path, *values):
    path.parent.mkdir(parents=True, exist_ok=True)
    pq.write_table(pa.table({"id": list(values)}), path)
    return path.as_uri()


@pytest.mark.parametrize("kind", ["metadata", "list", "manifest", "data"])
def test_a_replaced_file_reads_no_other_table(rest, connection, database, table, kind):
    run(connection, "CREATE TABLE mine (id BIGINT)")
    run(connection, "CREATE STREAM changes ON TABLE mine")
    run(connection, "INSERT INTO mine VALUES (2)")
    # The other table's files are now in the caches.
    assert ids(connection) == [1]
    mine, other = (files_of(rest.client().load_table(f"{database}.{name}")) for name in ("mine", "t"))
    if kind == "metadata":
        mine[kind].write_text(mine[kind].read_text().replace(str(mine["list"]), str(other["list"])))
    elif kind == "data":
        mine[kind].unlink()
        mine[kind].symlink_to(other[kind])
    else:
        shutil.copy(other[kind], mine[kind])
    for statement in (
        "SELECT * FROM mine",
        "SELECT * FROM changes",
        "CREATE TABLE copied AS SELECT * FROM mine",
        "UPDATE mine SET id = id + 1",
    ):
        assert OUTSIDE in error_of(connection, statement), statement


def test_neither_a_load_nor_a_purge_follows_a_link(rest, connection, database, table):
    run(connection, "CREATE TABLE mine (id BIGINT)")
    mine, other = (local(rest.client().load_table(f"{database}.{name}").location()) for name in ("mine", "t"))
    shutil.rmtree(mine / "data", ignore_errors=True)
    (mine / "data").symlink_to(other / "data")
    assert OUTSIDE in error_of(connection, "INSERT INTO mine VALUES (2)")
    rest.client().purge_table(f"{database}.mine")
    assert len(list((other / "data").iterdir())) == 1 and ids(connection) == [1]


def test_an_oversized_manifest_list_is_refused(rest, database, table):
    commit = rest.append_of(f"{database}.t", 2)
    os.truncate(local(commit["updates"][0]["snapshot"]["manifest-list"]), 700 << 20)
    error = rest.error("POST", table, commit)
    assert error.startswith("400") and "256 MiB" in error


def test_files_stay_while_gc_is_disabled(rest, connection, database, table):
    rest.ok("POST", table, setting(**{"gc.enabled": "False"}))
    files = files_of(rest.client().load_table(f"{database}.t"))
    orphan = local(parquet_file(files["data"].with_name("shared.parquet"), 5))
    os.utime(orphan, (0, 0))
    assert "gc.enabled" in error_of(connection, "OPTIMIZE TABLE t PURGE")
    run(connection, "OPTIMIZE TABLE t ALL")
    rest.client().purge_table(f"{database}.t")
    assert [kind for kind, path in files.items() if path.exists()] == ["data"] and orphan.exists()


def test_imported_files_survive_a_restore_beside_a_damaged_table_and_a_purge(tmp_path):
    root = tmp_path.resolve() / "tables"
    lost, new, warehouse = tmp_path / "lost", tmp_path / "new", ["--warehouse", root]
    with Server(lost, arguments=warehouse) as server, server.connect() as connection:
        old = InMemoryCatalog("old", warehouse=f"{root.as_uri()}//old")
        old.create_namespace("db")
        table = old.create_table("db.t", ID, properties={"write.data.path": f"{root}/data"})
        table.append(pa.table({"id": [1]}))
        table.add_files([parquet_file(root / "raw/a.parquet", 2)])
        wait_until((root / "_stevedore/checkpoints").exists)
        subprocess.run([binary(), "backup", "--addr", server.address], check=True)
        run(connection, "CREATE TABLE damaged (id INT)")
        run(connection, f"CREATE TABLE t FROM ICEBERG '{table.metadata_location}'")
        run(connection, "ALTER TABLE t RENAME TO renamed")
        assert ids(connection, "renamed") == [1, 2]
    next(root.glob("default*/damaged*/metadata/*.json")).write_text("{}")
    restore = [binary(), "restore", "--accept-gaps", "--cluster-id", "local", "--data-dir", new, *warehouse]
    subprocess.run(restore, check=True, env=os.environ | {"STEVEDORE_SEALING_KEY": (lost / "sealing.key").read_text()})
    with Server(new, arguments=warehouse) as server, server.connect() as connection:
        run(connection, "UPDATE renamed SET id = 3 WHERE id = 2")
        assert ids(connection, "renamed") == [1, 3]
        test_catalog.Rest(server).client().purge_table("default.renamed")
    assert sorted(path.parent.name for path in root.rglob("*.parquet")) == ["data", "raw"]


def test_an_external_table_reads_another_only_if_a_property_allows_it(lake, java):
    table, other = lake.create(), lake.create(name="other")
    other.append(pa.table({"id": [7]}))
    table.add_files([parquet_file(java.folder / "raw/data/a.parquet", 1)])
    assert lake.ids() == [1]
    table.append(pa.table({"id": [2]}))
    shutil.copy(files_of(other)["manifest"], files_of(table)["manifest"])
    assert OUTSIDE in lake.error(f"SELECT * FROM {lake.t}")
    table.transaction().set_properties({"read.allowed-paths": other.location()}).commit_transaction()
    assert lake.ids() == [1, 7]


def test_an_external_location_may_have_two_slashes(lake, java):
    lake.create(location=f"{java.warehouse}//{lake.namespace}//t")
    lake.put("a.csv", 1)
    assert lake.copy() == ["a.csv"] and lake.ids() == [1]
