"""How Stevedore signs in to an external catalog, and which credentials it uses for the tables' storage.

Tests whose names start with `test_new_seaweedfs_` need SeaweedFS 4.48. `run` deselects them unless
STEVEDORE_SEAWEEDFS_NEW is 1.
"""

import base64
import hashlib
import json
import re
import time
from urllib.parse import parse_qsl, urlsplit

import pyarrow as pa
import pytest
from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

import test_docs
from catalog import test_external_catalogs
from catalog.test_external_catalogs import Lake, has, held_load, ids, new_site, race
from fake_gcs import FakeGcs
from support.databend_clients import Http, wait_until
from support.mocks import cloud_mocks
from support.mocks.catalog_proxy import CatalogProxy, error_response, json_response
from support.programs import seaweedfs
from support.programs.seaweedfs import ACCESS_KEY, REGION, SECRET_KEY

java, proxy = test_external_catalogs.java, test_external_catalogs.proxy
lake, own_site = test_external_catalogs.detached, test_external_catalogs.own_site
CLIENT_ID, CLIENT_SECRET = "loader", "hush: a+b&c"
CREDENTIAL = {"credential": f"{CLIENT_ID}:{CLIENT_SECRET}"}
SIGV4 = {"rest.auth.type": "sigv4", "rest.signing-name": "s3tables"}
DELEGATION = "x-iceberg-access-delegation"
REPLACE = "CREATE OR REPLACE CATALOG"


@pytest.fixture(scope="module")
def site(tmp_path_factory, java):
    with new_site(tmp_path_factory.mktemp("site")) as site:
        yield site.start("--allow-ambient-credentials", allow_fs=[java.folder])
    assert not re.findall(r".*hush.*", site.server.log.read_text())


def require(proxy, is_authorized, status=401):
    """Returns the rule that rejects other requests."""
    return proxy.on(lambda request: not is_authorized(request), lambda _: error_response(status, "who are you?"))


def bearer_of(request):
    return request.headers.get("authorization", "").removeprefix("Bearer ")


def load_and_read(lake):
    """Uses each kind of request: creates a table, loads it twice, lists it and reads it."""
    lake.sql(f"CREATE TABLE {lake.t} (id BIGINT)")
    lake.put("a.csv", 1, 2)
    assert lake.copy() == ["a.csv"] and lake.copy() == []
    assert len(lake.sql(f"SHOW TABLES FROM {lake.database}")) == 1
    assert ids(lake.table()) == lake.ids() == [1, 2]


def test_a_bearer_token_and_headers_are_sent_with_every_request(lake, proxy):
    rejections = require(
        proxy, lambda request: (bearer_of(request), request.headers.get("x-realm")) == ("hush", "Europe West")
    )
    lake.attach(proxy.url, {"token": "hush", "header.X-Realm": "Europe West"})
    load_and_read(lake)
    assert rejections.hits == 0


@pytest.mark.parametrize("status", [401, 403])
def test_a_wrong_token_is_reported_with_the_message_of_the_catalog(lake, proxy, status):
    proxy.on(lambda _: True, lambda request: error_response(status, f"unknown token {bearer_of(request)}"))
    error = lake.attach_error(proxy.url, {"token": "hush-wrong"})
    assert has(error, str(status), "unknown token") and "hush" not in error, error


def test_credentials_are_checked_even_if_the_configuration_is_public(lake, proxy):
    require(proxy, lambda request: request.path.startswith("/v1/config"))
    assert "401" in lake.attach_error(proxy.url, {"token": "hush-wrong"})


def test_a_revoked_token_fails_loads_until_it_is_replaced(lake, proxy):
    table, valid = lake.create(), {"hush-old"}
    require(proxy, lambda request: bearer_of(request) in valid)
    lake.attach(proxy.url, {"token": "hush-old"})
    lake.put("a.csv", 2)
    with held_load(lake) as load:
        valid.add("hush-new")
        valid.remove("hush-old")
        assert has(lake.copy_error(), lake.catalog, "401")
        lake.attach(proxy.url, {"token": "hush-new"}, REPLACE)
    assert len(load.result()) == 1 and lake.copy() == ["a.csv"] and ids(table) == [1, 2]


