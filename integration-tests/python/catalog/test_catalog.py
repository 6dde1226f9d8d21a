"""The Iceberg REST catalog at the level of its protocol: errors, retries, privileges and credentials."""

import copy
import json
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import parse_qsl

import pyarrow as pa
import pytest
import requests
from azure.storage.blob import UserDelegationKey, _shared_access_signature
from pyiceberg.catalog.memory import InMemoryCatalog
from pyiceberg.catalog.rest import RestCatalog

import test_azblob
from operations import test_clouds
from stevedore_server import Server, error_of, run
from support.databend_clients import Http
from support.mocks.catalog_proxy import DISCONNECT, CatalogProxy
from support.mocks.cloud_mocks import OTHER_ROLE
from support.programs.engine_process import embedded_engine

moto, azurite, cloud = test_clouds.moto, test_clouds.azurite, test_clouds.cloud
PASSWORD = "a long password"
SCHEMA = {"type": "struct", "fields": [{"id": 0, "name": "id", "type": "long", "required": False}]}
VENDED = {"X-Iceberg-Access-Delegation": "vended-credentials"}


class Rest:
    def __init__(self, server, token=None):
        self.url, self.token = f"http://127.0.0.1:{server.http_port}/iceberg", token

    def send(self, method, path, body=None, headers=None, **arguments):
        headers = (headers or {}) | ({"Authorization": f"Bearer {self.token}"} if self.token else {})
        with requests.Session() as session:
            session.trust_env = False
            return session.request(method, f"{self.url}/v1{path}", json=body, headers=headers, timeout=100, **arguments)

    def ok(self, *arguments, **more):
        response = self.send(*arguments, **more)
        assert response.status_code in (200, 204), response.text
        return response.json() if response.content else None

    def error(self, *arguments, **more):
        """The status, type and message, as one text."""
        response = self.send(*arguments, **more)
        error = response.json()["error"]
        assert error["code"] == response.status_code
        return f"{error['code']} {error['type']} {error['message']}"

    def client(self):
        return RestCatalog("stevedore", uri=self.url, **({"token": self.token} if self.token else {}))

    def append_of(self, name, *ids):
        """Writes rows, and returns the commit that would add them."""
        transaction = self.client().load_table(name).transaction()
        transaction.append(pa.table({"id": pa.array(ids, pa.int64())}))
        parts = {"updates": transaction._updates, "requirements": transaction._requirements}
        return {key: [json.loads(item.model_dump_json()) for item in items] for key, items in parts.items()}


@pytest.fixture
def rest(server):
    return Rest(server)


@pytest.fixture
def table(connection, database):
    """The route of the table `t`, which has the row 1."""
    run(connection, "CREATE TABLE t AS SELECT 1::BIGINT AS id")
    return f"/namespaces/{database}/tables/t"


def ids(connection, relation="t"):
    return [row["id"] for row in run(connection, f"SELECT id FROM {relation} ORDER BY id")]


def setting(**properties):
    return {"updates": [{"action": "set-properties", "updates": properties}]}


def test_every_listed_route_exists_and_others_are_named(rest):
    config = rest.ok("GET", "/config?warehouse=any")
    assert config["defaults"] == config["overrides"] == {} and len(config["endpoints"]) == 16
    for endpoint in config["endpoints"]:
        method, path = endpoint.replace("/v1/{prefix}", "").split()
        assert rest.send(method, path.format(namespace="none", table="none")).status_code in (200, 204, 400, 404)
    assert rest.error("POST", "/namespaces/default/views", {}).startswith("406 UnsupportedOperationException")
    assert rest.error("GET", "/namespaces/default/views/v").startswith("404 NoSuchViewException")
    assert rest.error("GET", "/config", headers={"Origin": "http://localhost"}).startswith("403 ForbiddenException")


