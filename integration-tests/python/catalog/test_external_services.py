"""The peculiarities of Glue, Nessie, Polaris and Entra ID, which a proxy adds to Iceberg's Java catalog."""

import dataclasses
import itertools
import json

import pytest

from catalog import test_external_catalogs
from catalog.test_external_catalogs import has, ids
from operations.test_clouds import BUCKET, CUSTOMER_KEY
from support.mocks import cloud_mocks
from support.mocks.catalog_proxy import error_response, json_response

java, proxy, site = test_external_catalogs.java, test_external_catalogs.proxy, test_external_catalogs.site
detached, moto = test_external_catalogs.detached, test_external_catalogs.moto
SSE = "x-amz-server-side-encryption"


@pytest.fixture
def lake(detached, proxy):
    detached.attach(proxy.url)
    return detached


def glue_error(code, headers=None):
    return lambda _: json_response({"message": "from Glue"}, 400, {"x-amzn-ErrorType": code} | (headers or {}))


def is_create(request):
    return request.method == "POST" and request.path.endswith("/tables")


def test_requests_that_glue_throttles_are_sent_again(lake, proxy):
    kinds = [is_create, lambda request: request.is_load, lambda request: request.snapshot]
    rules = [proxy.on(kind, glue_error("ThrottlingException:http://internal/"), times=1) for kind in kinds]
    lake.sql(f"CREATE TABLE {lake.t} AS SELECT 1 AS id")
    first, second = (request.body for request in proxy.requests if request.snapshot)
    assert ids(lake.table()) == [1] and first == second and all(rule.hits for rule in rules)


@pytest.mark.parametrize(("code", "is_unknown"), [("ThrottlingException", False), ("OperationTimeoutException", True)])
def test_only_a_change_that_may_have_been_applied_has_an_unknown_outcome(lake, proxy, code, is_unknown):
    lake.create()
    proxy.on(lambda request: request.is_commit, glue_error(code, {"retry-after": "3600"}))
    error = lake.error(f"ALTER TABLE {lake.t} ADD COLUMN a INT")
    assert has(error, code, "from Glue") and has(error, "check the table") == is_unknown, error


def test_a_commit_that_stays_throttled_is_not_in_doubt(lake, proxy):
    table = lake.create()
    lake.put("a.csv", 1)
    proxy.on(lambda request: request.snapshot, glue_error("ThrottlingException", {"retry-after": "3600"}), times=1)
    assert has(error := lake.copy_error(), "from Glue", "nothing was loaded"), error
    lake.attach(proxy.url, verb="CREATE OR REPLACE CATALOG")
    assert lake.copy() == ["a.csv"] and ids(table) == [1]


def number_depth_first(proxy, java):
    """Creates tables by a commit, in which Java keeps the ids."""

    def create(request):
        table, numbers = request.json(), itertools.count(1)
        for field in table["schema"]["fields"]:
            field["id"] = next(numbers)
            if isinstance(field["type"], dict):
                field["type"]["element-id"] = next(numbers)
        del table["properties"]["format-version"]
        updates = {
            "add-schema": {"schema": table["schema"]},
            "set-current-schema": {"schema-id": -1},
            "add-spec": {"spec": table["partition-spec"]},
            "set-default-spec": {"spec-id": -1},
            "add-sort-order": {"sort-order": {"order-id": 0, "fields": []}},
            "set-default-sort-order": {"sort-order-id": -1},
            "set-location": {"location": f"file://{java.folder}{request.path}"},
            "set-properties": {"updates": table["properties"]},
        }
        updates = [{"action": action} | fields for action, fields in updates.items()]
        body = json.dumps({"requirements": [{"type": "assert-create"}], "updates": updates}).encode()
        return proxy.forward(dataclasses.replace(request, path=f"{request.path}/{table['name']}", body=body))

    proxy.on(is_create, create)


@pytest.mark.parametrize("failed_commits", [0, 1])
def test_defaults_and_types_follow_the_ids_that_the_catalog_assigns(lake, proxy, java, failed_commits):
    number_depth_first(proxy, java)
    proxy.on(lambda request: request.is_commit, lambda _: error_response(500), times=failed_commits)
    lake.sql(f"CREATE TABLE {lake.t} (tags ARRAY(INT), a TINYINT DEFAULT 1, b INT DEFAULT 2 CHECK (b > 1), c INT)")
    assert [row["Type"] for row in lake.sql(f"DESC {lake.t}")][1:] == ["TINYINT", "INT", "INT"]
    lake.sql(f"INSERT INTO {lake.t} (tags) VALUES ([7])")
    assert lake.sql(f"SELECT a, b, c FROM {lake.t}") == [{"a": 1, "b": 2, "c": None}]
    assert "b = 1" in lake.error(f"INSERT INTO {lake.t} (b) VALUES (1)")
    defaults = {key: value for key, value in lake.table().properties.items() if key.endswith(".default")}
    assert defaults == {"stevedore.field.3.default": "1", "stevedore.field.4.default": "2"}