def test_a_redirect_does_not_take_secrets_to_another_server(lake, proxy):
    with cloud_mocks.serving(lambda _: (404, {}, b"")) as other:
        proxy.on(lambda _: True, lambda request: error_response(307, headers={"location": other.url + request.path}))
        for options in ({"token": "hush", "header.x-api-key": "hush"}, CREDENTIAL):
            lake.attach_error(proxy.url, options)
    assert proxy.requests and not [sent for sent in other.requests if "hush" in f"{sent.headers}{sent.body}"]


class Issuer:
    """An OAuth2 token endpoint at `path` of a proxy. `rejections` counts the requests without a valid token."""

    def __init__(self, proxy, seconds=3600, path="/v1/oauth/tokens"):
        self.seconds, self.forms, self.valid = seconds, [], set()
        proxy.on(lambda request: request.path == path, self.issue)
        self.rejections = self.protect(proxy)

    def protect(self, proxy):
        return require(proxy, lambda request: bearer_of(request) in self.valid)

    def issue(self, request):
        form = dict(parse_qsl(request.body.decode()))
        if (form.pop("client_id"), form.pop("client_secret")) != (CLIENT_ID, CLIENT_SECRET):
            return json_response({"error": "invalid_client", "error_description": "unknown client"}, 401)
        self.forms.append(form)
        self.valid.add(token := f"hush-token-{len(self.forms)}")
        return json_response({"access_token": token, "token_type": "bearer", "expires_in": self.seconds})


def test_oauth2_gets_one_token_from_the_catalog_by_default(lake, proxy):
    issuer = Issuer(proxy)
    error = lake.attach_error(proxy.url, {"credential": f"{CLIENT_ID}:hush-wrong"})
    assert "unknown client" in error and "hush" not in error, error
    lake.attach(proxy.url, CREDENTIAL)
    assert "hush" not in str(lake.sql(f"SHOW CREATE CATALOG {lake.catalog}"))
    lake.sql(f"SHOW TABLES FROM {lake.database}")
    issued = len(issuer.forms)
    load_and_read(lake)
    assert issuer.forms == [{"grant_type": "client_credentials", "scope": "catalog"}] * issued
    assert issuer.rejections.hits == 0


def test_oauth2_uses_a_separate_identity_provider(lake, proxy, java):
    parameters = {"scope": "PRINCIPAL_ROLE:ALL other", "audience": "lake", "resource": "urn:lake"}
    with CatalogProxy(java.url) as provider:
        issuer = Issuer(provider, path="/realms/a/token")
        issuer.protect(proxy)
        lake.attach(proxy.url, CREDENTIAL | parameters | {"oauth2-server-uri": f"{provider.url}/realms/a/token"})
        load_and_read(lake)
    assert issuer.forms[0] == parameters | {"grant_type": "client_credentials"}
    assert not [request for request in proxy.requests if b"client_secret" in request.body]


def test_an_oauth2_token_is_renewed_before_it_expires(lake, proxy):
    issuer, table = Issuer(proxy, seconds=2), lake.create()
    lake.attach(proxy.url, CREDENTIAL)
    with held_load(lake) as load:
        issuer.seconds, short_lived = 3600, set(issuer.valid)
        time.sleep(2)
        issuer.valid -= short_lived
    assert len(load.result()) == 1 and ids(table) == [1] and issuer.rejections.hits == 0


