"""A follower in Iceberg's Java catalog equals its table after every correction, also if Spark compacts it."""

import json
from collections import Counter

import pyarrow.parquet as pq
import pytest

from catalog.test_external_faults import Target, applied_or_not, local_path
from catalog.test_external_keyed import is_refresh, kill_leader_during_refresh
from support.coordinator_cluster import Cluster, fails
from support.mocks.catalog_proxy import DISCONNECT, CatalogProxy, error_response
from support.programs.java_catalog import JavaCatalog
from support.programs.spark_session import Spark

ORIGIN = "_stevedore_origin"


class Follower(Target):
    """An external table, and the table `own` that it follows."""

    def create(self):
        self.own = f"{self.stage}_rows"

    def define(self, layout="", options=""):
        self.sql(f"CREATE TABLE {self.own} (id BIGINT NOT NULL, note VARCHAR) {layout} AUTO_OPTIMIZE = FALSE {options}")
        self.sql(f"CREATE TABLE {self.full_name} FROM CHANGES {self.own} {layout} MAX_DELAY = 1 HOUR {options}")
        return self

    def load(self, options="", **files):
        for name, ids in files.items():
            self.path_of(name).write_text("".join(f"{id},{name}\n" for id in ids))
        self.sql(f"COPY INTO {self.own} FROM @{self.stage} {options}")

    def alter(self, action):
        return self.sql(f"ALTER TABLE {self.full_name} {action}")

    def refresh(self):
        return self.alter("REFRESH")[0]

    def data_files(self):
        return [local_path(task.file.file_path) for task in self.table().scan().plan_files()]

    def assert_equal(self):
        def counted(rows):
            return Counter(tuple(row.items()) for row in rows)

        found = self.table().scan().to_arrow().drop_columns(ORIGIN).to_pylist()
        assert counted(found) == counted(self.sql(f"SELECT * FROM {self.own}"))
        [row] = self.sql(f"VERIFY {self.full_name}")
        assert (row["missing"], row["extra"], row["different"]) == (0, 0, 0)


@pytest.fixture(scope="module")
def catalog(tmp_path_factory):
    with JavaCatalog(tmp_path_factory.mktemp("lake") / "warehouse") as catalog:
        catalog.client().create_namespace("db")
        yield catalog


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, catalog):
    with Cluster(tmp_path_factory.mktemp("cluster"), 1, allow_fs=catalog.folder.parent) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def spark(tmp_path_factory, catalog):
    with Spark(tmp_path_factory.mktemp("spark")) as spark:
        spark.attach("owner", catalog.url)
        yield spark


@pytest.fixture
def undefined(catalog, cluster):
    with CatalogProxy(catalog.url) as proxy:
        yield Follower(catalog, proxy, cluster.leader())


@pytest.fixture
def follower(undefined):
    undefined.define().load(a=[1, 1, 2], b=[3, 4])
    undefined.load(c=[5, 6, 7])
    undefined.sql(f"INSERT INTO {undefined.own} VALUES (8, NULL), (9, 'typed')")
    undefined.refresh()
    return undefined


def in_transaction(follower):
    with follower.coordinator.connect() as connection, connection.cursor() as cursor:
        for statement in ("BEGIN", "INSERT INTO {} VALUES (20, 'new')", "DELETE FROM {} WHERE id = 6", "COMMIT"):
            cursor.execute(statement.format(follower.own))
            cursor.fetchall()


def reload(follower):
    pipe = f"{follower.stage}_pipe"
    follower.sql(f"CREATE PIPE {pipe} AS COPY INTO {follower.own} FROM (SELECT $1, upper($2) FROM @{follower.stage})")
    follower.sql(f"ALTER PIPE {pipe} RELOAD")
    follower.sql(f"DROP PIPE {pipe}")


def statement(text):
    return lambda follower: follower.sql(text.format(follower.own))


MERGE = """MERGE INTO {} t USING (SELECT 3 AS id UNION ALL SELECT 30) s ON t.id = s.id
    WHEN MATCHED THEN UPDATE SET note = 'merged' WHEN NOT MATCHED THEN INSERT VALUES (s.id, 'added')"""
CORRECTIONS = {
    "append": lambda follower: follower.load(d=[10, 11]),
    "reload": reload,
    "replace": lambda follower: follower.load("ON_CHANGE = REPLACE", a=[1, 2, 2, 12]),
    "revert": statement("REVERT FILE 'd.csv' IN {}"),
    "delete": statement("DELETE FROM {} WHERE id IN (5, 8)"),
    "update": statement("UPDATE {} SET note = 'updated' WHERE id = 2"),
    "merge": statement(MERGE),
    "transaction": in_transaction,
    "type change": statement("ALTER TABLE {} MODIFY COLUMN id VARCHAR"),
    "overwrite": statement("INSERT OVERWRITE {} VALUES ('x', 'only')"),
    "truncate": statement("TRUNCATE TABLE {}"),
}


