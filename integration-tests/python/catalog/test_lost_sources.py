"""What other engines do that ends REVERT: rewrites, which drop the sources of rows, and upgrades of the format."""

import pyarrow as pa
import pytest
from pyiceberg.table.update import UpgradeFormatVersionUpdate

from catalog.test_catalog import Rest


@pytest.fixture
def table(server, loads):
    """Loads two data files, and returns a function that opens their table in PyIceberg."""
    loads.sql("CREATE TABLE t (id BIGINT) AUTO_OPTIMIZE = FALSE")
    for name, rows in {"a.csv": "1\n2\n", "b.csv": "3\n"}.items():
        loads.write({name: rows})
        loads.copied("TYPE = CSV")
    return lambda: Rest(server).client().load_table(loads.table)


def compact(table):
    table.overwrite(table.scan().to_arrow())


def stored(loads, database):
    where = f"database = '{database}' AND code = 'lost_sources'"
    return [message for (message,) in loads.sql(f"SELECT message FROM system.load_warnings WHERE {where}")]


def test_an_allowed_rewrite_of_loaded_rows_stores_one_warning(loads, database, table):
    loads.sql("ALTER TABLE t SET ALLOW_EXTERNAL_REWRITES = TRUE")
    compact(table())
    [message] = stored(loads, database)
    assert "replaced 2 data files" in message
    assert [row for row in loads.sql("SHOW PROBLEMS") if "lost_sources" in row and database in str(row)]
    compact(table())
    assert len(stored(loads, database)) == 1


def test_a_table_refuses_only_rewrites_until_they_are_allowed(loads, database, table):
    table().append(pa.table({"id": [4, 5]}))
    table().delete("id = 3")
    table().delete("id = 4")
    for rewrite in (compact, lambda opened: opened.delete("id = 1")):
        with pytest.raises(Exception, match=r"OPTIMIZE TABLE.*ALLOW_EXTERNAL_REWRITES = TRUE"):
            rewrite(table())
    assert loads.rows() == [(1,), (2,), (5,)] and not stored(loads, database)
    loads.sql("ALTER TABLE t SET ALLOW_EXTERNAL_REWRITES = TRUE")
    compact(table())
    assert len(stored(loads, database)) == 1


def upgrade(opened):
    opened.catalog.commit_table(opened, (), (UpgradeFormatVersionUpdate(format_version=3),))


def test_an_upgrade_to_version_3_is_refused_until_it_is_allowed_and_then_is_a_problem(loads, database, table):
    def problems():
        return [row for row in loads.sql("SHOW PROBLEMS") if "upgraded_format" in row and database in str(row)]

    with pytest.raises(Exception, match=r"would end REVERT.*ALLOW_FORMAT_UPGRADE = TRUE"):
        upgrade(table())
    loads.sql("REVERT FILE 'b.csv' IN t")
    assert not problems()
    loads.sql("ALTER TABLE t SET ALLOW_FORMAT_UPGRADE = TRUE")
    upgrade(table())
    [problem] = problems()
    assert "ends REVERT" in str(problem)
    assert "format version 3" in loads.error("REVERT FILE 'a.csv' IN t")


def test_a_follower_is_rebuilt_after_a_rewrite(loads, table):
    loads.sql("ALTER TABLE t SET ALLOW_EXTERNAL_REWRITES = TRUE")
    loads.sql("CREATE TABLE f FROM CHANGES t MAX_DELAY = 1 HOUR")
    compact(table())
    loads.sql("ALTER TABLE f REFRESH")
    loads.sql("DELETE FROM t WHERE id = 2")
    loads.sql("ALTER TABLE f REFRESH")
    assert loads.sql("SELECT id FROM f ORDER BY id") == [(1,), (3,)]