def test_namespaces_have_properties_and_pages(rest, connection):
    name, path = "a b+c", "/namespaces/a+b%2Bc"
    rest.ok("POST", "/namespaces", {"namespace": [name], "properties": {"comment": "sales", "owner": "ada"}})
    assert rest.error("POST", "/namespaces", {"namespace": [name]}).startswith("409 AlreadyExistsException")
    changed = rest.ok("POST", f"{path}/properties", {"updates": {"team": "x"}, "removals": ["owner", "none"]})
    assert changed == {"updated": ["team"], "removed": ["owner"], "missing": ["none"]}
    assert rest.error("POST", f"{path}/properties", {"updates": {"k": "v"}, "removals": ["k"]}).startswith("422")
    properties = rest.ok("GET", path)["properties"]
    assert properties.pop("location").endswith("/a_b_c") and properties == {"comment": "sales", "team": "x"}
    for table in "cab":
        rest.ok("POST", f"{path}/tables", {"name": table, "schema": SCHEMA})
    first = rest.ok("GET", f"{path}/tables?pageToken=&pageSize=2")
    last = rest.ok("GET", f"{path}/tables?pageSize=2&pageToken={first['next-page-token']}")
    assert [table["name"] for table in first["identifiers"] + last["identifiers"]] == ["a", "b", "c"]
    assert last["next-page-token"] is None and rest.ok("GET", "/namespaces?parent=default")["namespaces"] == []
    assert rest.error("DELETE", path).startswith("409 NamespaceNotEmptyException")
    run(connection, f'CREATE OR REPLACE DATABASE "{name}"')
    assert list(rest.ok("GET", path)["properties"]) == ["location"]
    rest.ok("DELETE", path)
    assert rest.error("GET", f"{path}/tables").startswith("404 NoSuchNamespaceException")
    assert rest.error("GET", f"{path}%1Ft/tables/snapshots").startswith("404 NoSuchTableException")
    for bad in ([".."], ["a/b"], ["a", "b"], []):
        assert rest.error("POST", "/namespaces", {"namespace": bad}).startswith("400 BadRequestException")


def test_a_repeated_commit_succeeds_and_a_stale_one_conflicts(rest, connection, database, table):
    first, second = (rest.append_of(f"{database}.t", n) for n in (2, 3))
    location = rest.ok("POST", table, first)["metadata-location"]
    assert rest.ok("POST", table, first)["metadata-location"] == location
    assert rest.error("POST", table, second).startswith("409 CommitFailedException")
    # Neither a missing requirement nor a fresh sequence number lets it drop the row 2.
    second["requirements"], second["updates"][0]["snapshot"]["sequence-number"] = [], 3
    assert "not based on the current one" in rest.error("POST", table, second)
    run(connection, "INSERT INTO t VALUES (4)")
    rest.ok("POST", table, first)
    assert ids(connection) == [1, 2, 4]
    stale = rest.append_of(f"{database}.t", 5)
    run(connection, "CREATE OR REPLACE TABLE t (id BIGINT)")
    assert rest.error("POST", table, stale).startswith("409 CommitFailedException")
    run(connection, "DROP TABLE t")
    assert rest.error("POST", table, stale).startswith("404 NoSuchTableException")


def test_concurrent_copies_of_a_commit_apply_once(rest, connection, database, table):
    commit = rest.append_of(f"{database}.t", 2)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda _: rest.ok("POST", table, commit), range(4)))
    assert ids(connection) == [1, 2]


def test_bad_commits_change_nothing(rest, connection, database, table):
    run(connection, "CREATE TABLE other AS SELECT 7::BIGINT AS id")
    before, good = rest.ok("GET", table), rest.append_of(f"{database}.t", 2)
    directory, other = before["metadata"]["location"], rest.client().load_table(f"{database}.other")

    def snapshot(**fields):
        commit = copy.deepcopy(good)
        commit["updates"][0]["snapshot"] |= {key.replace("_", "-"): value for key, value in fields.items()}
        return commit

    def update(action, **fields):
        return {"updates": [{"action": action} | {key.replace("_", "-"): value for key, value in fields.items()}]}

    def schema(**field):
        fields = [SCHEMA["fields"][0] | {"id": 1}, {"id": 2, "name": "more", "required": False} | field]
        added = update("add-schema", schema={"type": "struct", "fields": fields})["updates"]
        return {"updates": added + update("set-current-schema", schema_id=-1)["updates"]}

    (damaged := Path(directory.removeprefix("file://"), "metadata/damaged.avro")).write_text("no list")
    for commit, reason in [
        (update("paint-it-blue"), "unknown variant"),
        ({"requirements": [{"type": "assert-weather"}], "updates": []}, "unknown variant"),
        (update("set-location", location=f"{directory}/.."), "cannot be changed"),
        (update("assign-uuid", uuid=str(uuid.uuid4())), "cannot be changed"),
        (update("remove-snapshots", snapshot_ids=[before["metadata"]["current-snapshot-id"]]), "snapshot"),
        (update("remove-properties", removals=["stevedore.field.1.type"]), "read-only"),
        (setting(**{"stevedore.loads": "1-x"}), "read-only"),
        (setting(**{"s3.sse.type": "kms"}), "sse_kms_key_id"),
        ({"updates": setting(a="b")["updates"] * 10_000}, "at most 1000"),
        (schema(type="timestamp_ns"), "timestamp_ns"),
        (schema(type="variant"), "variant is not supported"),
        (schema(type="geometry"), "geometry, geography and unknown are not supported"),
        (schema(type="long", name="ID"), "differ only in case"),
        (schema(type="long", id=2_147_483_448), "reserved"),
        (snapshot(manifest_list=other.current_snapshot().manifest_list), "outside the table's directory"),
        (snapshot(manifest_list=f"{directory}/../other.avro"), "outside the table's directory"),
        (snapshot(manifest_list=f"{directory}/metadata/none.avro"), "does not exist"),
        (snapshot(manifest_list=damaged.as_uri()), "damaged.avro"),
        (snapshot(timestamp_ms=int(time.time() + 3600) * 1000), "in the future"),
        (snapshot(summary={"operation": "append", "stevedore.job-id": "x"}), "reserved"),
    ]:
        error = rest.error("POST", table, commit)
        assert error.startswith("400 BadRequestException") and reason in error, error
    assert rest.error("POST", table, data=b" " * (80 << 20)).startswith("413")
    with pytest.raises(Exception, match="outside the table's directory"):
        rest.client().load_table(f"{database}.t").add_files([task.file.file_path for task in other.scan().plan_files()])
    assert rest.ok("GET", table) == before


