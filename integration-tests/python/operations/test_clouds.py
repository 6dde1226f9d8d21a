"""The warehouse and stages on S3 (moto), Azure (Azurite) and GCS (a mock), without static keys.

A gateway in front of each emulator accepts only credentials that the mock token service has issued.
"""

import base64
import contextlib
import json
import os
import random
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from email.utils import format_datetime

import boto3
import pytest
from azure.storage.blob import generate_account_sas

import test_azblob
from fake_gcs import FakeGcs
from stevedore_server import Server, binary, error_of, free_port, run
from support.databend_clients import Http, wait_until
from support.mocks import cloud_mocks
from support.mocks.cloud_mocks import CLIENT, CLIENT_SECRET, OTHER_ROLE, POD_TOKEN, TENANT, error, forward, serving

azurite = test_azblob.store
BUCKET, ACCOUNT = test_azblob.CONTAINER, test_azblob.ACCOUNT
SEALING_KEY = base64.b64encode(b"s" * 32).decode()
CUSTOMER_KEY = base64.b64encode(b"c" * 32).decode()
CLOUDS = {
    "irsa": "s3",
    "pod identity": "s3",
    "instance profile": "s3",
    "gke": "gcs",
    "aks": "azblob",
    "managed identity": "azblob",
    "service principal": "azblob",
}
CSV = "FILE_FORMAT = (TYPE = CSV)"