@pytest.mark.parametrize("fault", ["lost request", "lost response", "killed leader"])
def test_it_equals_its_table_after_each_correction(cluster, spark, follower, fault):
    for number, (name, correct) in enumerate(CORRECTIONS.items()):
        assert spark.compact("owner", follower.name) > 0, name
        correct(follower)
        if fault == "killed leader":
            kill_leader_during_refresh(follower, is_applied=number % 2 == 0)
            follower.coordinator.start()
            cluster.wait_until_ready()
        else:
            follower.lose(is_refresh, fault == "lost response", then=lambda: spark.compact("owner", follower.name))
        follower.refresh()
        for request in follower.sent(is_refresh):
            assert follower.proxy.forward(request).status in (400, 404, 409), name
        follower.proxy.reset()
        follower.assert_equal()


def test_an_append_reads_none_of_its_data_files(follower):
    files = follower.data_files()
    for file in files:
        file.rename(file.with_suffix(".hidden"))
    follower.load(d=[10, 11])
    follower.sql(f"OPTIMIZE TABLE {follower.own} COMPACT")
    assert follower.refresh() == {"rows_inserted": 2, "rows_updated": 0, "rows_deleted": 0}
    assert follower.table().current_snapshot().summary.operation.value == "append"
    for file in files:
        file.with_suffix(".hidden").rename(file)
    follower.assert_equal()


def chunks(file):
    """The bytes of the first column in each row group."""
    metadata, content = pq.read_metadata(file), file.read_bytes()
    for chunk in (metadata.row_group(group).column(0) for group in range(metadata.num_row_groups)):
        start = chunk.dictionary_page_offset or chunk.data_page_offset
        yield content[start : start + chunk.total_compressed_size]


@pytest.mark.parametrize("layout", ["", "PARTITION BY (bucket(2, id))"])
@pytest.mark.parametrize("options", ["", "STORAGE_SERIALIZATION_POLICY = COMPATIBLE"])
def test_an_append_copies_row_groups(cluster, undefined, layout, options):
    follower = undefined.define(layout, options)
    # Encoding the rows again would join the two loads.
    follower.load(a=range(0, 100_000), b=range(100_000, 200_000))
    follower.sql(f"INSERT INTO {follower.own} SELECT number, 'typed' FROM numbers(200000)")
    follower.refresh()
    own = [chunk for file in cluster.warehouse.glob(f"**/{follower.own}-*/**/*.parquet") for chunk in chunks(file)]
    assert len(own) >= 2
    assert sorted(chunk for file in follower.data_files() for chunk in chunks(file)) == sorted(own)
    follower.sql(f"REVERT FILE 'a.csv' IN {follower.full_name}")
    follower.assert_equal()
    counts = f"SELECT source$file AS file, count(*) AS n FROM {follower.full_name} GROUP BY 1 ORDER BY 2"
    assert follower.sql(counts) == [{"file": "b.csv", "n": 100_000}, {"file": None, "n": 200_000}]


def test_a_type_change_is_one_commit_that_spark_reads(spark, follower):
    before = follower.table()
    follower.proxy.reset()
    follower.sql(f"ALTER TABLE {follower.own} MODIFY COLUMN id VARCHAR")
    follower.refresh()
    assert len(follower.sent(lambda request: request.is_commit)) == 1
    field = follower.table().schema().find_field("id")
    assert field.field_id > before.metadata.last_column_id and field.required
    assert spark.rows(f"SELECT max(id), count(id) FROM owner.{follower.name}") == [["9", 10]]
    follower.assert_equal()


def test_a_type_that_changes_and_changes_back_keeps_no_old_values(follower):
    follower.sql(f"UPDATE {follower.own} SET note = '007'")
    follower.refresh()
    follower.sql(f"ALTER TABLE {follower.own} ALTER COLUMN note TYPE BIGINT USING note::BIGINT")
    follower.sql(f"ALTER TABLE {follower.own} MODIFY COLUMN note VARCHAR")
    follower.refresh()
    assert set(follower.table().scan().to_arrow()["note"].to_pylist()) == {"7"}


def test_a_type_change_of_a_table_without_rows(follower):
    follower.sql(f"TRUNCATE TABLE {follower.own}")
    follower.refresh()
    follower.sql(f"ALTER TABLE {follower.own} MODIFY COLUMN id VARCHAR")
    follower.refresh()
    follower.sql(f"INSERT INTO {follower.own} VALUES ('x', 'y')")
    follower.refresh()
    follower.assert_equal()