def test_an_oauth2_token_is_renewed_when_the_catalog_rejects_it(lake, proxy):
    def revoke(_):
        issuer.valid.clear()
        return error_response(401)

    commit = proxy.on(lambda request: request.snapshot, revoke, times=1)
    issuer = Issuer(proxy)
    lake.attach(proxy.url, CREDENTIAL)
    load_and_read(lake)
    issuer.valid.clear()
    assert lake.ids() == [1, 2] and commit.hits == 1


def test_throttled_requests_are_sent_again_after_retry_after(lake, proxy):
    retry_at = {}

    def is_throttled(request):
        kind = "commit" if request.snapshot else "load" if request.is_load else "oauth" in request.path and "token"
        return kind and time.monotonic() < retry_at.setdefault(kind, time.monotonic() + 1)

    throttled = proxy.on(is_throttled, lambda _: error_response(429, headers={"retry-after": "1"}))
    Issuer(proxy)
    lake.attach(proxy.url, CREDENTIAL)
    load_and_read(lake)
    assert throttled.hits == len(retry_at) == 3


def is_signed(request, keys, service, region):
    """Whether botocore computes the same signature."""
    found = re.search(r"Credential=(.*?)/.*SignedHeaders=(.*?),\s*Signature=(\w+)", bearer_of(request))
    payload = hashlib.sha256(request.body).hexdigest()
    if not found or request.headers.get("x-amz-content-sha256", payload) != payload:
        return False
    sent = request.headers | {"content-length": str(len(request.body))}
    headers, target = {name: sent[name] for name in found[2].split(";")}, urlsplit(request.path)
    url, query = f"http://{headers['host']}{target.path}", parse_qsl(target.query, keep_blank_values=True)
    expected = AWSRequest(request.method, url, headers, request.body, dict(query))
    expected.context["timestamp"] = headers["x-amz-date"]
    signer = SigV4Auth(keys, service, region)
    signature = signer.signature(signer.string_to_sign(expected, signer.canonical_request(expected)), expected)
    return (found[1], found[3], headers.get("x-amz-security-token")) == (keys.access_key, signature, keys.token)


@pytest.mark.parametrize(
    ("options", "token", "service", "region"),
    [
        ({"s3.region": "eu-west-1"}, None, "execute-api", "eu-west-1"),
        ({"region_name": "eu-west-1", "aws_session_token": "hush"}, "hush", "execute-api", "eu-west-1"),
        (
            {"s3.region": "a", "rest.signing-name": "glue", "rest.signing-region": "us-west-2"},
            None,
            "glue",
            "us-west-2",
        ),
    ],
    ids=["defaults", "session", "glue"],
)
def test_sigv4_signatures_match_those_of_botocore(lake, proxy, options, token, service, region):
    keys = Credentials("id", "hush-key", token)
    rejections = require(proxy, lambda request: is_signed(request, keys, service, region), 403)
    options = options | {"rest.auth.type": "sigv4", "s3.endpoint": lake.site.mock.url, "aws_access_key_id": "id"}
    options |= {"warehouse": "arn:aws:s3tables:eu-west-1:1:bucket/a b", "header.x-realm": "a"}
    lake.attach(proxy.url, options | {"aws_secret_access_key": "hush-key"})
    load_and_read(lake)
    # AWS encodes the percent signs of a path a second time.
    lake.sql(f'CREATE TABLE {lake.database}."a b:c" AS SELECT 1 AS id')
    assert rejections.hits == 0
    lake.sql(f"DROP CATALOG {lake.catalog}")
    assert "403" in lake.attach_error(proxy.url, options | {"aws_secret_access_key": "hush-wrong"})


