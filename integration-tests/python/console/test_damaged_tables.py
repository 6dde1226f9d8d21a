"""Listings mark or skip a table whose files are damaged, but fail if the whole warehouse is gone."""

import pytest
import requests

from stevedore_server import error_of
from support.console_fixture import TIMEOUT_SECONDS, Console

DAMAGE = {
    "garbled": ("*.metadata.json", lambda path: path.write_text("{}")),
    "missing": ("*.metadata.json", lambda path: path.unlink()),
    "no_manifests": ("*.avro", lambda path: path.write_text("text")),
}


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    console = Console(tmp_path_factory.mktemp("damage"))
    with console:
        for name in "intact", *DAMAGE:
            console.sql(f"CREATE TABLE {name} (id INT)")
            console.sql(f"CREATE STREAM {name}_stream ON TABLE {name}")
            console.sql(f"INSERT INTO {name} VALUES (1)")
        console.sql("CREATE VIEW a_view AS SELECT * FROM garbled")
    for name, (pattern, damage) in DAMAGE.items():
        for path in list(console.server.data_dir.glob(f"warehouse/*/{name}*/metadata/{pattern}")):
            damage(path)
    with console:
        yield console


def test_column_listings_skip_unreadable_tables(console):
    expected = {"a_view", "intact", "no_manifests"}
    for select in '"table" AS name FROM system.columns', "table_name AS name FROM information_schema.columns":
        assert {row["name"] for row in console.sql(f"SELECT {select}")} == expected
    [catalog] = console.connection.adbc_get_objects(db_schema_filter="default").read_all().to_pylist()
    tables = catalog["catalog_db_schemas"][0]["db_schema_tables"]
    widths = {table["table_name"]: len(table["table_columns"] or []) for table in tables}
    assert (widths["intact"], widths["garbled"], widths["missing_stream"]) == (1, 0, 0)


def test_health_and_streams_show_the_damage(console):
    health = console.sql("SELECT * FROM system.table_health")
    assert {row["table_name"] for row in health if row["error"]} == set(DAMAGE)
    assert [row["files"] for row in health if not row["error"]] == [1]
    for statement in "SHOW STREAMS", "SELECT * FROM system.streams":
        invalid = {row["name"] for row in console.sql(statement) if row["invalid_reason"]}
        assert invalid == {"garbled_stream", "missing_stream"}


def test_all_other_listings_work(console):
    for row in console.sql("SELECT * FROM information_schema.tables WHERE table_type = 'SYSTEM VIEW'"):
        console.sql(f"SELECT * FROM {row['table_schema']}.{row['table_name']}")
    for path in "", "tables", "streams", "loads", "metrics", "api/v1/tables", "api/v1/streams":
        assert requests.get(f"{console.url}/{path}", timeout=TIMEOUT_SECONDS).ok, path


def test_a_missing_warehouse_is_an_error(console):
    warehouse = console.server.data_dir / "warehouse"
    moved = warehouse.rename(warehouse.with_name("unmounted"))
    try:
        for table in "columns", "table_health", "streams":
            assert "metadata" in str(error_of(console.connection, f"SELECT * FROM system.{table}"))
    finally:
        moved.rename(warehouse)
