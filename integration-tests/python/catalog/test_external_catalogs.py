"""The statements of docs/guide/external-catalogs.md, against Iceberg's Java catalog and a second Stevedore cluster.

PyIceberg is the other engine: it creates and changes tables, and checks that each row appears once.
"""

import contextlib
import itertools
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime, time, timezone
from decimal import Decimal
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import adbc_driver_manager
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.transforms import BucketTransform, DayTransform, IdentityTransform, TruncateTransform
from pyiceberg.types import StringType

import test_docs
from catalog import test_catalog
from operations import test_clouds
from stevedore_server import Server, error_of, free_port, run
from support.console_fixture import Api
from support.databend_clients import Http, wait_until
from support.mocks import cloud_mocks
from support.mocks.catalog_proxy import CatalogProxy, error_response, json_response
from support.programs.java_catalog import JavaCatalog

moto, azurite, cloud = test_clouds.moto, test_clouds.azurite, test_clouds.cloud
CSV, PASSWORD = "FILE_FORMAT = (TYPE = CSV)", "a long password"
ID = pa.schema({"id": pa.int64()})
numbers = itertools.count(1)


def connection_clause(options):
    return "CONNECTION = ({})".format(" ".join(f"\"{key}\" = '{value}'" for key, value in options.items()))


def create_catalog(name, address, options=None, verb="CREATE CATALOG"):
    return f"{verb} {name} TYPE = ICEBERG {connection_clause({'address': address} | (options or {}))}"


def column(rows):
    """The first column of a result."""
    return [next(iter(row.values())) for row in rows]


def scan(table):
    return sorted(table.refresh().scan().to_arrow().to_pylist(), key=lambda row: row["id"])


def ids(table):
    return [row["id"] for row in scan(table)]


def has(text, *parts):
    return all(part.lower() in text.lower() for part in parts)


class Site:
    """A server, and the folder of its stage `landing`.

    Its default storage and metadata endpoints and its proxy are a mock, so no request can leave the machine.
    """

    def __init__(self, stack, folder):
        self.stack, self.folder, self.server = stack, folder.resolve(), None
        self.files = self.folder / "files"
        self.files.mkdir()
        self.tokens = cloud_mocks.TokenService()
        self.mock = stack.enter_context(cloud_mocks.serving(self.tokens))

    def start(self, *arguments, allow_fs=(), private=True, variables=None):
        """Stops the previous server, and starts one on the same data directory."""
        if self.server:
            self.server.stop()
        arguments = [f"--proxy={self.mock.url}", "--no-proxy=127.0.0.0/8,localhost", *arguments]
        self.server = Server(self.folder / "data", [self.files, *allow_fs], private, arguments)
        inherited = self.server.environment.items()
        environment = {name: value for name, value in inherited if not name.startswith(("AWS_", "AZURE_", "GOOGLE_"))}
        environment |= cloud_mocks.machine_environment(self.mock.url, "instance profile", self.folder / "token")
        environment |= dict.fromkeys(
            ["AWS_ENDPOINT_URL", "STORAGE_EMULATOR_HOST", "AZURE_STORAGE_ENDPOINT"], self.mock.url
        )
        environment |= {"HOME": str(self.folder), "STEVEDORE_LOG": "debug,h2=off,sled=off"}
        self.server.environment = environment | (variables or {})
        self.stack.enter_context(self.server)
        Http(self.server).data(f"CREATE STAGE IF NOT EXISTS landing URL = 'fs://{self.files}/' {CSV}")
        return self


@contextlib.contextmanager
def new_site(folder):
    with contextlib.ExitStack() as stack:
        yield Site(stack, folder)


class Lake:
    """A session, and a test's own names for a catalog, a namespace in it, and a directory of the stage."""

    def __init__(self, site, connection, client):
        number = next(numbers)
        self.site, self.connection, self.client = site, connection, client
        self.catalog, self.namespace = f"lake{number}", f"sales{number}"
        self.database = f"{self.catalog}.{self.namespace}"
        self.t, self.stage = f"{self.database}.t", f"@landing/{number}/"
        self.files = site.files / str(number)
        self.files.mkdir()
        client.create_namespace(self.namespace)

    def sql(self, text):
        return run(self.connection, text)

    def error(self, text):
        return error_of(self.connection, text)

    def attach(self, address, options=None, verb="CREATE CATALOG"):
        self.sql(create_catalog(self.catalog, address, options, verb))

    def attach_error(self, address, options=None):
        error = self.error(create_catalog(self.catalog, address, options))
        assert self.catalog not in column(self.sql("SHOW CATALOGS"))
        return error

    def create(self, schema=ID, name="t", **arguments):
        return self.client.create_table((self.namespace, name), schema, **arguments)

    def table(self, name="t"):
        return self.client.load_table((self.namespace, name))

    def put(self, name, *lines):
        (self.files / name).write_text("".join(f"{line}\n" for line in lines))

    def copy(self, options="", table=None):
        """Returns the names of the files that were read."""
        rows = self.sql(f"COPY INTO {table or self.t} FROM {self.stage} {options}")
        return [Path(row["File"]).name for row in rows]

    def copy_error(self, options=""):
        return self.error(f"COPY INTO {self.t} FROM {self.stage} {options}")

    def ids(self, relation=None):
        return column(self.sql(f"SELECT id FROM {relation or self.t} ORDER BY id"))


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    with JavaCatalog(tmp_path_factory.mktemp("java") / "tables") as catalog:
        yield catalog


@pytest.fixture
def proxy(java):
    with CatalogProxy(java.url) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def site(tmp_path_factory, java):
    with new_site(tmp_path_factory.mktemp("site")) as site:
        yield site.start(allow_fs=[java.folder])


@pytest.fixture
def own_site(tmp_path):
    with new_site(tmp_path) as site:
        yield site


@pytest.fixture
def detached(site, java):
    """The catalog has not been created in Stevedore yet."""
    with site.server.connect() as connection:
        yield Lake(site, connection, java.client())


@pytest.fixture
def lake(detached, java):
    detached.attach(java.url)
    return detached


@contextlib.contextmanager
def held_load(lake):
    """A load of the row 1 that does not finish reading its file until the block ends. Yields its future."""
    is_reading, may_continue = threading.Event(), threading.Event()

    def serve(request):
        if request.method == "GET":
            is_reading.set()
            may_continue.wait()
        return 200, {"content-length": "2"}, b"1\n"

    with cloud_mocks.serving(serve) as source, lake.site.server.connect() as connection, ThreadPoolExecutor() as pool:
        load = pool.submit(run, connection, f"COPY INTO {lake.t} FROM '{source.url}/held.csv' {CSV}")
        try:
            wait_until(lambda: is_reading.is_set() or load.done())
            assert not load.done(), load.result()
            yield load
        finally:
            may_continue.set()


def test_the_first_example_of_the_guide_loads_each_file_once(own_site, java, proxy):
    proxy.on(lambda request: "oauth" in request.path, lambda _: json_response({"access_token": "a"}))
    own_site.start(allow_fs=[java.folder])
    (own_site.files / "a.csv").write_text("id,amount\n1,9.99\n")
    page = test_docs.DOCS / "guide/external-catalogs.md"
    example = [sql for _, sql, *_ in test_docs.statements(page, ["no-run"])][:4]
    example[0], address = example[0].split("https://catalog.example.com/api/catalog")
    example[0] += proxy.url + address
    with own_site.server.connect() as connection:
        assert [run(connection, sql) for sql in example][-1][0]["Rows_loaded"] == 1
        assert run(connection, example[-1]) == []
    assert scan(java.client().load_table("sales.orders")) == [{"id": 1, "amount": Decimal("9.99")}]


