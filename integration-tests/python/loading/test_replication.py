"""The two commands with which docs/how-to/upsert.md replicates a database, on generated files."""

import contextlib
import time

import pytest

from loading.test_how_to import TIMEOUT_SECONDS, example, shell
from support.change_files import datastream_event, datastream_file, dms_file


@contextlib.contextmanager
def replicate(loads, workspace):
    """Runs the commands on the folder of `loads`. Yields a function that waits until `read()` returns `expected`."""
    database = loads.table.split(".")[0]
    replacements = {"s3://acme/export/": f"fs://{loads.folder}/", "shop": database, "feeds": str(workspace / "feeds")}
    shell(example("upsert.md", "Replicate a database", "sh", replacements), {"STEVEDORE_ADDR": loads.server.address})
    pipes = [name for (name,) in loads.sql(f"SELECT name FROM system.pipes WHERE definition LIKE '%{database}.%'")]
    assert pipes

    def expect(read, expected):
        for pipe in pipes:
            loads.sql(f"ALTER PIPE {pipe} REFRESH")
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while (found := read()) != expected and time.monotonic() < deadline:
            failures = loads.sql("SELECT pipe, reason FROM system.pipe_files WHERE state = 'failed'")
            assert not [reason for pipe, reason in failures if pipe in pipes]
            time.sleep(0.5)
        assert found == expected

    try:
        yield expect
    finally:
        for pipe in pipes:
            loads.sql(f"DROP PIPE {pipe}")


def put(loads, name, content):
    """The file appears atomically, as in a bucket."""
    loads.write({"customers/.upload": content})
    (loads.folder / "customers/.upload").rename(loads.folder / "customers" / name)


def customers(loads):
    return loads.sql("SELECT * EXCLUDE (_sequence, _is_deleted, _resync) FROM customers ORDER BY id")


@pytest.mark.parametrize("extension", ["csv", "parquet"])
def test_dms(loads, tmp_path, extension):
    def write(name, hour, columns, *rows):
        records = [dict(zip(columns.split(), row, strict=True)) for row in rows]
        put(loads, f"{name}.{extension}", dms_file(extension, hour, records))

    write("LOAD00000001", 1, "id city", (1, "Oslo"), (2, "Lima"))
    write("LOAD00000002", 1, "id city", (3, "Kyiv"), (4, "Riga"))
    write("20260302-020000000", 2, "Op id city", ("U", 1, "Rome"), ("D", 2, None), ("D", 3, None), ("I", 3, "Baku"))
    with replicate(loads, tmp_path) as expect:
        expect(lambda: customers(loads), [(1, "Rome"), (3, "Baku"), (4, "Riga")])
        # The second full load has a new column, and one file fewer.
        write("20260302-040000000", 4, "Op id city tier", ("U", 2, "Bern", "gold"))
        write("LOAD00000001", 3, "id city tier", (1, "Graz", "iron"), (2, "Lima", "iron"))
        expect(lambda: customers(loads), [(1, "Graz", "iron"), (2, "Bern", "gold")])


@pytest.mark.parametrize("extension", ["jsonl", "avro"])
def test_datastream(loads, tmp_path, extension):
    def write(name, types, *events):
        put(loads, f"{name}.{extension}", datastream_file(extension, types, list(events)))

    types = {"id": "long", "city": "string"}
    write("z_backfill", types, *(datastream_event([9, ""], {"id": n, "city": "Oslo"}) for n in (1, 2, 3)))
    with replicate(loads, tmp_path) as expect:
        write(
            "changes",
            types | {"tier": "string"},
            datastream_event([10, "10/10"], {"id": 1, "city": "Rome", "tier": "gold"}),
            datastream_event([10, "10/F"], {"id": 1, "city": "Bern", "tier": None}),
            datastream_event([9, "F/FF"], {"id": 2, "city": None, "tier": None}, is_deleted=True),
        )
        expect(lambda: customers(loads), [(1, "Rome", "gold"), (3, "Oslo", None)])