def test_a_commit_to_several_tables_is_atomic(rest, connection, database, table):
    run(connection, "CREATE TABLE u (id BIGINT)")

    def change(name, value):
        return rest.append_of(f"{database}.{name}", value) | {"identifier": {"namespace": [database], "name": name}}

    stale = change("u", 8)
    run(connection, "INSERT INTO u VALUES (9)")
    assert rest.error("POST", "/transactions/commit", {"table-changes": [change("t", 2), stale]}).startswith("409")
    only_asserts = stale | {"updates": []}
    assert (
        rest.send("POST", "/transactions/commit", {"table-changes": [change("t", 2), only_asserts]}).status_code == 409
    )
    assert "each once" in rest.error("POST", "/transactions/commit", {"table-changes": [change("t", 2)] * 2})
    assert (ids(connection), ids(connection, "u")) == ([1], [9])
    both = {"table-changes": [change("t", 2), change("u", 8)]}
    for _ in range(2):
        rest.ok("POST", "/transactions/commit", both)
    assert (ids(connection), ids(connection, "u")) == ([1, 2], [8, 9])


def test_an_idempotency_key_repeats_the_first_success(rest, connection, database):
    tables = f"/namespaces/{database}/tables"
    names = [{"namespace": [database], "name": name} for name in "ab"]
    for request in [
        ("POST", tables, {"name": "a", "schema": SCHEMA}),
        ("POST", "/tables/rename", dict(zip(("source", "destination"), names, strict=True))),
        ("DELETE", f"{tables}/b", None),
    ]:
        key = {"Idempotency-Key": str(uuid.uuid4())}
        rest.ok(*request, headers=key)
        rest.ok(*request, headers=key)
        assert rest.error(*request)[:3] in ("404", "409")
    for name in "cd":
        rest.ok("POST", tables, {"name": name, "schema": SCHEMA}, headers=key)
    assert len(rest.ok("GET", tables)["identifiers"]) == 2


def test_an_etag_changes_with_the_table_and_refs_omit_old_snapshots(rest, connection, table):
    etag = {"If-None-Match": rest.send("GET", table).headers["ETag"]}
    assert rest.send("GET", table, headers=etag).status_code == 304
    assert rest.send("GET", f"{table}?snapshots=refs", headers=etag).status_code == 200
    run(connection, "INSERT INTO t VALUES (2)")
    assert len(rest.ok("GET", table, headers=etag)["metadata"]["snapshots"]) == 2
    assert len(rest.ok("GET", f"{table}?snapshots=refs")["metadata"]["snapshots"]) == 1


def test_a_new_column_never_takes_an_id_that_a_load_has_reserved(server, rest, connection, database, table, files):
    (files / "a.ndjson").write_text('{"id": 2, "loaded": "x"}\n')
    run(connection, "ALTER TABLE t SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = TRUE)")
    early = rest.client().load_table(f"{database}.t")
    with server.connect() as loader:
        run(loader, "BEGIN")
        run(loader, f"COPY INTO {database}.t FROM @{files.stage} FILE_FORMAT = (TYPE = NDJSON)")
        with pytest.raises(Exception, match="field id 2 of the new column 'added' is taken"):
            early.update_schema().union_by_name(pa.schema({"added": pa.int32()})).commit()
        run(loader, "ROLLBACK")
    early.refresh().update_schema().union_by_name(pa.schema({"added": pa.int32()})).commit()
    (files / "a.ndjson").write_text('{"id": 2, "added": null, "loaded": "x"}\n')
    run(connection, f"COPY INTO t FROM @{files.stage} FILE_FORMAT = (TYPE = NDJSON)")
    assert [(field.field_id, field.name) for field in early.refresh().schema().fields][1] == (3, "added")
    assert run(connection, "SELECT * FROM t WHERE id = 2") == [{"id": 2, "added": None, "loaded": "x"}]