def test_the_column_of_its_partitions_keeps_its_type(undefined):
    undefined.sql(f"CREATE TABLE {undefined.own} (id BIGINT, note VARCHAR)")
    undefined.sql(f"CREATE TABLE {undefined.full_name} FROM CHANGES {undefined.own} PARTITION BY (id)")
    with fails("partition"):
        undefined.sql(f"ALTER TABLE {undefined.own} MODIFY COLUMN id VARCHAR")


def is_drop(request):
    return request.method == "DELETE"


@applied_or_not
def test_it_can_be_dropped(follower, is_applied):
    files = follower.data_files()
    with fails("change table of a keyed table"):
        follower.sql(f"DROP TABLE {follower.own}")

    def lose(request):
        if not is_applied:
            return error_response(403)
        assert follower.proxy.forward(request).status == 204
        return DISCONNECT

    follower.proxy.on(is_drop, lose, times=1)
    if not is_applied:
        with fails("dropping table"):
            follower.sql(f"DROP TABLE {follower.full_name}")
        follower.load(d=[10])
        assert follower.refresh()["rows_inserted"] == 1
    follower.sql(f"DROP TABLE {follower.full_name}")
    assert not follower.iceberg.table_exists(follower.name)
    assert all(file.exists() for file in files)
    follower.sql(f"DROP TABLE IF EXISTS {follower.full_name}")
    with fails("does not exist"):
        follower.sql(f"DROP TABLE {follower.full_name}")
    follower.sql(f"DROP TABLE {follower.own}")


def test_drop_table_removes_the_definition_that_another_engine_has_left(follower):
    follower.iceberg.drop_table(follower.name)
    follower.sql(f"DROP TABLE {follower.full_name}")
    follower.sql(f"CREATE TABLE {follower.full_name} FROM CHANGES {follower.own}")
    follower.assert_equal()


def with_lower_case_names(part):
    if isinstance(part, dict):
        return {key: value.lower() if key == "name" else with_lower_case_names(value) for key, value in part.items()}
    return list(map(with_lower_case_names, part)) if isinstance(part, list) else part


@pytest.mark.parametrize("rules", ["", "ON (OrderId) SEQUENCE BY (Region)"], ids=["follower", "keyed"])
def test_lower_case_names_as_in_glue_cause_no_rebuild(undefined, rules):
    def store_in_lower_case(request):
        request.body = json.dumps(with_lower_case_names(request.json())).encode()
        request.headers["content-length"] = str(len(request.body))
        return undefined.proxy.forward(request)

    undefined.proxy.on(lambda request: request.method == "POST" and request.body, store_in_lower_case)
    own, name = undefined.own, undefined.full_name
    undefined.sql(f"CREATE TABLE {own} (OrderId INT NOT NULL, Region TEXT NOT NULL, Items ARRAY(TUPLE(Sku INT)))")
    undefined.sql(f"CREATE TABLE {name} FROM CHANGES {own} {rules} PARTITION BY (Region) MAX_DELAY = 1 HOUR")
    changes = [
        ("ADD COLUMN ShippedOn DATE", "[], '2026-01-01'"),
        ("MODIFY COLUMN Items ARRAY(TUPLE(Sku BIGINT, UnitPrice INT))", "[(2, 20)], NULL"),
        ("RENAME COLUMN ShippedOn TO SentOn", "[(3, 30)], NULL"),
        ("RENAME COLUMN SentOn TO SENTON", "[(4, 40)], NULL"),
    ]
    for id, (change, values) in enumerate(changes):
        undefined.sql(f"ALTER TABLE {own} {change}")
        for key in (id, id + 10):
            undefined.sql(f"INSERT INTO {own} VALUES ({key}, 'r{key}', {values})")
            undefined.refresh()
    table = undefined.table()
    assert sum(int(snapshot.summary["added-records"] or 0) for snapshot in table.snapshots()) == 8
    rows = {row["orderid"]: row for row in table.scan().to_arrow().to_pylist()}
    assert (str(rows[0]["senton"]), rows[13]["items"]) == ("2026-01-01", [{"sku": 4, "unitprice": 40}])
    for correction in (f"ALTER TABLE {own} MODIFY COLUMN SENTON VARCHAR", f"DELETE FROM {own} WHERE OrderId = 1"):
        undefined.sql(correction)
        undefined.refresh()
    [row] = undefined.sql(f"VERIFY {name}")
    assert list(row.values()) == [7, 0, 0, 0]
