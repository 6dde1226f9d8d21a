"""Other engines read a table that Spark has written, after its data directory has moved."""

import pytest
from pyiceberg.catalog import load_catalog

from stevedore_server import Server, run
from support.programs.spark_session import Spark

pytestmark = pytest.mark.own_server


def catalog_url(server):
    return f"http://127.0.0.1:{server.http_port}/iceberg"


def test_checksums_and_deletion_vectors_survive_a_move(tmp_path):
    (tmp_path / "spark").mkdir()
    with Spark(tmp_path / "spark") as spark:
        with Server(tmp_path / "old") as server:
            spark.attach("old", catalog_url(server))
            properties = "'format-version' = '3', 'write.delete.mode' = 'merge-on-read'"
            spark.rows(f"CREATE TABLE old.default.t (id BIGINT) TBLPROPERTIES ({properties})")
            spark.rows("INSERT INTO old.default.t SELECT id FROM range(1, 4, 1, 1)")
            spark.rows("DELETE FROM old.default.t WHERE id = 2")
        moved = (tmp_path / "old").rename(tmp_path / "a longer name")
        assert list(moved.rglob("*.puffin")) and list(moved.rglob(".*.avro.crc"))

        with Server(moved) as server, server.connect() as connection:
            assert run(connection, "SELECT id FROM t ORDER BY id") == [{"id": 1}, {"id": 3}]
            table = load_catalog("moved", uri=catalog_url(server)).load_table("default.t")
            assert sorted(table.scan().to_arrow()["id"].to_pylist()) == [1, 3]
            spark.attach("moved", catalog_url(server))
            spark.rows("DELETE FROM moved.default.t WHERE id = 3")
            assert spark.rows("SELECT id FROM moved.default.t") == [[1]]