def test_a_new_column_keeps_its_default_under_another_id(lake, proxy):
    def renumber(request):
        commit = request.json()
        added = commit["updates"][0]
        added["last-column-id"] = added["schema"]["fields"][-1]["id"] = 9
        return proxy.forward(dataclasses.replace(request, body=json.dumps(commit).encode()))

    lake.create()
    proxy.on(lambda request: request.is_commit, renumber, times=1)
    lake.sql(f"ALTER TABLE {lake.t} ADD COLUMN a INT DEFAULT 5")
    lake.sql(f"INSERT INTO {lake.t} (id) VALUES (1)")
    assert lake.sql(f"SELECT a FROM {lake.t}") == [{"a": 5}]


def test_a_schema_is_added_with_an_unused_id_and_the_last_column_id(lake, proxy):
    def is_invalid(request):
        added, table = request.json()["updates"][0], lake.table().metadata
        return table.schema_by_id(added["schema"]["schema-id"]) or added.get("last-column-id", 0) < table.last_column_id

    lake.create()
    proxy.on(lambda request: b"add-schema" in request.body and is_invalid(request), lambda _: error_response(400))
    for change in ("ADD COLUMN a INT", "DROP COLUMN a", "ADD COLUMN b INT DEFAULT 1", "DROP COLUMN b"):
        lake.sql(f"ALTER TABLE {lake.t} {change}")
    lake.sql(f"ALTER TABLE {lake.t} MODIFY COLUMN id BIGINT DEFAULT 3")
    assert (lake.table().schema().schema_id, lake.table().properties["stevedore.field.1.default"]) == (0, "3")


def test_a_catalog_that_cannot_vend_credentials_is_asked_without_delegation(lake, proxy):
    refusal = error_response(400, "Credential vending was requested for table t, but no credentials are available")
    proxy.on(lambda sent: "/tables" in sent.path and "x-iceberg-access-delegation" in sent.headers, lambda _: refusal)
    lake.sql(f"CREATE TABLE {lake.t} AS SELECT 1 AS id")
    assert lake.ids() == [1]


def test_a_token_endpoint_may_fail_briefly_and_send_numbers_as_strings(detached, proxy):
    token = json_response({"access_token": "issued", "expires_in": "3599"})
    responses = [token, json_response({"error": "temporarily_unavailable"}, 400)]
    proxy.on(lambda request: "oauth" in request.path, lambda _: responses.pop())
    detached.attach(proxy.url, {"credential": "id:secret"})
    assert proxy.requests[-1].headers["authorization"] == "Bearer issued"


def relocate(proxy, location, config):
    def respond(request):
        loaded = proxy.forward(request).json()
        loaded["metadata"]["location"] = location
        return json_response(loaded | {"config": config})

    proxy.on(lambda request: request.table, respond)


def s3_config(endpoint):
    return {"s3.endpoint": endpoint, "s3.region": "eu-west-2", "s3.access-key-id": "a", "s3.secret-access-key": "b"}


@pytest.mark.parametrize(
    ("kind", "key", "headers"),
    [
        ("s3", "", {SSE: "AES256"}),
        ("kms", "", {SSE: "aws:kms", f"{SSE}-aws-kms-key-id": None}),
        ("KMS", "alias/a", {SSE: "aws:kms", f"{SSE}-aws-kms-key-id": "alias/a"}),
        ("dsse-kms", "alias/a", {SSE: "aws:kms:dsse", f"{SSE}-aws-kms-key-id": "alias/a"}),
        ("custom", CUSTOMER_KEY, {SSE: None, f"{SSE}-customer-key": CUSTOMER_KEY}),
    ],
)
def test_every_file_is_encrypted_as_the_catalog_requires(lake, proxy, moto, kind, key, headers):
    lake.create()
    with cloud_mocks.serving(lambda request: cloud_mocks.forward(request, moto.meta.endpoint_url)) as store:
        config = s3_config(store.url) | {"s3.sse.type": kind, "s3.sse.key": key}
        relocate(proxy, f"s3://{BUCKET}/{lake.namespace}", config)
        lake.sql(f"INSERT INTO {lake.t} VALUES (1), (2)")
        assert lake.ids() == [1, 2]
    methods = ("PUT", "GET", "HEAD") if kind == "custom" else ("PUT",)
    requests = [request for request in store.requests if request.method in methods and not request.query]
    assert {request.path.rpartition(".")[2] for request in requests} == {"parquet", "avro"}
    assert all({name: request.headers[name] for name in headers} == headers for request in requests)


@pytest.mark.parametrize(("scheme", "name"), [("s3", "s3.sse.type"), ("gs", "gcs.encryption-key")])
def test_other_encryption_is_refused_by_name(lake, proxy, scheme, name):
    lake.create()
    endpoint = lake.site.mock.url
    relocate(proxy, f"{scheme}://{BUCKET}/t", s3_config(endpoint) | {"gcs.service.host": endpoint, name: "other"})
    assert name in lake.error(f"INSERT INTO {lake.t} VALUES (1)")