def test_catalogs_are_created_listed_replaced_and_dropped(detached, java, proxy):
    lake, name = detached, detached.catalog
    lake.sql(f"CREATE CATALOG {name} TYPE = ICEBERG CONNECTION = (type = 'rest', Uri = '{java.url}/')")
    assert "ALREADY_EXISTS" in lake.error(create_catalog(name, java.url))
    lake.attach(proxy.url, verb="CREATE CATALOG IF NOT EXISTS")
    assert {"default", name} <= set(column(lake.sql("SHOW CATALOGS")))
    assert lake.sql(f"SHOW CATALOGS LIKE '%{name[1:]}'") == [{"Catalogs": name}]
    [shown] = lake.sql(f"SHOW CREATE CATALOG {name}")
    assert list(shown) == ["Catalog", "Type", "Option"]
    assert (shown["Catalog"], shown["Type"].lower()) == (name, "iceberg") and java.url in shown["Option"]
    lake.attach(proxy.url, verb="CREATE OR REPLACE CATALOG")
    assert proxy.url in lake.sql(f"SHOW CREATE CATALOG {name}")[0]["Option"]
    lake.sql(f"DROP CATALOG {name}")
    lake.sql(f"DROP CATALOG IF EXISTS {name}")
    assert lake.sql(f"SHOW CATALOGS LIKE '{name}'") == []
    for sql in ("DROP CATALOG {}", "SHOW CREATE CATALOG {}", "USE CATALOG {}", "SELECT * FROM {}.a.b"):
        assert f"catalog '{name}' does not exist" in lake.error(sql.format(name))
    assert {request.method for request in proxy.requests} == {"GET"}


def test_the_default_catalog_cannot_be_replaced_or_dropped(lake, java):
    for name in ("default", "stevedore"):
        assert "built-in" in lake.error(create_catalog(name, java.url, verb="CREATE OR REPLACE CATALOG"))
        assert "built-in" in lake.error(f"DROP CATALOG {name}")
    assert "default" in column(lake.sql("SHOW DATABASES FROM default"))


@pytest.mark.parametrize(
    ("definition", "named"),
    [
        ("TYPE = HIVE CONNECTION = (ADDRESS = '{url}')", "hive"),
        ("TYPE = ICEBERG CONNECTION = (TYPE = 'glue' ADDRESS = '{url}')", "glue"),
        ("TYPE = ICEBERG CONNECTION = (WAREHOUSE = 'w')", "address"),
        ("TYPE = ICEBERG CONNECTION = (ADDRESS = 'ftp://127.0.0.1/')", "http"),
        ("TYPE = ICEBERG CONNECTION = (ADDRESS = '{url}' DEFAULT_LOCATION = 'tables')", "default_location"),
        ("TYPE = ICEBERG CONNECTION = (ADDRESS = '{url}' TOKNE = 'hush')", "tokne"),
        ("TYPE = ICEBERG CONNECTION = (ADDRESS = '{url}' TOKEN = 'hush' CREDENTIAL = 'a:hush')", "credential"),
        ("TYPE = ICEBERG CONNECTION = (ADDRESS = '{url}' \"rest.auth.type\" = 'kerberos')", "sigv4"),
        ("TYPE = ICEBERG CONNECTION = (ADDRESS = '{url}' \"rest.auth.type\" = 'google')", "connection_name"),
        ("TYPE = ICEBERG CONNECTION = (ADDRESS = '{url}' ACCESS_DELEGATION = 'remote-signing')", "vended-credentials"),
        ("TYPE = ICEBERG CONNECTION = (ADDRESS = '{url}' CONNECTION_NAME = 'absent')", "absent"),
        ("TYPE = ICEBERG CONNECTION = (ADDRESS = '{url}' \"header.a b\" = 'hush')", "header"),
    ],
    ids=lambda value: value if " " not in value else "",
)
def test_an_invalid_definition_is_rejected_by_name(detached, java, definition, named):
    error = detached.error(f"CREATE CATALOG {detached.catalog} {definition.format(url=java.url)}")
    assert has(error, named) and "hush" not in error, error
    assert detached.catalog not in column(detached.sql("SHOW CATALOGS"))


def test_a_wrong_address_is_named_and_does_not_replace_a_working_one(detached, java):
    closed = f"127.0.0.1:{free_port()}"
    assert closed in detached.attach_error(f"http://{closed}")
    for response in ((404, {}, b""), (200, {}, b"<html>Sign in</html>")):
        with cloud_mocks.serving(lambda _, response=response: response) as other:
            assert "ADDRESS" in detached.attach_error(other.url)
    detached.attach(java.url)
    assert closed in detached.error(
        create_catalog(detached.catalog, f"http://{closed}", verb="CREATE OR REPLACE CATALOG")
    )
    assert detached.namespace in column(detached.sql(f"SHOW DATABASES IN {detached.catalog}"))


def test_the_warehouse_selects_the_prefix_of_later_requests(detached, proxy):
    prefix = "catalogs/arn%3Aaws%2Fbucket"

    def without_prefix(request):
        request.path = request.path.replace(f"/{prefix}/", "/")
        return proxy.forward(request)

    config = json_response({"defaults": {}, "overrides": {"prefix": prefix}})
    proxy.on(lambda request: request.path.startswith("/v1/config"), lambda _: config)
    proxy.on(lambda request: request.path.startswith(f"/v1/{prefix}/"), without_prefix)
    proxy.on(lambda _: True, lambda request: error_response(400, f"no prefix in {request.path}"))
    detached.attach(proxy.url, {"warehouse": "1:a/b c&d"})
    detached.sql(f"CREATE TABLE {detached.t} AS SELECT 1 AS id")
    assert ids(detached.table()) == [1]
    assert parse_qsl(urlsplit(proxy.requests[0].path).query) == [("warehouse", "1:a/b c&d")]


def test_listings_follow_page_tokens(detached, proxy):
    def page(request):
        number = int(dict(parse_qsl(urlsplit(request.path).query)).get("pageToken") or 0)
        tables = [{"namespace": [detached.namespace], "name": f"n{number}"}]
        content = {"identifiers": tables} if "/tables" in request.path else {"namespaces": [[f"n{number}"]]}
        return json_response(content | {"next-page-token": str(number + 1) if number < 2 else None})

    proxy.on(lambda request: "parent=" in request.path, lambda _: json_response({"namespaces": []}))
    proxy.on(lambda request: urlsplit(request.path).path.endswith(("/tables", "/namespaces")), page)
    detached.attach(proxy.url)
    for sql in (f"SHOW DATABASES FROM {detached.catalog}", f"SHOW TABLES FROM {detached.database}"):
        assert column(detached.sql(sql)) == ["n0", "n1", "n2"]


def test_use_selects_the_catalog_and_the_database(lake):
    lake.create().append(pa.table({"id": [1]}))
    lake.sql(f"CREATE DATABASE {lake.namespace}")
    lake.sql(f"CREATE TABLE {lake.namespace}.t AS SELECT 2 AS id")
    assert lake.sql(f"SHOW DATABASES FROM {lake.catalog} LIKE 'nothing%'") == []
    for verb in ("USE", "SET"):
        lake.sql(f"{verb} CATALOG {lake.catalog}")
        assert (lake.ids(f"{lake.namespace}.t"), lake.ids(f"default.{lake.namespace}.t")) == ([1], [2])
        assert lake.sql("SHOW DATABASES") == lake.sql(f"SHOW DATABASES IN {lake.catalog}")
        lake.sql(f"USE {lake.namespace}")
        assert lake.ids("t") == [1] and column(lake.sql("SHOW TABLES")) == ["t"]
        for view in ("system.tables WHERE database", "information_schema.tables WHERE table_schema"):
            assert column(lake.sql(f"SELECT count(*) FROM {view} LIKE '%{lake.namespace}'")) == [1]
        lake.sql(f"{verb} CATALOG default")
        assert lake.ids(f"{lake.namespace}.t") == [2]
    lake.sql(f"USE {lake.database}")
    assert has(lake.error("USE absent"), "NOT_FOUND", "absent")
    lake.put("a.csv", 3)
    assert lake.copy(table="t") == ["a.csv"] and ids(lake.table()) == [1, 3]
    assert column(lake.sql("SELECT rows_loaded FROM copy_history('t')")) == [1]