def test_a_load_commits_over_new_rows_columns_and_partitioning(server, rest, connection, database, table, files):
    (files / "a.csv").write_text("2\n")
    other = rest.client().load_table(f"{database}.t")
    with server.connect() as loader:
        run(loader, "BEGIN")
        run(loader, f"COPY INTO {database}.t FROM @{files.stage} FILE_FORMAT = (TYPE = CSV)")
        other.update_spec().add_identity("id").commit()
        other.append(pa.table({"id": [3]}))
        other.update_schema().union_by_name(pa.schema({"added": pa.int32()})).commit()
        run(loader, "COMMIT")
    assert ids(connection) == [1, 2, 3]
    assert other.refresh().scan(row_filter="id = 2").to_arrow()["id"].to_pylist() == [2]


def test_snapshots_that_a_stream_or_transaction_needs_do_not_expire(server, rest, connection, database, table):
    old = rest.ok("GET", table)["metadata"]["current-snapshot-id"]
    expire = {"updates": [{"action": "remove-snapshots", "snapshot-ids": [old]}]}
    run(connection, "CREATE STREAM s ON TABLE t")
    with server.connect() as reader:
        run(reader, "BEGIN")
        rest.ok("POST", table, rest.append_of(f"{database}.t", 2))
        assert ids(connection, "s WITH CONSUME") == [2]
        assert "transaction" in rest.error("POST", table, expire)
        assert ids(reader, f"{database}.t") == [1]
        run(reader, "COMMIT")
    rest.ok("POST", table, expire)
    expire["updates"][0]["snapshot-ids"] = [rest.ok("GET", table)["metadata"]["current-snapshot-id"]]
    run(connection, "INSERT INTO t VALUES (3)")
    assert f"stream '{database}.s' still needs it" in rest.error("POST", table, expire)


def test_a_client_cannot_place_a_table_over_other_files(rest, connection, database, table):
    tables, taken = f"/namespaces/{database}/tables", rest.ok("GET", table)["metadata"]
    parent = rest.ok("GET", f"/namespaces/{database}")["properties"]["location"]
    for location in (taken["location"], f"{taken['location']}/in", parent, f"{parent}/..", f"{parent}/*", "/tmp/t"):
        assert rest.error("POST", tables, {"name": "n", "schema": SCHEMA, "location": location}).startswith("400")
    assert rest.error("POST", tables, {"name": "..", "schema": SCHEMA}).startswith("400")

    def create(name, metadata):
        updates = [{"action": "assign-uuid", "uuid": metadata["table-uuid"]}]
        updates.append({"action": "set-location", "location": metadata["location"]})
        return "POST", f"{tables}/{name}", {"requirements": [{"type": "assert-create"}], "updates": updates}

    assert "was not staged" in rest.error(*create("n", taken))
    staged = rest.ok("POST", tables, {"name": "n", "schema": SCHEMA, "location": f"{parent}/n", "stage-create": True})
    assert staged["metadata-location"] is None and rest.send("HEAD", f"{tables}/n").status_code == 404
    assert rest.ok(*create("n", staged["metadata"])) == rest.ok(*create("n", staged["metadata"]))
    run(connection, "DROP TABLE n")
    assert "was not staged" in rest.error(*create("again", staged["metadata"]))


def test_a_dropped_table_is_registered_again_and_a_purged_one_is_gone(rest, connection, database, table, files):
    (files / "a.csv").write_text("2\n")
    load = f"COPY INTO t FROM @{files.stage} FILE_FORMAT = (TYPE = CSV)"
    run(connection, load)
    location = rest.ok("GET", table)["metadata-location"]
    assert "overlaps" in error_of(connection, f"CREATE TABLE twin FROM ICEBERG '{location}'")
    assert "does not exist" in error_of(connection, f"CREATE TABLE twin FROM ICEBERG '{location}.json'")
    assert "in the warehouse" in error_of(connection, "CREATE TABLE twin FROM ICEBERG 'file:///tmp/v1.metadata.json'")
    assert "OR REPLACE" in error_of(connection, f"CREATE OR REPLACE TABLE t FROM ICEBERG '{location}'")
    rest.ok("DELETE", f"{table}?purgeRequested=False")
    run(connection, f"CREATE TABLE t FROM ICEBERG '{location}'")
    run(connection, f"CREATE TABLE IF NOT EXISTS t FROM ICEBERG '{location}'")
    assert len(run(connection, load)) == 1 and ids(connection) == [1, 2, 2]
    rest.ok("DELETE", f"{table}?purgeRequested=True")
    assert not list(Path(location.removeprefix("file://")).parent.parent.rglob("*.parquet"))
    assert "no dropped table" in error_of(connection, "UNDROP TABLE t")


