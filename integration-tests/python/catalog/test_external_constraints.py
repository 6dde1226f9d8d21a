"""CHECK constraints, load rules and ALIASES on the tables of an external catalog."""

import threading

import pyarrow as pa

from catalog import test_external_catalogs as external
from stevedore_server import run
from support.databend_clients import wait_until
from support.mocks.catalog_proxy import error_response

java, proxy, site, detached = external.java, external.proxy, external.site, external.detached


def is_commit(request):
    return request.is_commit


def test_a_row_that_arrives_before_the_commit_is_checked(detached, proxy):
    lake, table = detached, detached.create()
    lake.attach(proxy.url)

    def append_first(request):
        table.append(pa.table({"id": [-1]}))
        return proxy.forward(request)

    proxy.on(is_commit, append_first, times=1)
    assert "id = -1" in lake.error(f"ALTER TABLE {lake.t} ADD CHECK (id > 0)")
    lake.sql(f"ALTER TABLE {lake.t} ADD COLUMN n INT CONSTRAINT c CHECK (n > id)")
    proxy.on(is_commit, lambda _: error_response(403), times=1)
    lake.error(f"ALTER TABLE {lake.t} DROP CONSTRAINT c")
    assert "is violated" in lake.error(f"INSERT INTO {lake.t} VALUES (2, 1)")
    table.refresh().update_schema().delete_column("n").commit()
    assert "DROP CONSTRAINT c" in lake.error(f"INSERT INTO {lake.t} VALUES (2)")
    lake.sql(f"ALTER TABLE {lake.t} DROP CONSTRAINT c")
    lake.sql(f"INSERT INTO {lake.t} VALUES (2)")
    assert lake.ids() == [-1, 2]


def test_a_batch_that_a_new_constraint_overtakes_is_loaded_again(detached, proxy):
    lake, is_written, is_added = detached, threading.Event(), threading.Event()
    lake.attach(proxy.url)
    lake.create()
    lake.put("a.csv", 1, -1, 2)

    def commit_batch(request):
        is_written.set()
        is_added.wait(60)
        return proxy.forward(request)

    def commit_constraint(request):
        proxy.on(is_commit, commit_batch, times=1)
        with lake.site.server.connect() as other:
            copy = f"COPY INTO {lake.t} FROM {lake.stage} ON_ERROR = CONTINUE"
            run(other, f"CREATE PIPE p AUTO_INGEST = TRUE MAX_DELAY = 0 AS {copy}")
        is_written.wait(60)
        return proxy.forward(request)

    proxy.on(is_commit, commit_constraint, times=1)
    lake.sql(f"ALTER TABLE {lake.t} ADD CHECK (id > 0)")
    assert is_written.is_set()
    is_added.set()
    wait_until(lake.ids)
    assert lake.ids() == [1, 2]


def test_create_or_alter_changes_an_external_table_at_once(detached, proxy):
    lake = detached
    lake.attach(proxy.url)
    catalog, database = lake.t.split(".")[0], lake.t.rsplit(".", 1)[0]
    shown = lake.sql(f"SHOW CREATE CATALOG {catalog} AS SQL")[0]["Create Catalog"]
    lake.sql(shown.replace("CREATE", "CREATE OR REPLACE"))
    assert lake.sql(f"CREATE OR ALTER DATABASE {database}")[0]["action"] == "unchanged"
    lake.sql(f"CREATE OR ALTER TABLE {lake.t} (id INT) RECOMPRESS = TRUE")
    lake.sql(f"INSERT INTO {lake.t} VALUES (1)")
    changed = f"CREATE OR ALTER TABLE {lake.t} (id BIGINT CHECK (id > {{}}), n INT) COMMENT = 'c'".format
    assert "add it without one" in lake.error(changed(0).replace("n INT", "n INT DEFAULT 7"))
    assert "id = 1" in lake.error(f"EXPLAIN {changed(1)}")
    assert "id = 1" in lake.error(changed(1))
    assert lake.table().schema().column_names == ["id"]
    assert [lake.sql(changed(0))[0]["action"] for _ in range(2)] == ["alter", "unchanged"]
    assert external.scan(lake.table()) == [{"id": 1, "n": None}]


def test_a_table_holds_a_renamed_field_until_it_has_an_alias(detached, proxy):
    lake = detached
    lake.attach(proxy.url)
    lake.sql(f"CREATE TABLE {lake.t} (id BIGINT, amount DECIMAL(10, 2))")
    lake.put("a.csv", "amount,key", "1.50,1")
    assert f"ALTER TABLE {lake.t} MODIFY COLUMN id ALIASES ('key')" in lake.copy_error().replace('"', "")
    lake.sql(f"ALTER TABLE {lake.t} MODIFY COLUMN id ALIASES ('key')")
    assert lake.copy() == ["a.csv"]
    lake.put("b.csv", "2,1.505")
    assert "invalid value '1.505'" in lake.copy_error()
    assert lake.copy("LOSSLESS = FALSE") == ["b.csv"]
    assert lake.ids() == [1, 2]