def test_the_catalog_stays_selected_in_a_session_over_http(lake):
    lake.create().append(pa.table({"id": [1]}))
    http = Http(lake.site.server)
    session = http.pages_from(http.start(f"USE {lake.database}"))[-1]["session"]
    assert http.data("SELECT id FROM t", session=session) == [["1"]]


def test_nested_namespaces_and_unusual_names(lake):
    nested = f'{lake.catalog}."{lake.namespace}.eu"'
    lake.sql(f"CREATE DATABASE {nested}")
    lake.put("a.csv", 1)
    for name in ("orders", "Größe 1+1 %41"):
        lake.sql(f'CREATE TABLE {nested}."{name}" (id INT)')
        assert lake.copy(table=f'{nested}."{name}"') == ["a.csv"] and lake.ids(f'{nested}."{name}"') == [1]
        assert ids(lake.client.load_table((lake.namespace, "eu", name))) == [1]
    assert sorted(column(lake.sql(f"SHOW TABLES FROM {nested}"))) == ["Größe 1+1 %41", "orders"]


def test_a_quoted_database_name_with_a_dot_refers_to_the_catalog_and_hides_nothing(detached, java):
    lake = detached
    lake.sql(f'CREATE DATABASE "{lake.database}"')
    assert lake.database in lake.attach_error(java.url)
    lake.sql(f'DROP DATABASE "{lake.database}"')
    lake.attach(java.url)
    lake.sql(f'CREATE TABLE "{lake.database}".t AS SELECT 1 AS id')
    assert ids(lake.table()) == [1]


def test_databases_and_tables_are_created_and_described(lake):
    database = f"{lake.database}_new"
    lake.sql(f"CREATE DATABASE {database}")
    lake.sql(f"CREATE DATABASE IF NOT EXISTS {database}")
    assert "ALREADY_EXISTS" in lake.error(f"CREATE DATABASE {database}")
    assert column(lake.sql(f"SHOW DATABASES FROM {lake.catalog} LIKE '{lake.namespace}%new'")) == [
        f"{lake.namespace}_new"
    ]
    definition = "(id BIGINT NOT NULL, at TIMESTAMP COMMENT 'when', n TINYINT DEFAULT 7) PARTITION BY (day(at))"
    lake.sql(f"CREATE TABLE {lake.t} {definition}")
    lake.sql(f"CREATE TABLE IF NOT EXISTS {lake.t} (other INT)")
    assert "ALREADY_EXISTS" in lake.error(f"CREATE TABLE {lake.t} (other INT)")
    table = lake.table()
    fields = [(field.name, str(field.field_type), field.required, field.doc) for field in table.schema().fields]
    assert fields == [("id", "long", True, None), ("at", "timestamptz", False, "when"), ("n", "int", False, None)]
    assert table.format_version == 2 and [field.transform for field in table.spec().fields] == [DayTransform()]

    own = f"default.default.{lake.namespace}"
    lake.sql(f"CREATE TABLE {own} {definition}")
    lake.sql(f"CREATE TABLE {lake.database}.from_own LIKE {own}")
    lake.sql(f"CREATE TABLE {own}_2 LIKE {lake.t}")
    for name in (lake.t, f"{lake.database}.from_own", f"{own}_2"):
        for verb in ("DESC", "SHOW COLUMNS FROM"):
            assert lake.sql(f"{verb} {name}") == lake.sql(f"{verb} {own}")
    assert has(str(lake.sql(f"SHOW CREATE TABLE {lake.t}")), "BIGINT NOT NULL", "DEFAULT 7", "PARTITION BY")
    assert column(lake.sql(f"SHOW TABLES FROM {lake.database}")) == ["from_own", "t"]
    assert column(lake.sql(f"SHOW TABLES FROM {lake.database} LIKE 'f%'")) == ["from_own"]
    lake.sql(f"INSERT INTO {lake.t} (id) VALUES (1)")
    assert scan(table) == [{"id": 1, "at": None, "n": 7}]


def test_a_missing_table_or_database_is_named(lake):
    for sql in ("SELECT * FROM {}", "DESC {}", "INSERT INTO {} VALUES (1)", "COPY INTO {} FROM @landing"):
        assert has(lake.error(sql.format(lake.t)), "NOT_FOUND", lake.t)
    for sql in ("SHOW TABLES FROM {}", "CREATE TABLE {}.t (id INT)", "USE {}"):
        assert has(lake.error(sql.format(f"{lake.catalog}.absent")), "NOT_FOUND", "absent")
    lake.sql(f"ALTER TABLE IF EXISTS {lake.t} ADD COLUMN n INT")


def test_default_location_places_new_tables(detached, java):
    detached.attach(java.url, {"default_location": f"{java.warehouse}/chosen/"})
    detached.sql(f"CREATE TABLE {detached.t} AS SELECT 1 AS id")
    assert detached.table().location() == f"{java.warehouse}/chosen/{detached.namespace}/t"
    assert ids(detached.table()) == [1]


def test_create_table_as_leaves_an_empty_table_if_the_query_fails(lake):
    lake.sql(f"CREATE TABLE {lake.t} AS SELECT number::BIGINT AS id FROM numbers(3)")
    lake.sql(f"CREATE TABLE IF NOT EXISTS {lake.t} AS SELECT 9 AS id")
    assert ids(lake.table()) == [0, 1, 2]
    lake.put("a.csv", 1, "x")
    assert "'x'" in lake.error(f"CREATE TABLE {lake.database}.bad AS SELECT $1::INT AS id FROM {lake.stage}")
    assert ids(lake.table("bad")) == []


def test_a_load_skips_loaded_files_and_records_its_history(lake):
    table = lake.create()
    lake.put("a.csv", 1, 2)
    assert lake.copy() == ["a.csv"]
    first = table.refresh().current_snapshot()
    assert lake.copy() == [] and table.refresh().snapshots() == [first]
    table.append(pa.table({"id": [3]}))
    lake.put("a.csv", 1, 2, 99)
    lake.put("b.csv", 4)
    assert lake.copy("ON_CHANGE = SKIP") == ["b.csv"]
    assert ids(table) == lake.ids() == [1, 2, 3, 4]
    history = lake.sql(f"SELECT * FROM copy_history('{lake.t}')")
    statuses = sorted((Path(row["file_name"]).name, row["status"]) for row in history)
    assert statuses == [("a.csv", "changed"), ("a.csv", "loaded"), ("b.csv", "loaded")]
    assert first.summary["stevedore.commit.jobs"] == history[-1]["job_id"]
    where = f"database = '{lake.database}' AND table_name = 't' AND status = 'loaded'"
    loaded = column(lake.sql(f"SELECT snapshot_id FROM system.load_history WHERE {where} ORDER BY file_name"))
    assert list(map(int, loaded)) == [first.snapshot_id, table.current_snapshot().snapshot_id]
    warnings = lake.sql(f"SELECT code FROM system.load_warnings WHERE database = '{lake.database}'")
    assert column(warnings) == ["skipped_change"]
    assert column(lake.sql(f"SELECT row_count FROM system.snapshots('{lake.t}')")) == [4, 3, 2]
    assert column(lake.sql(f"SELECT phase FROM system.jobs WHERE id = '{history[-1]['job_id']}'")) == ["committed"]
    assert len([key for key in table.properties if key.startswith("stevedore.commit.")]) == 1
    assert {path.name for path in Path(urlsplit(table.location()).path).iterdir()} == {"data", "metadata"}