def test_overwritten_metadata_cannot_point_at_another_table(tmp_path):
    with Server(tmp_path / "data") as server:
        Http(server).data("CREATE TABLE t (id INT)")
        loaded = Rest(server).ok("GET", "/namespaces/default/tables/t")
    forged = loaded["metadata"] | {"location": loaded["metadata"]["location"].rpartition("/")[0]}
    Path(loaded["metadata-location"].removeprefix("file://")).write_text(json.dumps(forged))
    with Server(tmp_path / "data") as server:
        assert "names another directory" in Rest(server).error("GET", "/namespaces/default/tables/t")


def test_a_table_of_another_catalog_with_plain_paths_is_registered(server, connection, database):
    warehouse = server.data_dir.resolve() / "warehouse" / f"old_{database}"
    old = InMemoryCatalog("old", warehouse=str(warehouse))
    old.create_namespace("db")
    table = old.create_table("db.t", pa.schema({"id": pa.int64()}))
    table.append(pa.table({"id": [1, 2]}))
    shallow = old.create_table("db.u", table.schema(), location=f"{warehouse}_u").metadata_location
    assert "two levels" in error_of(connection, f"CREATE TABLE u FROM ICEBERG '{shallow}'")
    run(connection, f"CREATE TABLE t FROM ICEBERG '{table.metadata_location}'")
    run(connection, "UPDATE t SET id = 3 WHERE id = 2")
    Rest(server).client().load_table(f"{database}.t").append(pa.table({"id": [4]}))
    assert ids(connection) == [1, 3, 4]


def test_errors_have_the_wording_of_the_java_library(rest, database, table):
    tables, new = f"/namespaces/{database}/tables", {"name": "t", "schema": SCHEMA}
    own, absent = ({"namespace": [name], "name": "t"} for name in (database, "none"))

    def requiring(kind, **fields):
        return "POST", table, setting() | {"requirements": [{"type": f"assert-{kind}"} | fields]}

    for request, start in [
        (("GET", "/namespaces?parent=none"), "Namespace does not exist: none"),
        (("POST", "/namespaces/none/tables", new), "Namespace does not exist: none"),
        (("POST", "/namespaces", {"namespace": [database]}), f"Namespace already exists: {database}"),
        (("GET", "/namespaces/none/tables/t"), "Table does not exist: none.t"),
        (("POST", tables, new), f"Table already exists: {database}.t"),
        (("POST", "/tables/rename", {"source": absent, "destination": own}), "Table does not exist: none.t"),
        (("POST", "/tables/rename", {"source": own, "destination": absent}), "Namespace does not exist: none"),
        (("POST", "/tables/rename", {"source": own, "destination": own}), "Table already exists"),
        (requiring("create"), "Requirement failed: table already exists"),
        (requiring("current-schema-id", **{"current-schema-id": 9}), "Requirement failed: current schema changed"),
        (requiring("ref-snapshot-id", ref="main", **{"snapshot-id": 9}), "Requirement failed: branch main has changed"),
    ]:
        assert rest.error(*request).split(" ", 2)[2].startswith(start)


def test_a_repeated_schema_change_succeeds(rest, database, table):
    for copy_of_table in [rest.client().load_table(f"{database}.t") for _ in range(2)]:
        copy_of_table.update_schema().union_by_name(pa.schema({"added": pa.int32()})).commit()
    assert len(rest.ok("GET", table)["metadata"]["schemas"]) == 2


def test_a_plus_in_a_path_is_a_space_only_for_java_or_if_no_name_has_it(rest, database):
    tables = f"/namespaces/{database}/tables"
    space = rest.ok("POST", tables, {"name": "a b", "schema": SCHEMA})
    assert rest.ok("GET", f"{tables}/a+b") == space
    plus = rest.ok("POST", tables, {"name": "a+b", "schema": SCHEMA})
    assert rest.ok("GET", f"{tables}/a+b") == plus
    assert rest.ok("GET", f"{tables}/a+b", headers={"X-Client-Version": "Apache Iceberg 1.10.2"}) == space