def test_sigv4_uses_the_identity_of_the_machine_only_if_the_operator_allows_it(lake, proxy, own_site, java):
    def is_signed_by_the_machine(request):
        issued = re.search(r"ISSUED\d+", bearer_of(request))
        return issued and is_signed(request, Credentials(issued[0], "issued-secret", "issued-session"), "s3tables", "a")

    require(proxy, is_signed_by_the_machine, 403)
    lake.attach(proxy.url, SIGV4 | {"s3.region": "a", "s3.endpoint": lake.site.mock.url})
    load_and_read(lake)
    with own_site.start().server.connect() as connection:
        options = SIGV4 | {"s3.region": "a", "s3.endpoint": own_site.mock.url}
        error = Lake(own_site, connection, java.client()).attach_error(proxy.url, options)
    assert has(error, "sigv4 needs credentials"), error
    assert own_site.tokens.issued == []


def google_options(lake, endpoint, identity):
    lake.sql(f"CREATE CONNECTION {lake.catalog} STORAGE_TYPE = 'gcs' ENDPOINT_URL = '{endpoint}' {identity}")
    return {"rest.auth.type": "google", "connection_name": lake.catalog}


def test_google_sign_in_uses_a_service_account_key(lake, proxy):
    google = FakeGcs("unused")
    key = json.loads(base64.b64decode(google.credential())) | {"token_uri": f"{lake.site.mock.url}/token"}
    rejections = require(proxy, lambda request: google.trusts(bearer_of(request)))
    encoded = base64.b64encode(json.dumps(key).encode()).decode()
    lake.attach(proxy.url, google_options(lake, lake.site.mock.url, f"CREDENTIAL = '{encoded}'"))
    load_and_read(lake)
    assert rejections.hits == 0


def test_the_google_identity_of_the_machine_goes_only_to_the_endpoint_of_the_operator(own_site, proxy, java):
    own_site.start(
        "--allow-ambient-credentials", allow_fs=[java.folder], variables={"STORAGE_EMULATOR_HOST": proxy.url}
    )
    with own_site.server.connect() as connection, cloud_mocks.serving(lambda _: (404, {}, b"")) as other:
        lake = Lake(own_site, connection, java.client())
        options = google_options(lake, proxy.url, "USE_MACHINE_IDENTITY = TRUE")
        error = lake.attach_error(other.url, options)
        assert has(error, "identity", "ADDRESS") and not other.requests, error
        lake.attach(proxy.url, options)
        load_and_read(lake)
    tokens = {int(bearer_of(request).removeprefix("ISSUED")) for request in proxy.requests}
    assert {own_site.tokens.issued[number] for number in tokens} == {"gke"}


def test_the_examples_for_managed_catalogs_are_accepted(own_site, proxy):
    """Every URL is replaced with the proxy's, so this checks the statements and not the services."""
    proxy.on(lambda request: request.method == "POST", lambda _: json_response({"access_token": "a"}))
    proxy.on(lambda _: True, lambda _: json_response({"defaults": {}, "overrides": {}, "namespaces": []}))
    examples = [
        sql for _, sql, *_ in test_docs.statements(test_docs.DOCS / "how-to/connect-to-a-catalog.md", ["no-run"])
    ]
    own_site.start("--allow-ambient-credentials", variables={"STORAGE_EMULATOR_HOST": proxy.url})
    http = Http(own_site.server)
    for sql in examples:
        sql = re.sub(r"'https?://[^']*'", f"'{proxy.url}'", sql)
        http.data(f"{sql} ENDPOINT_URL = '{proxy.url}'" if sql.startswith("CREATE CONNECTION") else sql)
    created = re.findall(r"CREATE CATALOG (\w+)", "".join(examples))
    assert len(created) == 10 and set(created) <= {name for [name] in http.data("SHOW CATALOGS")}


@pytest.fixture(scope="module", autouse=True)
def weed(tmp_path_factory):
    """Starts before the first test, because release 4.18 stores no files in its first 15 seconds."""
    with seaweedfs.running(tmp_path_factory.mktemp("weed")) as weed:
        yield weed


@pytest.fixture
def on_s3(site, weed):
    with site.server.connect() as connection:
        yield Lake(site, connection, weed.client())


def signed_in(weed):
    return SIGV4 | {"warehouse": weed.warehouse} | weed.storage