def test_copy_options_apply(lake):
    table = lake.create()
    lake.put("a.csv", 1)
    lake.put("b.csv", 2, "x")
    lake.put("c.csv", 3)
    assert has(lake.copy_error(), "b.csv", "'x'")
    wait_until(lambda: not list(Path(urlsplit(table.location()).path).rglob("*.parquet")))
    [bad] = lake.sql(f"COPY INTO {lake.t} FROM {lake.stage} VALIDATION_MODE = RETURN_ERRORS")
    plan = lake.sql(f"EXPLAIN COPY INTO {lake.t} FROM {lake.stage}")
    assert [(row["status"], row["number"]) for row in plan if row["section"] == "files"] == [("new", 3)]
    assert bad["value"] == "x" and table.refresh().snapshots() == []
    assert lake.copy("MAX_FILES = 1") == ["a.csv"]
    assert lake.copy("PATTERN = 'b.*' ON_ERROR = SKIP_FILE") == ["b.csv"] and ids(table) == [1]
    assert lake.copy("ON_ERROR = CONTINUE PURGE = TRUE") == ["b.csv", "c.csv"] and ids(table) == [1, 2, 3]
    assert not (lake.files / "c.csv").exists()
    assert lake.copy("FILES = ('a.csv') FORCE = TRUE") == ["a.csv"]
    lake.sql(f"COPY INTO {lake.t} (id) FROM (SELECT $1::INT * 10 FROM {lake.stage}a.csv) FORCE = TRUE")
    assert ids(table) == [1, 1, 2, 3, 10]


def test_a_file_without_rows_is_recorded_as_loaded(lake):
    table = lake.create()
    lake.put("a.csv", 1)
    lake.sql(f"COPY INTO {lake.t} FROM (SELECT $1 FROM {lake.stage} WHERE $1::INT > 1)")
    assert lake.copy() == [] and ids(table) == []


def test_inserts_run_once_per_idempotency_key(lake):
    table = lake.create()
    lake.put("a.csv", 3)
    for _ in range(2):
        lake.sql(f"/* idempotency_key = {lake.catalog} */ INSERT INTO {lake.t} VALUES (1)")
    run(lake.connection, f"INSERT INTO {lake.t} VALUES (?)", [2])
    lake.sql(f"INSERT INTO {lake.t} FROM {lake.stage}")
    lake.sql(f"INSERT INTO {lake.t} SELECT id + 10 FROM {lake.t}")
    assert ids(table) == [1, 2, 3, 11, 12, 13]


def test_concurrent_loads_share_a_snapshot(detached, proxy):
    lake, table = detached, detached.create()
    lake.attach(proxy.url)

    def wait_for_the_others(request):
        waiting = f"SELECT count(*) FROM system.jobs WHERE phase = 'committing' AND table_name = '{lake.t}'"
        wait_until(lambda: Http(lake.site.server).data(waiting) == [["4"]])
        return proxy.forward(request)

    proxy.on(lambda request: request.snapshot, wait_for_the_others, times=1)
    statements = [f"INSERT INTO {lake.t} VALUES ({number})" for number in range(4)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(Http(lake.site.server).data, statements))
    assert ids(table) == [0, 1, 2, 3] and len(table.snapshots()) <= 2
    assert sum(len(snapshot.summary["stevedore.commit.jobs"].split(",")) for snapshot in table.snapshots()) == 4


def race(lake, table):
    """Four loads of the same files run while PyIceberg appends. Every row must appear once."""
    for number in range(12):
        lake.put(f"{number}.csv", number)

    def load():
        while Http(lake.site.server).data(f"COPY INTO {lake.t} FROM {lake.stage} MAX_FILES = 1"):
            pass

    table.transaction().set_properties({"commit.retry.num-retries": "100"}).commit_transaction()
    with ThreadPoolExecutor(4) as pool:
        loads = [pool.submit(load) for _ in range(4)]
        for number in range(12, 16):
            table.append(pa.table({"id": [number]}))
        for finished in loads:
            finished.result()
    lake.copy()
    assert ids(table) == lake.ids() == list(range(16))


def test_loads_race_each_other_and_pyiceberg(lake):
    race(lake, lake.create())


def test_queries_join_catalogs_travel_in_time_and_unload(lake, java):
    table = lake.create()
    table.append(pa.table({"id": [1, 2]}))
    first = table.current_snapshot()
    table.append(pa.table({"id": [3]}))
    table.delete("id = 1")
    own, second = lake.namespace, f"{lake.catalog}_second"
    lake.sql(create_catalog(second, java.url))
    lake.sql(f"CREATE TABLE {own} AS SELECT id + 1 AS id FROM {lake.t}")
    joined = f"{lake.t} a JOIN {own} b ON a.id = b.id JOIN {second}.{lake.namespace}.t c ON a.id = c.id"
    assert lake.sql(f"SELECT a.id FROM {joined}") == [{"id": 3}]
    assert lake.ids(f"{lake.t} AT (SNAPSHOT => '{first.snapshot_id}')") == [1, 2]
    committed = datetime.fromtimestamp(first.timestamp_ms / 1000, timezone.utc).isoformat()
    assert lake.ids(f"{lake.t} AT (TIMESTAMP => '{committed}')") == [1, 2]
    lake.sql(f"CREATE VIEW {own}_view AS SELECT id FROM {lake.t}")
    table.append(pa.table({"id": [4]}))
    assert lake.ids(f"{own}_view") == [2, 3, 4]
    lake.sql(f"COPY INTO {lake.stage} FROM {lake.t} FILE_FORMAT = (TYPE = PARQUET)")
    assert sorted(pq.read_table(lake.files)["id"].to_pylist()) == [2, 3, 4]
    lake.sql(f"MERGE INTO {own} a USING {lake.t} b ON a.id = b.id WHEN NOT MATCHED THEN INSERT *")
    assert lake.ids(own) == [2, 3, 4]