def test_creating_a_table_writes_one_version_with_or_without_staging(server, rest, connection, database):
    tables = f"/namespaces/{database}/tables"
    rest.ok("POST", tables, {"name": "plain", "schema": SCHEMA})
    with rest.client().create_table_transaction(f"{database}.staged", pa.schema({"id": pa.int64()})) as transaction:
        transaction.append(pa.table({"id": [1]}))
    updates = [
        {"action": "add-schema", "schema": SCHEMA | {"fields": [SCHEMA["fields"][0] | {"id": 7}]}},
        {"action": "set-current-schema", "schema-id": -1},
        {"action": "add-spec", "spec": {"fields": [{"source-id": 7, "name": "id", "transform": "identity"}]}},
        {"action": "set-default-spec", "spec-id": -1},
    ]
    rest.ok("POST", f"{tables}/unstaged", {"requirements": [{"type": "assert-create"}], "updates": updates})
    for name in ("plain", "staged", "unstaged"):
        metadata = rest.ok("GET", f"{tables}/{name}")["metadata"]
        assert not metadata.get("metadata-log") and len(metadata["schemas"]) == len(metadata["partition-specs"]) == 1
        assert len(list(server.data_dir.glob(f"warehouse/{database}/{name}-*/metadata/*.json"))) == 1
        run(connection, f"INSERT INTO {name} VALUES (2)")
        assert ids(connection, name)[-1] == 2


@pytest.mark.parametrize("removes_main", [True, False])
def test_a_replacement_wins_over_concurrent_loads(rest, connection, database, files, removes_main):
    run(connection, "CREATE TABLE t (id BIGINT)")
    table, load = f"/namespaces/{database}/tables/t", f"COPY INTO t FROM @{files.stage} FILE_FORMAT = (TYPE = CSV)"
    updates = [{"action": "remove-snapshot-ref", "ref-name": "main"}] * removes_main + [
        {"action": "set-current-schema", "schema-id": 0},
        {"action": "set-default-spec", "spec-id": 0},
        {"action": "set-default-sort-order", "sort-order-id": 0},
        *rest.append_of(f"{database}.t", 9)["updates"],
    ]
    for row in (1, 2):
        (files / f"{row}.csv").write_text(f"{row}\n")
        run(connection, load)
    run(connection, "CREATE STREAM earlier ON TABLE t")
    for _ in range(2):
        snapshots = rest.ok("POST", table, {"updates": updates})["metadata"]["snapshots"]
        assert [snapshot["sequence-number"] for snapshot in snapshots] == [1, 2, 3] and ids(connection) == [9]
    assert "snapshot" in error_of(connection, "SELECT * FROM earlier")
    run(connection, "CREATE STREAM later ON TABLE t")
    run(connection, load)
    assert (ids(connection), ids(connection, "later")) == ([1, 2, 9], [1, 2])


def test_a_commit_tags_the_current_snapshot_and_rolls_back(rest, connection, database, table):
    run(connection, "INSERT INTO t VALUES (2)")
    own = rest.client().load_table(f"{database}.t")
    first, second = (snapshot.snapshot_id for snapshot in own.snapshots())
    own.manage_snapshots().create_tag(second, "before").rollback_to_snapshot(first).commit()
    assert ids(connection) == [1] and own.refs()["before"].snapshot_id == second


def test_a_table_is_repaired_after_duckdb_deletes_the_files_of_its_commit(rest, connection, database, table, tmp_path):
    def lose_response(request):
        assert proxy.forward(request).status == 204
        return DISCONNECT

    run(connection, "CREATE STREAM s ON TABLE t")
    with CatalogProxy(rest.url) as proxy, embedded_engine("duckdb", tmp_path) as duckdb:
        duckdb.rows(f"ATTACH 's' (TYPE iceberg, ENDPOINT '{proxy.url}', AUTHORIZATION_TYPE 'none')")
        proxy.on(lambda request: request.method == "POST", lose_response, times=1)
        duckdb.rows(f"INSERT INTO s.{database}.t VALUES (2)")
        proxy.on(lambda request: request.method == "POST", lose_response)
        with pytest.raises(RuntimeError, match="Failed to commit"):
            duckdb.rows(f"INSERT INTO s.{database}.t VALUES (3)")
    run(connection, "INSERT INTO t VALUES (4)")
    assert "DROP MISSING FILES" in error_of(connection, "SELECT * FROM t")
    run(connection, "ALTER TABLE t DROP MISSING FILES")
    assert (ids(connection), ids(connection, "s")) == ([1, 2, 4], [2, 4])
    repaired = rest.ok("GET", table)
    run(connection, "ALTER TABLE t DROP MISSING FILES")
    assert rest.ok("GET", table) == repaired