def test_seaweedfs_takes_signed_requests_and_stores_tables_on_s3(on_s3, weed):
    lake = on_s3
    lake.attach(weed.url, signed_in(weed) | weed.keys | {"s3.path-style-access": "true"})
    load_and_read(lake)
    table = lake.table()
    table.append(pa.table({"id": [3]}))
    lake.sql(f"ALTER TABLE {lake.t} ADD COLUMN name VARCHAR")
    lake.put("b.csv", "4,Ada")
    assert lake.copy() == ["b.csv"] and ids(table) == lake.ids() == [1, 2, 3, 4]


def test_a_connection_signs_requests_and_alter_connection_rotates_its_keys(on_s3, weed):
    lake, keys = on_s3, f"ACCESS_KEY_ID = '{ACCESS_KEY}' SECRET_ACCESS_KEY = "
    store = f"STORAGE_TYPE = 's3' ENDPOINT_URL = '{weed.endpoint}' REGION = '{REGION}'"
    lake.sql(f"CREATE CONNECTION {lake.catalog} {store} {keys} '{SECRET_KEY}'")
    lake.attach(weed.url, SIGV4 | {"warehouse": weed.warehouse, "connection_name": lake.catalog})
    load_and_read(lake)
    lake.sql(f"ALTER CONNECTION {lake.catalog} SET {keys} 'hush-wrong'")
    lake.put("b.csv", 3)
    assert has(error := lake.copy_error(), "signature") and "hush" not in error, error
    lake.sql(f"ALTER CONNECTION {lake.catalog} SET {keys} '{SECRET_KEY}'")
    assert lake.copy() == ["b.csv"] and ids(lake.table()) == [1, 2, 3]


class Vendor:
    """Adds temporary keys to the catalog's responses. A gateway to the store accepts them until they are `expired`."""

    def __init__(self, weed, proxy, gateway):
        self.weed, self.proxy, self.gateway = weed, proxy, gateway
        self.issued, self.expired, self.used = [], set(), []
        self.seconds, self.endpoint, self.in_config = 3600, gateway.url, False
        proxy.on(lambda request: "/tables" in request.path, self.vend)
        gateway.respond = self.store

    def vend(self, request):
        response = self.proxy.forward(request)
        if response.status != 200 or "metadata" not in response.json() or request.is_commit:
            return response
        key = f"VENDED{len(self.issued)}"
        keys = {"s3.access-key-id": key, "s3.secret-access-key": "hush-vended", "s3.session-token": f"hush-{key}"}
        keys["s3.session-token-expires-at-ms"] = str(int((time.time() + self.seconds) * 1000))
        self.issued.append(key)
        loaded = response.json()
        loaded["config"] = {"s3.endpoint": self.endpoint, "s3.region": REGION, "s3.path-style-access": "true"}
        loaded["config"] |= keys if self.in_config else keys | {"s3.access-key-id": "SUPERSEDED"}
        scoped = [{"prefix": "s3://other", "config": keys | {"s3.access-key-id": "UNRELATED"}}]
        scoped.append({"prefix": loaded["metadata"]["location"], "config": keys})
        return json_response(loaded | {"storage-credentials": [] if self.in_config else scoped})

    def store(self, request):
        key = re.search(r"Credential=(.*?)/", request.headers["Authorization"])[1]
        self.used.append(key)
        is_vended = key in self.issued and request.headers["x-amz-security-token"] == f"hush-{key}"
        if key in self.expired or not (is_vended or key == ACCESS_KEY):
            return cloud_mocks.error(400, "ExpiredToken")
        headers = {name: request.headers[name] for name in ("Range", "If-Match") if name in request.headers}
        signed = AWSRequest(request.method, self.weed.endpoint + request.target, headers, request.body)
        S3SigV4Auth(Credentials(ACCESS_KEY, SECRET_KEY), "s3", REGION).add_auth(signed)
        request = cloud_mocks.Request(request.method, request.target, signed.headers, request.body)
        return cloud_mocks.forward(request, self.weed.endpoint)

    def options(self):
        return signed_in(self.weed) | self.weed.keys | {"s3.endpoint": self.gateway.url}