def test_stevedore_load_creates_the_table_and_skips_loaded_files(lake, tmp_path):
    def load(path, *arguments):
        done = lake.site.server.load(path, "--into", lake.t, *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    lake.put("a.csv", "id,name", "1,Ada")
    (tmp_path / "uploaded.csv").write_text("name,id\nGrace,2\n")
    load(lake.files, "--dry-run")
    missing = lake.site.server.load(lake.files, "--into", f"{lake.catalog}.absent.t").stderr
    assert "absent' does not exist" in missing, missing
    assert lake.site.server.load(lake.files, "--into", lake.t, "--no-create").returncode == 1
    assert lake.client.list_tables(lake.namespace) == []
    assert f"created table {lake.t}" in load(lake.files, "--partition-by", "name")
    for path in (tmp_path / "uploaded.csv", tmp_path / "uploaded.csv", lake.files):
        load(path)
    assert lake.copy() == []
    assert scan(lake.table()) == [{"id": 1, "name": "Ada"}, {"id": 2, "name": "Grace"}]
    assert [field.name for field in lake.table().spec().fields] == ["name"]


def test_an_external_table_remembers_that_it_flattens(lake):
    for number in (1, 2):
        lake.put(f"{number}.ndjson", f'{{"user": {{"id": {number}}}}}')
        done = lake.site.server.load(lake.files, "--into", lake.t)
        assert done.returncode == 0, done.stderr
    assert sorted(row["user__id"] for row in lake.table().scan().to_arrow().to_pylist()) == [1, 2]


def test_stevedore_load_chooses_types_that_fit_late_records(lake):
    lake.put("a.csv", "id,amount", *(f"{number},1" for number in range(3000)), "3000,2.5")
    done = lake.site.server.load(lake.files, "--into", lake.t)
    assert done.returncode == 0, done.stderr
    assert [row["amount"] for row in scan(lake.table())] == [1] * 3000 + [2.5]


def test_a_task_loads_into_the_catalog_that_was_current_at_its_creation(lake):
    table, task = lake.create(), lake.catalog
    lake.sql(f"USE {lake.database}")
    lake.sql(f"CREATE TASK {task} AS COPY INTO t FROM {lake.stage}")
    lake.sql("USE default.default")

    def states():
        return column(lake.sql(f"SELECT coalesce(exception_text, state) FROM task_history('{task}')"))

    for number in (1, 2):
        lake.put(f"{number}.csv", number)
        lake.sql(f"EXECUTE TASK {task}")
        wait_until(lambda runs=number: len(set(states()) & {"SCHEDULED", "EXECUTING"}) == 0 and len(states()) == runs)
    assert states() == ["SUCCEEDED"] * 2 and ids(table) == [1, 2]


def test_alter_table_changes_columns_and_options(lake):
    lake.sql(f"CREATE TABLE {lake.t} (id INT NOT NULL, old VARCHAR, unused INT)")
    lake.sql(f"INSERT INTO {lake.t} VALUES (1, 'a', 0)")
    for change in (
        "ADD COLUMN place TUPLE(x INT, y INT)",
        "RENAME COLUMN old TO name",
        "DROP COLUMN unused",
        "MODIFY COLUMN id BIGINT",
        "SET OPTIONS (TARGET_FILE_SIZE = 2097152)",
    ):
        lake.sql(f"ALTER TABLE {lake.t} {change}")
    lake.sql(f"INSERT INTO {lake.t} VALUES (5000000000, 'b', (3, 4))")
    expected = [{"id": 1, "name": "a", "place": None}, {"id": 5_000_000_000, "name": "b", "place": {"x": 3, "y": 4}}]
    assert scan(lake.table()) == lake.sql(f"SELECT * FROM {lake.t} ORDER BY id") == expected
    assert lake.table().properties["stevedore.option.target_file_size"] == "2097152"
    assert "NOT NULL" in lake.error(f"ALTER TABLE {lake.t} ADD COLUMN required INT NOT NULL")


def test_schema_evolution_follows_only_files_that_load(lake):
    table, ndjson = lake.create(), "FILE_FORMAT = (TYPE = NDJSON)"
    lake.sql(f"ALTER TABLE {lake.t} SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = TRUE)")
    lake.put("a.ndjson", '{"id": 1, "name": "Ada"}')
    assert lake.copy(ndjson) == ["a.ndjson"]
    table.refresh().update_schema().add_column("theirs", StringType()).commit()
    lake.put("b.ndjson", '{"id": "x", "name": null, "score": 2.5, "theirs": "t"}')
    error = lake.copy_error(ndjson)
    assert "b.ndjson" in error and "'x'" in error
    assert scan(table) == [{"id": 1, "name": "Ada", "theirs": None}]
    lake.put("b.ndjson", '{"id": 2, "name": null, "score": 2.5, "theirs": "t"}')
    assert lake.copy(ndjson) == ["b.ndjson"]
    assert scan(table)[1:] == [{"id": 2, "name": None, "theirs": "t", "score": 2.5}]
    lake.sql(f"ALTER TABLE {lake.t} ADD COLUMN place TUPLE(x INT)")
    lake.put(
        "c.ndjson", '{"id": 3, "name": null, "score": null, "theirs": null, "place": {"x": 5000000000, "y": true}}'
    )
    lake.put("d.ndjson", '{"id": "x", "place": {"z": 1}, "junk": 1}')
    lake.copy(f"{ndjson} ON_ERROR = SKIP_FILE")
    place = {"x": 5_000_000_000, "y": True}
    assert scan(table)[2:] == [{"id": 3, "name": None, "theirs": None, "score": None, "place": place}]


def test_a_load_follows_the_partitioning_and_paths_of_pyiceberg(lake, java):
    schema = pa.schema({"id": pa.int64(), "at": pa.timestamp("us", "UTC"), "city": pa.string()})
    data_path = f"{java.warehouse}/{lake.namespace}-data"
    metadata_path = f"{java.warehouse}/{lake.namespace}-metadata"
    table = lake.create(schema, properties={"write.data.path": data_path, "write.metadata.path": metadata_path})
    table.update_spec().add_field("at", DayTransform(), "day").add_field("city", IdentityTransform()).commit()
    lake.put("a.csv", "1,2024-05-01 10:00:00,Oslo", "2,2024-05-02 10:00:00,a/b", "3,2024-05-02 11:00:00,\\N")
    lake.copy()
    with table.refresh().update_spec() as spec:
        spec.remove_field("city").add_field("id", BucketTransform(4)).add_field("city", TruncateTransform(1), "c")
    lake.put("b.csv", "4,2024-05-01 12:00:00,Oslo")
    lake.copy()
    assert ids(table) == lake.ids() == [1, 2, 3, 4]
    files = [task.file for task in table.scan().plan_files()]
    assert sorted(file.spec_id for file in files) == [1, 1, 1, 2]
    assert all(file.file_path.startswith(f"{data_path}/") for file in files)
    assert table.current_snapshot().manifest_list.startswith(f"{metadata_path}/")
    filters = {"city = 'Oslo'": [1, 4], "city IS NULL": [3], "id = 4": [4], "at >= '2024-05-02T00:00:00+00:00'": [2, 3]}
    for condition, expected in filters.items():
        assert sorted(table.scan(row_filter=condition).to_arrow()["id"].to_pylist()) == expected


def test_every_type_of_pyiceberg_is_loaded(lake):
    row = {
        "id": 1,
        "flag": True,
        "ratio": 0.5,
        "price": Decimal("1.25"),
        "day": date(2024, 5, 1),
        "clock": time(12, 30),
        "local": datetime(2024, 5, 1, 10),
        "at": datetime(2024, 5, 1, 10, tzinfo=timezone.utc),
        "bytes": b"\x00\xff",
        "tags": ["a", None],
        "place": {"x": 1, "names": ["b"]},
    }
    rows = pa.Table.from_pylist([row])
    rows = rows.append_column("counts", pa.array([[("k", 1)]], pa.map_(pa.string(), pa.int64())))
    rows = rows.append_column("fixed", pa.array([b"abc"], pa.binary(3)))
    rows = rows.append_column("key", pa.array([uuid.UUID(int=7).bytes], pa.uuid()))
    table = lake.create(rows.schema)
    pq.write_table(rows, lake.files / "a.parquet")
    lake.copy("FILE_FORMAT = (TYPE = PARQUET)")
    assert scan(table) == rows.to_pylist()


def test_a_version_3_table_gets_row_ids(lake):
    table = lake.create(properties={"format-version": "3"})
    for name, lines in {"a.csv": [1, 2], "b.csv": [3]}.items():
        lake.put(name, *lines)
        assert lake.copy() == [name]
    assert ids(table) == lake.ids() == [1, 2, 3]
    assert table.format_version == 3 and table.metadata.next_row_id == 3
    assert [snapshot.first_row_id for snapshot in table.snapshots()] == [0, 2]


@pytest.mark.parametrize(
    ("version", "kind", "named"),
    [
        (1, "string", "version 1"),
        (3, "variant", "variant"),
        (3, "timestamp_ns", "timestamp_ns"),
        (3, "unknown", "unknown"),
    ],
)
def test_an_unsupported_table_is_rejected_by_name(lake, java, version, kind, named):
    rest = test_catalog.Rest(lake.site.server)
    rest.url, tables = java.url, f"/namespaces/{lake.namespace}/tables"
    fields = [*test_catalog.SCHEMA["fields"], {"id": 1, "name": "odd", "type": kind, "required": False}]
    schema, properties = {"type": "struct", "fields": fields}, {"format-version": str(version)}
    created = rest.ok("POST", tables, {"name": "t", "schema": schema, "properties": properties})
    lake.put("a.csv", "1,")
    assert has(error := lake.copy_error(), "NOT_IMPLEMENTED", named), error
    assert rest.ok("GET", f"{tables}/t")["metadata-location"] == created["metadata-location"]
    assert column(lake.sql(f"SHOW TABLES FROM {lake.database}")) == ["t"]


@pytest.mark.parametrize(
    ("sql", "named"),
    [
        ("DELETE FROM {t}", "DELETE"),
        ("UPDATE {t} SET id = 2", "UPDATE"),
        ("MERGE INTO {t} a USING (SELECT 1 AS id) b ON a.id = b.id WHEN MATCHED THEN DELETE", "MERGE"),
        ("INSERT OVERWRITE {t} VALUES (2)", "OVERWRITE"),
        ("TRUNCATE TABLE {t}", "TRUNCATE"),
        ("REVERT FILE 'a.csv' IN {t}", "REVERT"),
        ("REVERT FILE 'a.csv' IN {t} DRY RUN", "REVERT"),
        ("COPY INTO {t} FROM @landing ON_CHANGE = REPLACE", "ON_CHANGE = REPLACE"),
        ("COPY INTO {t} FROM @landing ON_ERROR = CONTINUE REJECTS = {db}.r", "REJECTS"),
        ("OPTIMIZE TABLE {t}", "OPTIMIZE"),
        ("ALTER TABLE {t} SET OPTIONS (AUTO_OPTIMIZE = TRUE)", "AUTO_OPTIMIZE"),
        ("CREATE TABLE {db}.n (id INT) DATA_RETENTION_PERIOD_IN_HOURS = 1", "DATA_RETENTION"),
        ("UNDROP TABLE {db}.n", "UNDROP"),
        ("DROP DATABASE {db}", "DROP"),
        ("RENAME TABLE {t} TO {db}.n", "RENAME"),
        ("ALTER TABLE {t} RENAME TO n", "RENAME"),
        ("CREATE OR REPLACE TABLE {t} (id INT)", "REPLACE"),
        ("CREATE OR REPLACE TABLE {t} AS SELECT 2 AS id", "REPLACE"),
        ("CREATE OR REPLACE DATABASE {db}", "REPLACE"),
        ("CREATE VIEW {db}.n AS SELECT 1", "view"),
        ("CREATE STREAM default.default.n ON TABLE {t}", "stream"),
        ('CREATE TABLE {db}."a.b" (id INT)', "dot"),
    ],
)
def test_an_unsupported_statement_is_rejected_by_name(detached, proxy, sql, named):
    lake = detached
    lake.create()
    lake.attach(proxy.url)
    assert has(error := lake.error(sql.format(t=lake.t, db=lake.database)), "NOT_IMPLEMENTED", named), error
    assert {request.method for request in proxy.requests} <= {"GET", "HEAD"}


def test_transactions_and_bulk_ingestion_are_rejected(lake):
    table = lake.create()
    lake.put("a.csv", 1)
    for sql in (f"INSERT INTO {lake.t} VALUES (1)", f"COPY INTO {lake.t} FROM {lake.stage}", f"SELECT * FROM {lake.t}"):
        lake.sql("BEGIN")
        assert has(lake.error(sql), "not supported", "in a transaction")
        lake.sql("ROLLBACK")
    lake.sql(f"USE {lake.database}")
    for target in ({}, {"catalog_name": lake.catalog, "db_schema_name": lake.namespace}):
        with lake.connection.cursor() as cursor, pytest.raises(adbc_driver_manager.NotSupportedError, match="ingest"):
            cursor.adbc_ingest("t", pa.table({"id": [1]}), mode="create_append", **target)
    assert ids(table) == [] and lake.copy() == ["a.csv"]


def test_rows_have_sources_and_can_be_verified(lake):
    def verify():
        rows = lake.sql(f"VERIFY {lake.t} FROM {lake.stage}")
        return [(row["status"], row["rows_loaded"], row["rows_in_table"]) for row in rows]

    table = lake.create()
    lake.put("a.csv", 1, "bad", 2)
    assert verify() == [("not_loaded", 0, 0)]
    lake.copy("ON_ERROR = CONTINUE")
    table.refresh().append(pa.table({"id": [0]}))
    name = f"{lake.files.name}/a.csv"
    sources = lake.sql(f"SELECT source$file, source$row, * FROM {lake.t} ORDER BY id")
    assert [tuple(row.values()) for row in sources] == [(None, None, 0), (name, 1, 1), (name, 3, 2)]
    assert scan(table) == [{"id": 0}, {"id": 1}, {"id": 2}]
    assert verify() == [("ok", 2, 2)]

    lake.put("a.csv", 3)
    assert verify() == [("changed", 2, 2)]
    assert lake.copy("ON_CHANGE = APPEND") == ["a.csv"]
    assert verify() == [("ok", 3, 3)]
    table.refresh().delete("id < 3")
    assert verify() == [("rows_differ", 3, 1)]


def test_the_ledger_belongs_to_the_uuid(lake):
    table = lake.create()
    table.append(pa.table({"id": [0]}))
    before = table.current_snapshot().snapshot_id
    lake.put("a.csv", 1)
    lake.copy()
    table.refresh().manage_snapshots().rollback_to_snapshot(before).commit()
    accepted = "ON_WARNING = ABORT EXCEPT (rolled_back)"
    assert has(lake.copy_error(), "rolled the load back", accepted)
    assert lake.copy(accepted) == [] and lake.ids() == [0]
    lake.client.rename_table((lake.namespace, "t"), (lake.namespace, "renamed"))
    assert lake.copy(accepted, f"{lake.database}.renamed") == []
    lake.create()
    assert lake.copy() == ["a.csv"] and ids(lake.table()) == [1]
    lake.client.drop_table((lake.namespace, "t"))
    table = lake.create()
    assert lake.sql(f"SELECT * FROM copy_history('{lake.t}')") == []
    assert lake.copy() == ["a.csv"] and ids(table) == [1]


def test_clear_load_history_lets_deleted_rows_load_again(lake):
    table = lake.create()
    lake.put("a.csv", 1, 2)
    lake.copy()
    table.refresh().delete("id = 1")
    table.maintenance.expire_snapshots().older_than(datetime.now(timezone.utc)).commit()
    assert lake.copy() == []
    lake.sql(f"ALTER TABLE {lake.t} CLEAR LOAD HISTORY")
    assert ids(table) == [2] and lake.sql(f"SELECT * FROM copy_history('{lake.t}')") == []
    assert lake.copy() == ["a.csv"] and lake.copy() == [] and ids(table) == [1, 2, 2]


def test_clear_load_history_aborts_a_running_load(lake):
    table = lake.create()
    with held_load(lake) as load:
        lake.sql(f"ALTER TABLE {lake.t} CLEAR LOAD HISTORY")
    assert "history" in str(load.exception()).lower() and ids(table) == []


def test_a_running_load_prevents_drop_and_continues_after_replace(lake, proxy):
    table = lake.create()
    with held_load(lake) as load:
        assert has(lake.error(f"DROP CATALOG {lake.catalog}"), "cannot be dropped", lake.t)
        lake.attach(proxy.url, verb="CREATE OR REPLACE CATALOG")
    assert load.result()[0]["Rows_loaded"] == 1 and ids(table) == [1]
    assert any(request.snapshot for request in proxy.requests)


def test_the_history_survives_drop_catalog(lake, java):
    table = lake.create()
    lake.put("a.csv", 1)
    lake.copy()
    lake.sql(f"DROP CATALOG {lake.catalog}")
    lake.attach(java.url)
    lake.put("b.csv", 2)
    assert lake.copy() == ["b.csv"] and ids(table) == [1, 2]


def test_a_missing_marker_stops_loads_until_resolve_table(lake):
    table = lake.create()
    lake.put("a.csv", 1)
    lake.copy()
    [marker] = [key for key in table.refresh().properties if key.startswith("stevedore.commit.")]
    table.transaction().remove_properties(marker).commit_transaction()
    lake.put("b.csv", 2)
    assert "RESOLVE TABLE" in lake.copy_error()
    lake.sql(f"RESOLVE TABLE {lake.t}")
    assert lake.copy() == ["b.csv"] and ids(table) == [1, 2]


def test_two_clusters_have_separate_ledgers(lake, own_site, java):
    table = lake.create()
    other = Http(own_site.start(allow_fs=[java.folder, lake.files]).server)
    other.data(create_catalog(lake.catalog, java.url))
    for number in (1, 2):
        lake.put(f"{number}.csv", number)
        assert len(lake.copy()) == len(other.data(f"COPY INTO {lake.t} FROM 'fs://{lake.files}/' {CSV}")) == 1
    assert ids(table) == [1, 1, 2, 2]


def test_a_restart_keeps_the_catalog_and_its_history_and_no_file_holds_a_secret(own_site, java, proxy):
    secrets = {"token": "hush-token", "header.x-api-key": "hush-header", "s3.secret-access-key": "hush-key"}
    secrets |= {"aws_session_token": "hush-session", "s3.access-key-id": "id", "s3.endpoint": own_site.mock.url}
    with own_site.start(allow_fs=[java.folder]).server.connect() as connection:
        lake = Lake(own_site, connection, java.client())
        table = lake.create()
        lake.attach(proxy.url, secrets)
        lake.put("a.csv", 1)
        lake.copy()
        listings = (f"SHOW CREATE CATALOG {lake.catalog}", "SHOW JOBS", "SELECT * FROM system.audit_log")
        shown = str([lake.sql(sql) for sql in listings])
        assert "******" in shown and "hush" not in shown
        assert "hush" not in lake.error(create_catalog(lake.catalog, proxy.url, secrets))
    own_site.server.process.kill()
    own_site.server.process.wait()
    assert not [path for path in own_site.folder.rglob("*") if path.is_file() and b"hush" in path.read_bytes()]
    proxy.reset()
    with own_site.start(allow_fs=[java.folder]).server.connect() as lake.connection:
        lake.put("b.csv", 2)
        assert lake.copy() == ["b.csv"] and ids(table) == [1, 2]
    sent = {(request.headers["authorization"], request.headers["x-api-key"]) for request in proxy.requests}
    assert sent == {("Bearer hush-token", "hush-header")}


def test_the_egress_policy_covers_new_and_stored_catalogs(own_site, java, proxy):
    with own_site.start().server.connect() as connection:
        run(connection, create_catalog("stored", proxy.url))
    proxy.reset()
    oauth = {"credential": "a:b", "oauth2-server-uri": f"{own_site.mock.url}/token"}
    with own_site.start(private=False).server.connect() as connection:
        for sql in (
            create_catalog("new", proxy.url),
            create_catalog("new", proxy.url.replace("127.0.0.1", "localhost")),
            create_catalog("new", proxy.url, oauth),
            "SHOW DATABASES FROM stored",
        ):
            assert "egress policy" in error_of(connection, sql)
        run(connection, "DROP CATALOG stored")
    assert not proxy.requests and not own_site.mock.requests


def test_a_table_outside_the_allowed_directories_is_neither_read_nor_written(lake, tmp_path):
    table = lake.create(location=tmp_path.as_uri())
    table.append(pa.table({"id": [1]}))
    lake.create(name="elsewhere", properties={"write.data.path": tmp_path.as_uri()})
    before = set(tmp_path.rglob("*"))
    for sql in (
        f"SELECT * FROM {lake.t}",
        f"INSERT INTO {lake.t} VALUES (2)",
        f"INSERT INTO {lake.database}.elsewhere VALUES (2)",
    ):
        assert has(error := lake.error(sql), "UNAUTHORIZED", "allow"), error
    assert set(tmp_path.rglob("*")) == before


@pytest.fixture(scope="module")
def site_with_users(tmp_path_factory, java):
    with new_site(tmp_path_factory.mktemp("users")) as site:
        administrator = f"CREATE USER ada IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'"
        Http(site.start(allow_fs=[java.folder]).server).data(administrator)
        with site.server.connect({"username": "ada", "password": PASSWORD}) as site.ada:
            run(site.ada, f"CREATE USER bob IDENTIFIED BY '{PASSWORD}'")
            run(site.ada, "GRANT READ ON STAGE landing TO bob")
            with site.server.connect({"username": "bob", "password": PASSWORD}) as site.bob:
                yield site


@pytest.fixture
def users(site_with_users, java):
    """The administrator's view of a catalog with the tables `t` and `other`, and the connection of the user bob."""
    lake = Lake(site_with_users, site_with_users.ada, java.client())
    lake.attach(java.url)
    lake.create()
    lake.create(name="other")
    lake.put("a.csv", 1)
    return lake, site_with_users.bob


def is_denied(connection, sql):
    """Objects without any privilege appear not to exist."""
    error = error_of(connection, sql)
    return error.startswith("UNAUTHORIZED") or "does not exist" in error


@pytest.mark.parametrize(
    ("sql", "needed", "insufficient"),
    [
        ("SELECT * FROM {t}", "SELECT ON {t}", "INSERT ON {t}"),
        ("SELECT * FROM {t}", "SELECT ON {db}.*", "SELECT ON {db}.other"),
        ("SELECT * FROM {t}", "SELECT ON CATALOG {catalog}", "SELECT ON {catalog}.{catalog}.*"),
        ("SELECT * FROM {t}", "SELECT ON *.*", "INSERT ON *.*"),
        ("SELECT * FROM copy_history('{t}')", "SELECT ON {t}", "INSERT ON {t}"),
        ("SELECT * FROM system.snapshots('{t}')", "SELECT ON {t}", "SELECT ON {db}.other"),
        ("DESC {t}", "INSERT ON {t}", "INSERT ON {db}.other"),
        ("COPY INTO {t} FROM {stage}", "INSERT ON {t}", "SELECT ON CATALOG {catalog}"),
        ("INSERT INTO {t} VALUES (1)", "INSERT ON {db}.*", "SELECT ON {t}"),
        ("CREATE TABLE {db}.n (id INT)", "CREATE ON {db}.*", "INSERT ON {db}.*"),
        ("CREATE DATABASE {db}_new", "CREATE DATABASE ON CATALOG {catalog}", "CREATE ON {db}.*"),
        ("CREATE DATABASE {db}_new", "CREATE DATABASE ON *.*", "SELECT ON CATALOG {catalog}"),
        ("ALTER TABLE {t} ADD COLUMN n INT", "ALTER ON {t}", "INSERT ON {t}"),
        ("ALTER TABLE {t} CLEAR LOAD HISTORY", "ALTER ON {t}", "INSERT ON {t}"),
        ("RESOLVE TABLE {t}", "ALTER ON {t}", "INSERT ON {t}"),
        ("SHOW CREATE CATALOG {catalog}", "SUPER ON *.*", "ALL ON CATALOG {catalog}"),
        ("DROP CATALOG {catalog}", "SUPER ON *.*", "SELECT ON *.*"),
        (create_catalog("{catalog}_new", "{url}"), "SUPER ON *.*", "CREATE DATABASE ON *.*"),
    ],
)
def test_a_statement_needs_its_privilege(users, java, sql, needed, insufficient):
    lake, bob = users
    lake.client.create_namespace(lake.catalog)
    names = {"t": lake.t, "db": lake.database, "catalog": lake.catalog, "stage": lake.stage, "url": java.url}
    sql = sql.format(**names)
    with contextlib.ExitStack() as revocations:

        def grant(privilege):
            lake.sql(f"GRANT {privilege.format(**names)} TO bob")
            revocations.callback(lake.sql, f"REVOKE {privilege.format(**names)} FROM bob")

        grant(insufficient)
        assert is_denied(bob, sql)
        grant(needed)
        run(bob, sql)
    assert is_denied(bob, sql)


def test_a_user_sees_only_objects_with_a_privilege(users):
    lake, bob = users
    lake.copy()
    lake.copy(table=f"{lake.database}.other")
    assert lake.catalog not in column(run(bob, "SHOW CATALOGS"))
    assert is_denied(bob, f"USE CATALOG {lake.catalog}") and is_denied(bob, f"SHOW DATABASES FROM {lake.catalog}")
    lake.sql(f"GRANT SELECT ON {lake.t} TO bob")
    assert has(str(lake.sql("SHOW GRANTS FOR bob")), lake.catalog, lake.namespace)
    assert lake.catalog in column(run(bob, "SHOW CATALOGS"))
    assert column(run(bob, f"SHOW DATABASES FROM {lake.catalog}")) == [lake.namespace]
    assert column(run(bob, f"SHOW TABLES FROM {lake.database}")) == ["t"]
    assert column(run(bob, f"SELECT table_name FROM system.load_history WHERE database = '{lake.database}'")) == ["t"]
    api = Api(f"http://127.0.0.1:{lake.site.server.http_port}", "bob", PASSWORD)
    [file] = api.get("files", database=lake.database)["files"]
    assert (file["table"], file["status"]) == ("t", "loaded")
    all_files = Api(api.url, "ada", PASSWORD).get("files", database=lake.database)["files"]
    assert [file["revert_name"] for file in all_files] == [None, None]
    hidden, absent = (error_of(bob, f"SELECT * FROM {lake.database}.{name}") for name in ("other", "ghost"))
    assert hidden == absent.replace("ghost", "other")


def test_grants_follow_the_name_survive_replace_and_end_with_drop(users, java):
    lake, bob = users
    query = f"SELECT id FROM {lake.t}"
    lake.sql(f"CREATE ROLE {lake.catalog}")
    lake.sql(f"GRANT ROLE {lake.catalog} TO bob")
    lake.sql(f"GRANT SELECT ON {lake.t} TO ROLE {lake.catalog}")
    lake.client.rename_table((lake.namespace, "t"), (lake.namespace, "renamed"))
    lake.create().append(pa.table({"id": [7]}))
    assert is_denied(bob, f"SELECT id FROM {lake.database}.renamed")
    lake.attach(java.url, verb="CREATE OR REPLACE CATALOG")
    assert run(bob, query) == [{"id": 7}]
    lake.sql(f"DROP CATALOG {lake.catalog}")
    lake.attach(java.url)
    assert is_denied(bob, query)


def test_the_creator_of_a_table_does_not_own_it(users):
    lake, bob = users
    lake.sql(f"GRANT CREATE ON {lake.database}.* TO bob")
    run(bob, f"CREATE TABLE {lake.database}.mine (id INT)")
    assert is_denied(bob, f"SELECT * FROM {lake.database}.mine")
    assert "owner" in lake.error(f"GRANT OWNERSHIP ON {lake.t} TO bob").lower()


def test_a_view_reads_an_external_table_with_the_privileges_of_its_owner(users):
    lake, bob = users
    lake.copy()
    lake.sql(f"CREATE VIEW {lake.catalog}_view AS SELECT id FROM {lake.t}")
    lake.sql(f"GRANT SELECT ON {lake.catalog}_view TO bob")
    assert run(bob, f"SELECT * FROM {lake.catalog}_view") == [{"id": 1}] and is_denied(bob, f"SELECT * FROM {lake.t}")


def test_one_cluster_loads_into_the_rest_catalog_of_another(own_site, site_with_users):
    target, address = site_with_users, f"http://127.0.0.1:{site_with_users.server.http_port}/iceberg"
    own_site.start(allow_fs=[target.server.data_dir / "warehouse"])
    with own_site.server.connect() as connection:
        [token] = run(target.ada, "CREATE TOKEN pyiceberg")
        lake = Lake(own_site, connection, RestCatalog("target", uri=address, token=token["token_secret"]))
        assert has(lake.attach_error(address, {"credential": "nobody:wrong password"}), "credential")
        lake.attach(address, {"credential": f"ada:{PASSWORD}"})
        lake.sql(f"CREATE TABLE {lake.t} (id BIGINT) ENABLE_SCHEMA_EVOLUTION = TRUE")
        lake.put("a.csv", 1)
        assert lake.copy() == ["a.csv"]
        run(target.ada, f"INSERT INTO {lake.namespace}.t VALUES (2)")
        run(target.ada, f"OPTIMIZE TABLE {lake.namespace}.t")
        lake.put("b.csv", "id,name", "3,Ada")
        assert lake.copy("FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)") == ["b.csv"]
        expected = [{"id": 1, "name": None}, {"id": 2, "name": None}, {"id": 3, "name": "Ada"}]
        assert scan(lake.table()) == run(target.ada, f"SELECT * FROM {lake.namespace}.t ORDER BY id") == expected

        run(target.ada, f"GRANT SELECT, INSERT, ALTER ON {lake.namespace}.t TO bob")
        [token] = run(target.ada, "CREATE TOKEN loader FOR USER bob")
        lake.attach(address, {"token": token["token_secret"]}, "CREATE OR REPLACE CATALOG")
        lake.put("c.csv", "4,Grace")
        assert lake.copy() == ["c.csv"] and ids(lake.table()) == [1, 2, 3, 4]


def vended_credentials(cloud):
    if cloud.kind == "azblob":
        return {f"adls.sas-token.{test_clouds.ACCOUNT}.dfs.core.windows.net": test_clouds.sas()}
    secret = cloud.tokens.issue("vended")
    if cloud.kind == "gcs":
        return {"gcs.oauth2.token": secret, "gcs.service.host": cloud.endpoint}
    return {"s3.access-key-id": secret, "s3.secret-access-key": "hush", "s3.endpoint": cloud.endpoint}


@test_clouds.machines("irsa", "gke", "aks")
def test_tables_in_each_cloud_are_reached_with_a_connection_or_vended_credentials(cloud, own_site):
    def vend(request):
        loaded = proxy.forward(request).json()
        credentials = [{"prefix": loaded["metadata"]["location"], "config": vended_credentials(cloud)}]
        return json_response(loaded | {"storage-credentials": credentials})

    def load(number):
        """Returns whose credentials wrote the files. A SAS token has no subject."""
        (own_site.files / f"{number}.csv").write_text(f"{number}\n")
        cloud.gateway.requests.clear()
        assert len(run(session, "COPY INTO lake.default.t FROM @landing")) == 1
        assert column(run(session, "SELECT max(id) FROM lake.default.t")) == [number]
        writes = [sent for sent in cloud.gateway.requests if sent.method == "PUT" and sent.path.endswith(".parquet")]
        return set(map(cloud.tokens.subject_of, writes))

    target = cloud.server()
    Http(target).data("CREATE TABLE t AS SELECT 1 AS id")
    own_site.start("--allow-ambient-credentials", variables=cloud.environment)
    with own_site.server.connect() as session, CatalogProxy(test_catalog.Rest(target).url) as proxy:
        run(session, f"CREATE CONNECTION store STORAGE_TYPE = '{cloud.kind}' {cloud.location().split('(')[1][:-1]}")
        run(session, create_catalog("lake", proxy.url, {"connection_name": "store"}))
        assert load(2) == {cloud.subject}
        proxy.on(lambda request: request.is_load, vend)
        assert load(3) == {None if cloud.kind == "azblob" else "vended"}
        assert "lake" in error_of(session, "DROP CONNECTION store")
    [[location]] = Http(target).data("SELECT metadata_location FROM system.tables WHERE name = 't'")
    assert test_clouds.read_ids(location, cloud.reader) == [1, 2, 3]