def with_users(server):
    """Returns the administrator's SQL client, and the catalog as the user bob."""
    Http(server).data(f"CREATE USER ada IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = 'account_admin'")
    ada = Http(server, ("ada", PASSWORD))
    ada.data(f"CREATE USER bob IDENTIFIED BY '{PASSWORD}'")
    ada.data("CREATE TABLE t AS SELECT 1::BIGINT AS id")
    form = {"grant_type": "client_credentials", "client_id": "bob", "client_secret": PASSWORD, "scope": "any"}
    return ada, Rest(server, Rest(server).ok("POST", "/oauth/tokens", data=form)["access_token"])


def test_privileges_decide_what_a_user_sees_and_changes(tmp_path):
    with Server(tmp_path / "data") as server:
        (ada, bob), nobody, table = with_users(server), Rest(server), "/namespaces/default/tables/t"
        assert nobody.error("GET", "/config").startswith("401 NotAuthorizedException")
        wrong = nobody.send("POST", "/oauth/tokens", data={"grant_type": "client_credentials"}, auth=("bob", "wrong"))
        assert (wrong.status_code, wrong.json()["error"]) == (401, "invalid_client")
        form = {"grant_type": "urn:ietf:params:oauth:grant-type:token-exchange", "subject_token": bob.token}
        bob.token = nobody.ok("POST", "/oauth/tokens", data=form)["access_token"]
        for method, body in (("GET", None), ("POST", setting(a="b")), ("DELETE", None)):
            assert bob.error(method, table, body).replace(".t", ".u") == bob.error(method, table[:-1] + "u", body)
        assert bob.ok("GET", "/namespaces/default/tables")["identifiers"] == []
        ada.data("GRANT SELECT ON TABLE t TO bob")
        append = bob.append_of("default.t", 2)
        assert "has no INSERT" in bob.error("POST", table, append)
        ada.data("GRANT INSERT ON TABLE t TO bob")
        bob.ok("POST", table, append)
        with pytest.raises(Exception, match="has no DELETE"):
            bob.client().load_table("default.t").delete("id = 2")
        new = {"name": "n", "schema": SCHEMA}
        assert "has no ALTER" in bob.error("POST", table, setting(a="b"))
        assert "has no DROP" in bob.error("DELETE", table)
        assert "has no CREATE" in bob.error("POST", "/namespaces/default/tables", new)
        ada.data("GRANT CREATE ON default.* TO bob")
        bob.ok("POST", "/namespaces/default/tables", new)
        bob.ok("DELETE", "/namespaces/default/tables/n")
        register = {"name": "r", "metadata-location": "file:///m.json"}
        assert "has no SUPER" in bob.error("POST", "/namespaces/default/register", register)
        ada.data("DROP USER bob")
        assert bob.error("GET", table).startswith("401")


def vended(cloud, *arguments):
    """The directory of a table, and the credentials that a reader and then a writer get for it."""
    ada, bob = with_users(cloud.server("--vend-credentials", *arguments))
    table, configs = "/namespaces/default/tables/t", []
    ada.data("GRANT ALTER ON TABLE t TO bob")
    assert bob.ok("GET", table, headers=VENDED)["config"] == {}
    assert bob.error("GET", f"{table}/credentials").startswith("403")
    for privilege in ("SELECT", "INSERT"):
        ada.data(f"GRANT {privilege} ON TABLE t TO bob")
        assert "storage-credentials" not in bob.ok("GET", table)
        loaded = bob.ok("GET", table, headers=VENDED)
        assert loaded["storage-credentials"] == [{"prefix": loaded["metadata"]["location"], "config": loaded["config"]}]
        [renewed] = bob.ok("GET", f"{table}/credentials")["storage-credentials"]
        assert renewed["config"].items() < loaded["config"].items()
        configs.append(loaded["config"])
    return loaded["metadata"]["location"].removeprefix(f"{cloud.top}/"), configs, (ada, bob)