@pytest.fixture
def vendor(weed):
    with CatalogProxy(weed.url) as proxy, cloud_mocks.serving(None) as gateway:
        yield Vendor(weed, proxy, gateway)


@pytest.mark.parametrize("in_config", [False, True], ids=["storage-credentials", "config"])
def test_vended_keys_take_precedence_over_the_stored_ones(on_s3, vendor, in_config):
    vendor.in_config = in_config
    on_s3.attach(vendor.proxy.url, vendor.options())
    load_and_read(on_s3)
    assert vendor.used and set(vendor.used) <= set(vendor.issued)
    loads_and_creates = [sent for sent in vendor.proxy.requests if sent.is_load or b'"schema"' in sent.body]
    assert {request.headers.get(DELEGATION) for request in loads_and_creates} == {"vended-credentials"}
    stored = [path for path in on_s3.site.folder.rglob("*") if path.is_file() and b"hush" in path.read_bytes()]
    assert not stored


def test_access_delegation_none_neither_requests_nor_uses_vended_keys(on_s3, vendor):
    on_s3.attach(vendor.proxy.url, vendor.options() | {"access_delegation": "none"})
    load_and_read(on_s3)
    assert vendor.issued and set(vendor.used) == {ACCESS_KEY}
    assert not [request for request in vendor.proxy.requests if DELEGATION in request.headers]


def test_the_endpoint_of_the_catalog_applies_unless_an_option_overrides_it(on_s3, vendor):
    options = {key: value for key, value in vendor.options().items() if key != "s3.endpoint"}
    on_s3.attach(vendor.proxy.url, options)
    load_and_read(on_s3)
    with cloud_mocks.serving(lambda _: cloud_mocks.error(403, "AccessDenied")) as internal:
        vendor.endpoint = internal.url
        on_s3.attach(vendor.proxy.url, vendor.options(), REPLACE)
        on_s3.sql(f"INSERT INTO {on_s3.t} VALUES (3)")
        assert on_s3.ids() == [1, 2, 3] and not internal.requests


def test_vended_keys_are_renewed_in_the_middle_of_a_slice(on_s3, vendor):
    table, vendor.seconds = on_s3.create(), 4
    on_s3.attach(vendor.proxy.url, vendor.options())
    with held_load(on_s3) as load:
        vendor.seconds, short_lived = 3600, set(vendor.issued)
        wait_until(lambda: set(vendor.issued) - short_lived)
        # The first keys reach the end of their lifetime.
        time.sleep(4)
        vendor.used.clear()
        vendor.expired = short_lived
    assert len(load.result()) == 1 and ids(table) == [1]
    assert vendor.used and not short_lived & set(vendor.used)


def test_new_seaweedfs_vends_keys_after_oauth2(on_s3, weed):
    options = {"warehouse": weed.warehouse} | weed.storage
    assert "401" in on_s3.attach_error(weed.url, options | {"credential": f"{ACCESS_KEY}:hush-wrong"})
    on_s3.attach(weed.url, options | {"credential": f"{ACCESS_KEY}:{SECRET_KEY}"})
    load_and_read(on_s3)


def test_new_seaweedfs_rejects_a_wrong_signature(on_s3, weed):
    wrong = signed_in(weed) | weed.keys | {"s3.secret-access-key": "hush-wrong"}
    assert has(on_s3.attach_error(weed.url, wrong), "403", "signature")


def test_new_seaweedfs_keeps_every_row_of_racing_commits(on_s3, weed):
    on_s3.attach(weed.url, signed_in(weed) | weed.keys)
    race(on_s3, on_s3.create())
