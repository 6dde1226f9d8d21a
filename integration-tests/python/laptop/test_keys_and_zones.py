"""`stevedore load` of one partition's directory, and of local times."""

import pytest

from support.load_fixture import Loads

SALE = "id,sold\n{},2026-07-01 09:00:00\n"


@pytest.mark.parametrize("path", ["dt=2026-03-02", "dt=2026-03-02/a.csv"])
def test_the_directory_of_the_argument_fills_its_column(loads, path):
    loads.write({"dt=2026-03-01/a.csv": "id,qty\n1,5\n"})
    loads.loaded()
    loads.write({"dt=2026-03-02/a.csv": "id,qty\n2,5\n"})
    assert "warning[" not in loads.loaded(path=path)
    loads.loaded()
    assert loads.sql("SELECT id, dt::VARCHAR, source$file FROM t ORDER BY id") == [
        (1, "2026-03-01", "dt=2026-03-01/a.csv"),
        (2, "2026-03-02", "a.csv"),
    ]


def test_a_new_table_gets_a_column_for_it(loads):
    loads.write({"dt=2026-03-02/a.csv": "id,qty\n2,5\n"})
    assert "warning[" not in loads.loaded("--partition-by", "dt", path="dt=2026-03-02")
    assert loads.types()["dt"] == "DATE"


def test_the_fix_of_a_renamed_key_loads_its_file(loads):
    loads.write({"day=1/a.json": '{"id": 1, "qty": 5}\n'})
    loads.loaded()
    loads.write({"days=2/a.json": '{"id": 2, "qty": 5}\n'})
    loads.sql(loads.failed().strip().split("likeliest answer, run ")[1])
    loads.loaded()
    assert loads.rows() == [(1, 5, 1), (2, 5, 2)]


@pytest.mark.parametrize("uploads", [False, True])
def test_a_table_remembers_the_zone(server, connection, database, folder, tmp_path, uploads):
    loads = Loads(server, connection, database, (tmp_path if uploads else folder) / database)
    loads.write({"a.csv": SALE.format(1)})
    loads.loaded("--timezone", "America/New_York")
    loads.write({"b.csv": SALE.format(2)})
    assert "warning[" not in loads.loaded()
    assert loads.sql("SELECT hour(sold) FROM t ORDER BY id") == [(13,), (13,)]


def test_an_unknown_zone_loads_nothing(loads):
    loads.write({"a.csv": SALE.format(1)})
    assert "IANA name" in loads.refused("--timezone", "Mars/Olympus")