def test_s3_credentials_have_a_policy_for_one_table_and_pyiceberg_writes_with_them(cloud):
    directory, _, (ada, bob) = vended(cloud, f"--vending-role-arn={OTHER_ROLE}")
    forms = [dict(parse_qsl(request.body.decode())) for request in cloud.token_service.requests]
    read, write = (json.loads(form["Policy"])["Statement"] for form in forms if "Policy" in form)
    resource = f"arn:aws:s3:::{test_clouds.BUCKET}/{directory}/*"
    assert (read[0]["Action"], read[0]["Resource"], write[0]["Resource"]) == (["s3:GetObject"], resource, resource)
    assert read[1]["Condition"] == {"StringLike": {"s3:prefix": f"{directory}/*"}}
    assert "s3:PutObject" in write[0]["Action"] and write[2]["Effect"] == "Deny"
    test_clouds.run_python(
        "import sys, pyarrow; from pyiceberg.catalog.rest import RestCatalog\n"
        "table = RestCatalog('s', uri=sys.argv[1], token=sys.argv[2]).load_table('default.t')\n"
        "table.append(pyarrow.table({'id': [2]}))",
        bob.url,
        bob.token,
    )
    assert ada.data("SELECT sum(id) FROM t") == [["3"]]
    assert cloud.doctor("--vend-credentials")[1]["vended credentials"].startswith("FAILED")
    assert "other role" in {cloud.tokens.subject_of(request) for request in cloud.gateway.requests}


@test_clouds.machines("gke")
def test_gcs_tokens_are_downscoped_to_one_table(cloud):
    def exchange(request):
        if request.path == "/v1/token":
            form = dict(parse_qsl(request.body.decode()))
            assert form["subject_token"].startswith("ISSUED")
            return 200, {}, json.dumps({"access_token": form["options"], "expires_in": 3600}).encode()

    cloud.rule = exchange
    directory, configs, _ = vended(cloud)
    for config, role in zip(configs, ("objectViewer", "objectUser"), strict=True):
        [rule] = json.loads(config["gcs.oauth2.token"])["accessBoundary"]["accessBoundaryRules"]
        assert rule["availablePermissions"] == [f"inRole:roles/storage.{role}"]
        assert rule["availabilityCondition"]["expression"].count(f'{directory}/")') == 2


@test_clouds.machines("aks")
@pytest.mark.parametrize("is_delegated", [False, True])
def test_azure_tokens_are_signed_for_one_directory_as_the_sdk_signs(cloud, is_delegated, monkeypatch):
    fields = {"Oid": "o", "Tid": "t", "Start": "2020-01-01T00:00:00Z", "Expiry": "2099-01-01T00:00:00Z"}
    fields |= {"Service": "b", "Version": "2020-12-06"}
    key = UserDelegationKey()
    key.value = test_azblob.KEY
    for name, value in fields.items():
        setattr(key, f"signed_{name.lower()}", value)
    xml = "".join(f"<Signed{name}>{value}</Signed{name}>" for name, value in fields.items())
    xml = f"<UserDelegationKey>{xml}<Value>{key.value}</Value></UserDelegationKey>".encode()
    if is_delegated:
        cloud.rule = lambda request: (200, {}, xml) if request.query.get("comp") == "userdelegationkey" else None
    else:
        cloud.environment |= {"AZURE_STORAGE_KEY": test_azblob.KEY, "AZURE_STORAGE_ENDPOINT": cloud.upstream}
    directory, configs, _ = vended(cloud)
    sign = _shared_access_signature.sign_string

    def sign_as_of_2020(secret, text):
        lines = text.split("\n")
        # Later versions sign four more fields of a user delegation.
        return sign(secret, "\n".join(lines[:13] + lines[15:21] + lines[23:] if is_delegated else lines))

    monkeypatch.setattr(_shared_access_signature, "sign_string", sign_as_of_2020)
    monkeypatch.setattr(_shared_access_signature, "X_MS_VERSION", "2020-12-06")
    for config, permission in zip(configs, ("rl", "racwdl"), strict=True):
        token = dict(parse_qsl(config[f"adls.sas-token.{test_azblob.ACCOUNT}.dfs.core.windows.net"]))
        signer = _shared_access_signature.BlobSharedAccessSignature(
            test_azblob.ACCOUNT, **({"user_delegation_key": key} if is_delegated else {"account_key": key.value})
        )
        signer.x_ms_version = "2020-12-06"
        expected = signer.generate_blob(
            test_clouds.BUCKET,
            directory,
            permission=permission,
            expiry=token["se"],
            is_directory=True,
            sdd=token["sdd"],
        )
        assert token == dict(parse_qsl(expected)) and token["sdd"] == str(directory.count("/") + 1)


def test_a_warehouse_that_cannot_vend_credentials_says_so(tmp_path):
    with (
        pytest.raises(RuntimeError, match="not on S3, GCS or Azure"),
        Server(tmp_path, arguments=["--vend-credentials"]),
    ):
        pass