@pytest.fixture(scope="module")
def moto():
    url = f"http://127.0.0.1:{(port := free_port())}"
    command = [sys.executable, "-m", "moto.server", "--host=127.0.0.1", f"--port={port}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            keys = {"aws_access_key_id": "a", "aws_secret_access_key": "b", "region_name": "eu-west-2"}
            client = boto3.client("s3", endpoint_url=url, **keys)

            def is_up():
                with contextlib.suppress(OSError):
                    return forward(cloud_mocks.Request("GET", "/moto-api/", {}, b""), url)

            wait_until(is_up)
            client.create_bucket(Bucket=BUCKET, CreateBucketConfiguration={"LocationConstraint": "eu-west-2"})
            yield client
        finally:
            process.kill()


def sas(hours=1):
    expiry = datetime.now(timezone.utc) + timedelta(hours=hours)
    return generate_account_sas(ACCOUNT, test_azblob.KEY, "sco", "rwdlac", expiry)


class Cloud:
    """A bucket, and a machine whose identity may use it. `rule` can answer requests in place of the store."""

    def __init__(self, request, stack, folder, subject):
        self.subject, self.kind, self.folder, self.stack = subject, CLOUDS[subject], folder, stack
        self.prefix, self.rule = folder.name, lambda _: None
        self.tokens = cloud_mocks.TokenService()
        self.token_service = stack.enter_context(serving(self.tokens))
        self.token_url = self.token_service.url
        self.token_file = folder / "token"
        self.token_file.write_text(POD_TOKEN)
        self.gateway = stack.enter_context(serving(self.respond))
        self.endpoint = self.gateway.url
        if self.kind == "s3":
            client = self.client = request.getfixturevalue("moto")
            self.upstream, self.top, variable = client.meta.endpoint_url, f"s3://{BUCKET}", "AWS_ENDPOINT_URL"
            self.store = lambda name, data: client.put_object(Bucket=BUCKET, Key=name, Body=data)
            self.uploads = lambda: client.list_multipart_uploads(Bucket=BUCKET, Prefix=self.prefix).get("Uploads")
            self.reader = {"s3.endpoint": self.upstream, "s3.region": "eu-west-2"}
            self.reader |= {"s3.access-key-id": "a", "s3.secret-access-key": "b"}
        elif self.kind == "gcs":
            gcs = stack.enter_context(FakeGcs(BUCKET))
            gcs.trusts = lambda authorization: authorization.startswith("Bearer ")
            self.upstream, self.top, variable = gcs.endpoint, f"gs://{BUCKET}", "STORAGE_EMULATOR_HOST"
            self.store, self.uploads = gcs.put, lambda: gcs.uploads
            self.reader = {"gcs.service.host": gcs.endpoint, "gcs.oauth2.token": "reader"}
            self.reader["gcs.oauth2.token-expires-at"] = str(int(time.time() + 86_400) * 1000)
        else:
            container = request.getfixturevalue("azurite")
            self.upstream, variable = container.endpoint, "AZURE_STORAGE_ENDPOINT"
            self.top, self.endpoint = f"abfss://{BUCKET}@{ACCOUNT}.dfs.core.windows.net", f"{self.endpoint}/{ACCOUNT}"
            self.store, self.uploads = container.put, list
            text = f"AccountName={ACCOUNT};AccountKey={test_azblob.KEY};BlobEndpoint={self.upstream}"
            self.reader = {"adls.connection-string": f"DefaultEndpointsProtocol=http;{text}"}
        self.environment = cloud_mocks.machine_environment(self.token_url, subject, self.token_file)
        self.environment |= {variable: self.endpoint, "HOME": str(folder), "STEVEDORE_LOG": "debug,h2=off,sled=off"}
        self.warehouse = f"{self.top}/{self.prefix}/tables"

    def respond(self, request):
        if request.method == "HEAD" and request.path == f"/{BUCKET}":
            return 403, {"x-amz-bucket-region": "eu-west-2"}, b""
        if response := self.rule(request):
            return response
        if "sig" not in request.query and not self.tokens.subject_of(request):
            return error(403, "AccessDenied")
        if self.kind == "azblob" and "sig" not in request.query:
            # Azurite accepts bearer tokens only over TLS.
            headers = {name: value for name, value in request.headers.items() if name.lower() != "authorization"}
            target = f"{request.target}{'&' if '?' in request.target else '?'}{sas()}"
            request = cloud_mocks.Request(request.method, target, headers, request.body)
        return forward(request, self.upstream)

    def put(self, name, data):
        self.store(f"{self.prefix}/in/{name}", data)

    def location(self, options="USE_MACHINE_IDENTITY = TRUE", url="{}"):
        account = f"ACCOUNT_NAME = '{ACCOUNT}'" if self.kind == "azblob" else ""
        url = url.format(f"'{self.kind}://{BUCKET}/{self.prefix}/in/'")
        return f"{url} CONNECTION = (ENDPOINT_URL = '{self.endpoint}' {account} {options})"

    def server(self, *arguments, private=True):
        arguments = ["--warehouse", self.warehouse, "--allow-ambient-credentials", *arguments]
        options = {"allow_private_network": private, "arguments": arguments, "environment": self.environment}
        return self.stack.enter_context(Server(self.folder / "data", **options))

    def connect(self, *arguments):
        return self.stack.enter_context(self.server(*arguments).connect())

    def command(self, *arguments):
        options = {"capture_output": True, "text": True, "timeout": 120, "check": False}
        return subprocess.run([binary(), *arguments], env=os.environ | self.environment, **options)

    def start(self, *arguments):
        with open(self.folder / "cluster.log", "ab") as log:
            process = subprocess.Popen([binary(), *arguments], env=os.environ | self.environment, stderr=log)
        self.stack.callback(lambda: (process.kill(), process.wait()))
        return process

    def doctor(self, *arguments):
        """Returns the exit code, and the status and detail of each check."""
        done = self.command("doctor", "--warehouse", self.warehouse, *arguments)
        lines = {line[9:27].strip(): f"{line[:8].strip()} {line[28:]}" for line in done.stdout.splitlines()}
        assert lines, done.stderr
        return done.returncode, lines


@pytest.fixture
def cloud(request, tmp_path_factory, monkeypatch):
    for name in os.environ.copy():
        if name.startswith(("AWS_", "AZURE_", "GOOGLE_")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    folder = tmp_path_factory.mktemp("cloud")
    with contextlib.ExitStack() as stack:
        cloud = Cloud(request, stack, folder, getattr(request, "param", "irsa"))
        # The metadata endpoint of Stevedore is the mock.
        cloud.environment["AWS_EC2_METADATA_DISABLED"] = "false"
        yield cloud
    for log in folder.glob("*.log"):
        text = log.read_text()
        secrets = [POD_TOKEN, CLIENT_SECRET, CUSTOMER_KEY, "issued-secret", "issued-session", "sig=", "hush"]
        assert not [secret for secret in secrets if secret in text]


def run_python(program, *arguments):
    """For PyIceberg, because PyArrow holds the interpreter lock while it waits for a mock in this process."""
    return subprocess.check_output([sys.executable, "-c", program, *arguments], timeout=90)


def read_ids(location, properties):
    program = """
import json, sys
from pyiceberg.table import StaticTable
table = StaticTable.from_metadata(sys.argv[1], json.loads(sys.argv[2]))
print(sorted(table.scan(selected_fields=("id",)).to_arrow()["id"].to_pylist()))"""
    return json.loads(run_python(program, location, json.dumps(properties)))


def machines(*subjects):
    return pytest.mark.parametrize("cloud", subjects, indirect=True)


@machines(*CLOUDS)
def test_the_warehouse_and_a_stage_use_the_identity_and_renew_it_during_a_load(cloud):
    cloud.tokens.seconds = 60
    cloud.put("a.csv", b"1\n2\n")
    connection, issued_before = cloud.connect(), []

    def read_slowly(request):
        if request.method == "GET" and "a.csv" in request.path:
            issued_before.append(len(cloud.tokens.issued))
            time.sleep(0.3)

    run(connection, "CREATE TABLE t AS SELECT 0 AS id")
    cloud.rule = read_slowly
    run(connection, f"COPY INTO t FROM {cloud.location()} {CSV} PURGE = TRUE")
    assert run(connection, "SELECT sum(id) AS total FROM t") == [{"total": 3}]
    assert run(connection, f"LIST {cloud.location()}") == []
    requests = [request for request in cloud.gateway.requests if request.path != f"/{BUCKET}" or request.query]
    assert {cloud.tokens.subject_of(request) for request in requests} == {cloud.subject}
    data_files = [request for request in requests if request.method == "PUT" and request.path.endswith("parquet")]
    assert cloud.tokens.number_in(data_files[-1]) >= issued_before[0]
    if cloud.kind == "s3":
        assert all("/eu-west-2/s3/" in request.headers["Authorization"] for request in requests)
        assert not [request for request in requests if "delete" in request.query]


@machines("irsa", "gke", "aks")
def test_a_cluster_survives_a_kill_and_a_restore_and_pyiceberg_reads_it(cloud):
    ports, config = [free_port(), free_port()], cloud.folder / "coordinator.toml"
    config.write_text(f"""
        data_dir = '{cloud.folder}/coordinator'
        listen = '127.0.0.1:{ports[0]}'
        cluster_listen = '127.0.0.1:{ports[1]}'
        join = ['http://127.0.0.1:{ports[1]}']
        name = 'first'
        warehouse = '{cloud.warehouse}'
        sealing_key = '{SEALING_KEY}'
        allow_private_network = true
        allow_ambient_credentials = true
        lease_ms = 3000""")

    def start_worker(name):
        addresses = [f"--coordinator=http://127.0.0.1:{ports[1]}", f"--flight-listen=127.0.0.1:{free_port()}"]
        return cloud.start("worker", f"--id={name}", f"--data-dir={cloud.folder / name}", *addresses)

    def sql(text):
        done = cloud.command("sql", f"--addr=127.0.0.1:{ports[0]}", "--log=error", "--format=csv", "-e", text)
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()[1:]

    def start_cluster(worker):
        processes = cloud.start("coordinator", f"--config={config}"), start_worker(worker)
        wait_until(lambda: cloud.command("sql", f"--addr=127.0.0.1:{ports[0]}", "-e", "SELECT 1").returncode == 0)
        return processes

    def kill_during_an_upload(request):
        if ({"partNumber", "blockid"} & set(request.query)) and not is_killed.is_set():
            worker.kill()
            is_killed.set()

    noise, is_killed, copy = random.Random(1), threading.Event(), "COPY INTO t FROM @s"
    cloud.put("a.csv", b"".join(b"%d,%s\n" % (n, base64.b64encode(noise.randbytes(1000))) for n in range(9000)))
    coordinator, worker = start_cluster("w1")
    sql(f"CREATE TABLE t (id BIGINT, noise VARCHAR); CREATE STAGE s {cloud.location(url='URL = {}')} {CSV}")
    assert cloud.command("backup", f"--addr=127.0.0.1:{ports[0]}").returncode == 0
    cloud.rule = kill_during_an_upload
    with ThreadPoolExecutor() as pool:
        load = pool.submit(sql, copy)
        assert is_killed.wait(100)
        worker = start_worker("w2")
        assert len(load.result()) == 1
    wait_until(lambda: not cloud.uploads())
    cloud.put("b.csv", b"9000,x\n")
    # COMMIT waits for the checkpoint that confirms it.
    sql(f"BEGIN; {copy}; COMMIT")
    for process in (coordinator, worker):
        process.kill()
        process.wait()
    shutil.rmtree(cloud.folder / "coordinator")
    restored = cloud.command("restore", f"--config={config}")
    assert "2 files were loaded after the backup" in restored.stdout, restored
    start_cluster("w3")
    cloud.put("c.csv", b"9001,x\n")
    assert [row.split(",")[0] for row in sql(copy)] == ["c.csv"]
    sql("DELETE FROM t WHERE id = 0")
    [location] = sql("SELECT metadata_location FROM system.tables WHERE name = 't'")
    assert location.startswith(f"{cloud.warehouse}/default/t-")
    assert read_ids(location, cloud.reader) == list(range(1, 9002))


def test_roles_are_assumed_on_top_of_the_identity(cloud):
    cloud.put("a.csv", b"1\n")
    connection = cloud.connect(f"--warehouse-option=role_arn={OTHER_ROLE}")
    run(connection, "CREATE TABLE t (id INT)")
    run(connection, f"COPY INTO t FROM {cloud.location(f'ROLE_ARN = {OTHER_ROLE!r}')} {CSV}")
    assert {cloud.tokens.subject_of(request) for request in cloud.gateway.requests} == {"other role", None}
    refusal = error_of(connection, f"LIST {cloud.location(f'ROLE_ARN = {OTHER_ROLE + str(2)!r}')}")
    assert f"{OTHER_ROLE}2" in refusal and "sts:AssumeRole" in refusal, refusal


@machines("irsa", "pod identity")
def test_a_presigned_url_states_no_more_than_the_lifetime_of_the_identity(cloud):
    cloud.tokens.seconds = 1200
    connection = cloud.connect()
    run(connection, f"CREATE STAGE s {cloud.location(url='URL = {}')}")
    [signed] = run(connection, "PRESIGN @s/a.csv")
    assert 0 < int(signed["url"].partition("X-Amz-Expires=")[2].partition("&")[0]) <= 1200
    assert "set a shorter EXPIRE" in error_of(connection, "PRESIGN @s/a.csv EXPIRE = 86400")


@machines("irsa", "pod identity", "aks")
def test_an_expired_or_missing_token_is_named_and_loses_nothing(cloud):
    cloud.tokens.seconds = 60
    cloud.put("a.csv", b"1\n")
    cloud.warehouse = cloud.folder / "tables"
    connection, copy = cloud.connect(), f"COPY INTO t FROM {cloud.location()} {CSV}"
    run(connection, "CREATE TABLE t (id INT)")
    cloud.token_file.write_text("hush-expired")
    refusal = error_of(connection, copy)
    assert "the token has expired" in refusal and "hush" not in refusal, refusal
    cloud.token_file.unlink()
    refusal = error_of(connection, copy)
    assert f"token file '{cloud.token_file}'" in refusal and "read" in refusal, refusal
    cloud.token_file.write_text(POD_TOKEN)
    assert [row["Rows_loaded"] for row in run(connection, copy)] == [1]


@machines("managed identity")
def test_azure_accepts_a_sas_token_or_a_service_principal(cloud):
    cloud.put("a.csv", b"1\n")
    cloud.environment["AZURE_STORAGE_SAS_TOKEN"] = sas()
    connection = cloud.connect()
    run(connection, "CREATE TABLE t (id INT)")
    assert len(run(connection, f"COPY INTO t FROM {cloud.location(f'SAS_TOKEN = {sas()!r}')} {CSV}")) == 1
    assert not cloud.tokens.issued
    refusal = error_of(connection, f"LIST {cloud.location(f'SAS_TOKEN = {sas(-1)!r}')}")
    assert "SAS_TOKEN" in refusal and "sig=" not in refusal, refusal
    principal = f"AUTHORITY_HOST = '{cloud.token_url}' TENANT_ID = '{TENANT}' CLIENT_ID = '{CLIENT}' CLIENT_SECRET = "
    assert len(run(connection, f"LIST {cloud.location(principal + repr(CLIENT_SECRET))}")) == 1
    assert "wrong client secret" in error_of(connection, f"LIST {cloud.location(principal + repr('hush'))}")


@machines("gke", "aks")
def test_the_operator_decides_who_uses_the_identity_and_where_its_token_goes(cloud):
    server = cloud.server()
    Http(server).data("CREATE USER ada IDENTIFIED BY 'a long password' WITH DEFAULT_ROLE = 'account_admin'")
    ada, bob = Http(server, ("ada", "a long password")), Http(server, ("bob", "a long password"))
    ada.data("CREATE USER bob IDENTIFIED BY 'a long password'")

    def refusal(user, sql):
        return user.pages_from(user.start(sql))[-1]["error"]["message"]

    assert "the server's own permissions" in refusal(bob, f"LIST {cloud.location()}")
    assert "USE_MACHINE_IDENTITY" in refusal(bob, f"LIST {cloud.location('')}")
    ada.data(f"CREATE STAGE s {cloud.location(url='URL = {}')}")
    ada.data(f"CREATE CONNECTION c STORAGE_TYPE = '{cloud.kind}' {cloud.location('').split('(')[1][:-1]}")
    for kind in ("STAGE s", "CONNECTION c"):
        ada.data(f"GRANT OWNERSHIP ON {kind} TO bob")
    assert bob.data("LIST @s") == []
    assert "own permissions" in refusal(bob, f"ALTER STAGE s SET URL = '{cloud.kind}://{BUCKET}/'")
    assert "CREATE CONNECTION" in refusal(bob, "ALTER CONNECTION c SET USE_MACHINE_IDENTITY = TRUE")
    with serving(lambda _: error(404, "NotFound")) as other:
        location = cloud.location().replace(cloud.gateway.url, other.url)
        assert "own HTTPS endpoints" in refusal(ada, f"LIST {location}")
        assert not other.requests


def test_every_write_has_the_kms_key_and_a_checksum(cloud):
    def check(request):
        key = request.headers["x-amz-server-side-encryption-aws-kms-key-id"]
        return error(400, "KMS.NotFoundException") if key not in (None, "alias/tables") else None

    cloud.rule = check
    options = "sse_kms_key_id=alias/tables,checksum_algorithm=sha256,requester_pays=true"
    connection = cloud.connect(f"--warehouse-option={options}")
    for sql in ("CREATE TABLE t AS SELECT 1 AS id", "CREATE STAGE s", "COPY INTO @s FROM t", "REMOVE @s"):
        run(connection, sql)
    signed = [request for request in cloud.gateway.requests if cloud.tokens.subject_of(request)]
    assert all(request.headers["x-amz-request-payer"] == "requester" for request in signed)
    assert all(request.headers["x-amz-checksum-sha256"] for request in signed if request.body)
    objects = cloud.client.list_objects_v2(Bucket=BUCKET, Prefix=f"{cloud.prefix}/tables/default")["Contents"]
    assert {cloud.client.head_object(Bucket=BUCKET, Key=o["Key"])["SSEKMSKeyId"] for o in objects} == {"alias/tables"}
    run(connection, "COPY INTO @s/in/ FROM t")
    run(connection, "COPY INTO t FROM @s/in/ PURGE_TO = '@s/moved/'")
    objects = cloud.client.list_objects_v2(Bucket=BUCKET, Prefix=f"{cloud.prefix}/")["Contents"]
    (moved,) = (o["Key"] for o in objects if "/moved/" in o["Key"])
    assert cloud.client.head_object(Bucket=BUCKET, Key=moved)["SSEKMSKeyId"] == "alias/tables"
    assert "SSE_KMS_KEY_ID" in error_of(connection, "PRESIGN UPLOAD @s/a.csv")
    refusal = error_of(connection, f"COPY INTO {cloud.location(f'SSE_KMS_KEY_ID = {str(1)!r}')} FROM t")
    assert "KMS.NotFoundException" in refusal and "kms:GenerateDataKey" in refusal, refusal


def test_files_with_a_customer_key_need_that_key(cloud):
    def check(request):
        key = request.headers["x-amz-server-side-encryption-customer-key"]
        if "/in/" not in request.path or key == CUSTOMER_KEY or request.method == "DELETE":
            return None
        if key:
            return error(403, "AccessDenied", "The provided key is wrong.")
        return error(400, "InvalidRequest", "The object was stored using a form of Server Side Encryption.")

    cloud.rule = check
    connection, location = cloud.connect(), cloud.location(f"MASTER_KEY = '{CUSTOMER_KEY}'")
    run(connection, f"COPY INTO {location} FROM (SELECT 1) {CSV}")
    run(connection, "CREATE TABLE t (id INT)")
    for wrong in (cloud.location(), location.replace(CUSTOMER_KEY, SEALING_KEY)):
        assert "MASTER_KEY" in error_of(connection, f"COPY INTO t FROM {wrong} {CSV} ON_ERROR = CONTINUE")
    assert [row["Rows_loaded"] for row in run(connection, f"COPY INTO t FROM {location} {CSV}")] == [1]


@pytest.fixture
def certificates(cloud):
    folder = cloud.folder / "certs"
    assert cloud.command("certs", f"--out={folder}", "--coordinator=c", "--worker=w").returncode == 0
    return folder


def test_a_proxy_and_a_private_ca_serve_the_warehouse_and_the_egress_policy_still_applies(cloud, certificates):
    def with_password(request):
        is_known = request.headers["Proxy-Authorization"] == f"Basic {base64.b64encode(b'ada:hush').decode()}"
        return cloud_mocks.proxy(request) if is_known else (407, {}, b"")

    proxy = cloud.stack.enter_context(serving(with_password))
    store = cloud.stack.enter_context(serving(cloud.respond, certificates / "c"))
    cloud.environment["AWS_ENDPOINT_URL"] = store.url
    through, trust = f"--proxy=http://ada:hush@localhost:{proxy.server_port}", f"--ca-bundle={certificates}/ca.crt"
    assert "ca_bundle" in cloud.doctor()[1]["warehouse"]
    refusal = cloud.doctor(through.replace("hush", "hush2"), trust, "--no-proxy=example.com")[1]["warehouse"]
    assert f"proxy 'localhost:{proxy.server_port}'" in refusal and "hush" not in refusal, refusal
    proxy.requests.clear()
    assert cloud.doctor(through, trust, "--no-proxy=127.0.0.0/8")[0] == 0 and not proxy.requests
    connection = cloud.stack.enter_context(cloud.server(through, trust, private=False).connect())
    run(connection, "CREATE TABLE t AS SELECT 1 AS id")
    assert {request.method for request in proxy.requests} == {"CONNECT", "POST"}
    with serving(lambda _: (200, {}, b"1\n")) as private:
        url = f"http://localhost:{private.server_port}"
        for location in (f"'{url}/a.csv'", f"'s3://b/' CONNECTION = (ENDPOINT_URL = '{url}')"):
            assert "egress policy" in error_of(connection, f"LIST {location}")
        assert not private.requests


@machines("irsa", "gke", "aks")
def test_doctor_passes_and_names_a_missing_permission(cloud):
    code, checks = cloud.doctor()
    assert code == 0 and cloud.warehouse in checks["warehouse"], checks
    for name in ("list", "write", "read", "conditional write", "multipart upload", "delete", "clock", "owner"):
        assert checks[name].startswith("ok"), checks
    cloud.rule = lambda request: error(403, "AccessDenied") if request.method == "DELETE" else None
    permission = {"s3": "s3:DeleteObject", "gcs": "storage.objects.delete", "azblob": "Blob Data Contributor"}
    code, checks = cloud.doctor()
    assert code == 1 and checks["delete"].startswith("FAILED") and permission[cloud.kind] in checks["delete"]


@pytest.mark.parametrize(
    ("cloud", "variable"), [("irsa", "AWS_ROLE_ARN"), ("aks", "AZURE_TENANT_ID")], indirect=["cloud"]
)
def test_an_incomplete_workload_identity_does_not_fall_back_to_the_node(cloud, variable):
    del cloud.environment[variable]
    code, checks = cloud.doctor()
    assert code == 1 and f"{variable} is not" in checks["warehouse"] and not cloud.tokens.issued


def test_a_data_directory_remembers_its_warehouse_and_leaves_that_of_a_cluster_alone(cloud):
    def sql(directory, *arguments):
        return cloud.command("sql", f"--data-dir={cloud.folder / directory}", *arguments, "-e", "SELECT 1")

    assert sql("a", f"--warehouse={cloud.warehouse}").returncode == 0
    assert f"add --warehouse {cloud.warehouse}" in sql("a").stderr
    cloud.store(f"{cloud.prefix}/tables/_stevedore/cluster.json", b'{"cluster_id": "production", "founder": "f"}')
    refusal = sql("b", f"--warehouse={cloud.warehouse}").stderr
    assert "error: the warehouse already belongs to cluster 'production'" in refusal
    assert "--cluster-id production" in cloud.doctor()[1]["owner"]


def test_an_error_in_a_configuration_file_names_its_line_and_no_value(cloud):
    config = cloud.folder / "coordinator.toml"
    config.write_text("[warehouse_options]\nuse_machine_identity = true\nsecret_access_key = hush\n")
    refusal = cloud.command("doctor", f"--config={config}").stderr
    assert "line 3, key secret_access_key" in refusal and "hush" not in refusal, refusal
    config.write_text("[warehouse_options]\nuse_machine_identity = true\n")
    assert cloud.doctor(f"--config={config}")[0] == 0


def test_a_new_url_needs_the_privileges_of_the_identity_only_if_the_stage_uses_it(cloud):
    server, keys = cloud.server(), "ACCESS_KEY_ID = 'a' SECRET_ACCESS_KEY = 'b'"
    Http(server).data("CREATE USER ada IDENTIFIED BY 'a long password' WITH DEFAULT_ROLE = 'account_admin'")
    ada, bob = Http(server, ("ada", "a long password")), Http(server, ("bob", "a long password"))
    ada.data("CREATE USER bob IDENTIFIED BY 'a long password'")
    for name, options in (("with_keys", keys), ("keyless", "")):
        ada.data(f"CREATE STAGE {name} {cloud.location(options, url='URL = {}')}")
        ada.data(f"GRANT OWNERSHIP ON STAGE {name} TO bob")
    bob.data("ALTER STAGE with_keys SET URL = 's3://other/'")
    refusal = bob.pages_from(bob.start("ALTER STAGE keyless SET URL = 's3://other/'"))[-1]["error"]
    assert "own permissions" in refusal["message"]


def test_doctor_finds_a_wrong_clock_and_a_store_without_conditional_writes(cloud):
    def careless(request):
        del request.headers["If-None-Match"]
        status, headers, body = forward(request, cloud.upstream)
        return status, headers | {"date": format_datetime(datetime.now(timezone.utc) - timedelta(hours=1), True)}, body

    cloud.rule = careless
    code, checks = cloud.doctor()
    assert code == 1 and "ahead of the store" in checks["clock"] and "If-None-Match" in checks["conditional write"]


def test_a_cluster_runs_on_ipv6_and_doctor_checks_its_certificates(cloud, certificates):
    def tls(name, ca=certificates):
        files = certificates / name
        return [f"--tls-cert={files}/tls.crt", f"--tls-key={files}/tls.key", f"--tls-ca={ca}/ca.crt"]

    clients, cluster, flight = (f"[::1]:{free_port()}" for _ in range(3))
    worker = ["worker", "--id=w", f"--data-dir={cloud.folder}/w", f"--coordinator=http://{cluster}"]
    worker += [f"--flight-listen={flight}"]
    before = cloud.command("doctor", *worker, *tls("w"))
    assert before.returncode == 0 and "valid until" in before.stdout and "cannot connect" in before.stdout, before
    assert "in brackets" in cloud.command("doctor", *worker, "--flight-advertise=http://::1:8903").stdout
    coordinator = [f"--listen={clients}", f"--cluster-listen={cluster}", f"--data-dir={cloud.folder}/c", "--bootstrap"]
    cloud.start("coordinator", *coordinator, *tls("c"))
    cloud.start(*worker, *tls("w"))
    sql = ["sql", f"--addr=grpc+tls://{clients}", f"--tls-ca={certificates}/ca.crt", "-e", "SELECT * FROM numbers(2)"]
    wait_until(lambda: cloud.command(*sql).returncode == 0)
    assert f"http://{cluster}" in cloud.command("doctor", *worker, *tls("w")).stdout
    cloud.command("certs", f"--out={cloud.folder}/other", "--worker=w")
    wrong = cloud.command("doctor", *worker, *tls("w", cloud.folder / "other"))
    assert wrong.returncode == 1 and wrong.stdout.count("FAILED") == 2, wrong
