"""Events for pipes: moto's S3, SNS, EventBridge and SQS, Azurite's queue, a Pub/Sub mock, SeaweedFS's webhook, and both
HTTP calls.

Files are written after a pipe's first listing, so only an event can load them.
"""

import base64
import contextlib
import functools
import json
from datetime import datetime, timedelta, timezone
from xml.sax.saxutils import escape

import boto3
import pytest
import requests
from azure.storage.blob import generate_account_sas
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

import test_azblob
from fake_gcs import FakeGcs
from operations import test_clouds
from stevedore_server import Server, error_of, run
from support.mocks import cloud_mocks
from support.mocks.cloud_mocks import PubSub, forward, serving
from support.mocks.fake_sqs import object_created
from support.pipe_fixture import LocalPipe, Pipe, csv
from support.programs import seaweedfs

moto, azurite = test_clouds.moto, test_azblob.store
BUCKET, REGION, TOKEN = test_azblob.CONTAINER, "eu-west-2", "hush-0123456789abcdef"
BEARER = {"Authorization": f"Bearer {TOKEN}"}
NAMES = ["plain.csv", "day=1/a b+c.csv", "100%25 & é.csv"]
CREATE = "CREATE NOTIFICATION INTEGRATION"


class EventPipe(Pipe):
    """Has a connection and an integration with its own name."""

    def __init__(self, sql, bucket_url, connection_options):
        super().__init__(sql, bucket_url, "")
        sql(f"CREATE CONNECTION {self.name} STORAGE_TYPE = '{bucket_url.partition(':')[0]}' {connection_options}")
        self.stage_definition += f" CONNECTION = (CONNECTION_NAME = '{self.name}')"
        self.create_stage()

    def listen(self, kind="HTTP", address=None):
        options = f"{address}, connection_name = '{self.name}'" if address else f"token = '{TOKEN}'"
        self.sql(f"{CREATE} {self.name} TYPE = {kind} ENABLED = TRUE {kind} = ({options})")
        self.create(f"AUTO_INGEST = TRUE INTEGRATION = '{self.name}' MAX_DELAY = 0")
        self.wait_for_listing()

    def alter_integration(self, options):
        self.sql(f"ALTER NOTIFICATION INTEGRATION {self.name} SET {options}")

    def objects(self):
        return [(f"{self.name}/{name}", csv([id])) for id, name in enumerate(NAMES)]

    def details(self):
        return json.loads(self.sql(f"SELECT SYSTEM$PIPE_STATUS('{self.name}') AS s")[0]["s"])

    def wait_for_counts(self, **counts):
        self.wait(lambda: counts.items() <= self.details()["eventCounts"].items())

    def wait_for_error(self, text):
        self.wait(lambda: text in (self.status()["state_reason"] or ""))
        assert self.status()["state"] == "STALLED_INTEGRATION_ERROR"


@pytest.fixture(scope="module")
def server(tmp_path_factory, folder):
    with Server(tmp_path_factory.mktemp("events") / "data", allow_fs=[folder], allow_private_network=True) as server:
        yield server


@pytest.fixture
def sql(connection):
    yield functools.partial(run, connection)
    for pipe in run(connection, "SHOW PIPES"):
        run(connection, f"DROP PIPE {pipe['name']}")


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def aws(service, endpoint, key="a", secret="b", region=REGION):
    return boto3.client(service, region, endpoint_url=endpoint, aws_access_key_id=key, aws_secret_access_key=secret)


def s3_options(endpoint, key="a", secret="b", region=REGION):
    return f"ENDPOINT_URL = '{endpoint}' ACCESS_KEY_ID = '{key}' SECRET_ACCESS_KEY = '{secret}' REGION = '{region}'"


@pytest.fixture
def pipe(sql, moto):
    return EventPipe(sql, f"s3://{BUCKET}", s3_options(moto.meta.endpoint_url))


class Sqs:
    def __init__(self, moto, name):
        self.client = aws("sqs", moto.meta.endpoint_url)
        self.client.create_queue(QueueName=name)
        self.path, self.arn = f"/123456789012/{name}", f"arn:aws:sqs:{REGION}:123456789012:{name}"
        self.url = moto.meta.endpoint_url + self.path

    def send(self, body):
        self.client.send_message(QueueUrl=self.url, MessageBody=body)

    def is_empty(self):
        counts = self.client.get_queue_attributes(QueueUrl=self.url, AttributeNames=["All"])["Attributes"]
        return counts["ApproximateNumberOfMessages"] == counts["ApproximateNumberOfMessagesNotVisible"] == "0"


def upload(client, pipe):
    """Stores a pipe's objects, and returns their events."""
    for key, content in pipe.objects():
        client.put_object(Bucket=BUCKET, Key=key, Body=content)
    return [object_created(BUCKET, key) for key, _ in pipe.objects()]


def post(server, path, data=None, **options):
    return requests.post(f"http://127.0.0.1:{server.http_port}/v1/{path}", data, timeout=60, **options)


@pytest.mark.parametrize("route", ["direct", "sns", "eventbridge"])
def test_s3_events_arrive_through_sqs(moto, pipe, stack, route):
    queue, created = Sqs(moto, pipe.name), {"Events": ["s3:ObjectCreated:*"]}
    configuration = {"QueueConfigurations": [{"QueueArn": queue.arn, **created}]}
    if route == "sns":
        sns = aws("sns", moto.meta.endpoint_url)
        topic = sns.create_topic(Name=pipe.name)["TopicArn"]
        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn)
        configuration = {"TopicConfigurations": [{"TopicArn": topic, **created}]}
    if route == "eventbridge":
        bridge = aws("events", moto.meta.endpoint_url)
        bridge.put_rule(Name=pipe.name, EventPattern=json.dumps({"source": ["aws.s3"]}))
        bridge.put_targets(Rule=pipe.name, Targets=[{"Id": "queue", "Arn": queue.arn}])
        configuration = {"EventBridgeConfiguration": {}}
    configure = functools.partial(moto.put_bucket_notification_configuration, Bucket=BUCKET)
    configure(NotificationConfiguration=configuration)
    stack.callback(configure, NotificationConfiguration={})
    pipe.listen("SQS", f"url = '{queue.url}'")
    upload(moto, pipe)
    pipe.expect(0, 1, 2)
    pipe.wait(queue.is_empty)
    pipe.wait_for_files({})
    pipe.wait_for_counts(matched=3, test=int(route != "eventbridge"), unreadable=0)


def test_bad_events_are_counted_and_deleted_and_their_urls_are_not_fetched(server, moto, pipe, stack):
    queue, bystander = Sqs(moto, pipe.name), stack.enter_context(serving(lambda _: (200, {}, b"")))
    pipe.listen("SQS", f"url = '{queue.url}'")
    first, second, lost = upload(moto, pipe)
    foreign_keys = ["other/a.csv", f"{pipe.name}/../a.csv", f"{pipe.name}/{'a' * 100_000}", bystander.url]
    repeated = json.dumps({"Type": "Notification", "Message": second, "SigningCertURL": bystander.url})
    bodies = {
        "unreadable": ["not JSON", '{"order": 1}', lost[:-10]],
        "unmatched": [*(object_created(BUCKET, key) for key in foreign_keys), lost.replace(BUCKET, "foreign")],
        "ignored": [
            lost.replace("ObjectCreated:Put", "ObjectRemoved:Delete"),
            json.dumps({"Type": "SubscriptionConfirmation", "SubscribeURL": bystander.url}),
        ],
        "matched": [second, first, repeated],
    }
    for group in bodies.values():
        for body in group:
            queue.send(body)
    pipe.wait_for_counts(**{outcome: len(group) for outcome, group in bodies.items()})
    pipe.wait(queue.is_empty)
    pipe.expect(0, 1)
    assert [sample for sample in pipe.details()["eventSamples"] if sample.endswith("unreadable: not JSON")]
    assert f'stevedore_pipe_events_total{{integration="{pipe.name}",outcome="unmatched"}} 5' in server.http("/metrics")
    assert bystander.requests == []
    pipe.alter("REFRESH")
    pipe.expect(0, 1, 2)


def test_sqs_requests_are_signed_with_the_current_keys_or_role(sql, moto, pipe, stack):
    queue = Sqs(moto, pipe.name)
    gateway = stack.enter_context(serving(lambda request: forward(request, queue.url)))
    pipe.listen("SQS", f"url = '{gateway.url}{queue.path}'")
    pipe.wait(lambda: gateway.requests)
    headers, body = gateway.requests[0].headers, gateway.requests[0].body
    parts = dict(part.split("=") for part in headers["Authorization"].split(", "))
    request = AWSRequest("POST", gateway.url, {name: headers[name] for name in parts["SignedHeaders"].split(";")}, body)
    request.context["timestamp"] = headers["x-amz-date"]
    signer = SigV4Auth(Credentials("a", "b"), "sqs", REGION)
    signed = signer.string_to_sign(request, signer.canonical_request(request))
    assert parts["Signature"] == signer.signature(signed, request)

    sql(f"ALTER CONNECTION {pipe.name} SET ROLE_ARN = '{cloud_mocks.OTHER_ROLE}'")
    pipe.wait(lambda: gateway.requests[-1].headers["x-amz-security-token"])
    pipe.alter_integration(f"SQS = (url = '{queue.url}-missing', connection_name = '{pipe.name}')")
    pipe.wait_for_error("-missing' does not exist")


def test_event_grid_events_arrive_through_an_azure_queue(sql, azurite, stack, tmp_path):
    url = stack.enter_context(test_azblob.running("queue", tmp_path)) + "/landing"
    expiry = datetime.now(timezone.utc) + timedelta(hours=1)
    sas = generate_account_sas(test_azblob.ACCOUNT, test_azblob.KEY, "sco", "rwdlacup", expiry, services="q")
    requests.put(f"{url}?{sas}", timeout=60).raise_for_status()
    pipe = EventPipe(sql, f"azblob://{BUCKET}", azurite.connection_options())
    pipe.listen("AZURE_QUEUE", f"url = '{url}'")

    def announce(key, content, encode, **fields):
        azurite.put(key, content)
        event = json.dumps({"subject": f"/blobServices/default/containers/{BUCKET}/blobs/{key}", **fields})
        message = f"<QueueMessage><MessageText>{encode(event)}</MessageText></QueueMessage>"
        requests.post(f"{url}/messages?{sas}", message, timeout=60).raise_for_status()

    def is_empty():
        return requests.get(f"{url}?comp=metadata&{sas}", timeout=60).headers["x-ms-approximate-messages-count"] == "0"

    (first, second, third), created = pipe.objects(), "Microsoft.Storage.BlobCreated"
    for file in (first, second):
        announce(*file, lambda text: base64.b64encode(text.encode()).decode(), eventType=created)
    pipe.expect(0, 1)
    pipe.wait(is_empty)

    account = f"STORAGE_TYPE = 'azblob' ENDPOINT_URL = '{azurite.endpoint}' ACCOUNT_NAME = '{test_azblob.ACCOUNT}'"
    sql(f"CREATE CONNECTION queue_only {account} ACCOUNT_KEY = 'd3Jvbmc='")
    pipe.alter_integration(f"AZURE_QUEUE = (url = '{url}', connection_name = 'queue_only')")
    pipe.wait_for_error("Storage Queue Data Message Processor")
    announce(*third, escape, type=created, specversion="1.0")
    sql(f"CREATE OR REPLACE CONNECTION queue_only {account} SAS_TOKEN = '{sas}'")
    pipe.expect(0, 1, 2)
    pipe.wait(is_empty)


def test_azure_files_wait_until_they_are_complete(server, sql, azurite):
    pipe = EventPipe(sql, f"azblob://{BUCKET}", azurite.connection_options())
    pipe.listen()

    def write(name, content, api=None):
        azurite.put(f"{pipe.name}/{name}", content)
        subject = f"/blobServices/default/containers/{BUCKET}/blobs/{pipe.name}/{name}"
        event = {"eventType": "Microsoft.Storage.BlobCreated", "subject": subject, "data": {"api": api}}
        if api:
            post(server, f"events/{pipe.name}", json.dumps(event), headers=BEARER).raise_for_status()

    write("upload.csv", b"100\n20", "SftpWrite")
    write("copy.csv", b"", "CopyBlob")
    pipe.wait_for_files({"upload.csv": "waiting", "copy.csv": "waiting"})
    write("copy.csv", b"1\n")
    write("listed.csv", b"2\n3")
    pipe.alter("REFRESH")
    pipe.wait(lambda: pipe.files()["listed.csv"]["state"] == "settling")
    write("listed.csv", b"2\n30\n", "FlushWithClose")
    pipe.expect(1, 2, 30)
    write("upload.csv", b"100\n200\n", "SftpCommit")
    pipe.expect(1, 2, 30, 100, 200)
    pipe.wait_for_files({})


def test_abfss_names_the_same_files_as_azblob(sql, connection, azurite):
    pipe = EventPipe(sql, f"azblob://{BUCKET}", azurite.connection_options())
    url = f"abfss://{BUCKET}@{test_azblob.ACCOUNT}.dfs.core.windows.net/{pipe.name}/"
    inline = f"CONNECTION = (ENDPOINT_URL = '{azurite.endpoint}' ACCOUNT_KEY = '{test_azblob.KEY}')"
    sql(f"CREATE STAGE hadoop URL = '{url}' {inline} FILE_FORMAT = (TYPE = CSV)")
    azurite.put(f"{pipe.name}/a.csv", b"1\n")
    assert len(sql(f"COPY INTO {pipe.table} FROM @hadoop")) == 1
    sql(pipe.copy_statement())

    azurite.put(f"{pipe.name}/b.csv", b"2\n")
    source = f"'{url}' CONNECTION = (CONNECTION_NAME = '{pipe.name}')"
    copy = f"COPY INTO {pipe.table} FROM {source} FILE_FORMAT = (TYPE = CSV)"
    sql(f"CREATE PIPE {pipe.name} AUTO_INGEST = TRUE MAX_DELAY = 0 AS {copy} SETTLE_TIME = 0")
    pipe.expect(1, 2)
    assert url in pipe.status()["definition"]
    assert "names the account 'other'" in error_of(connection, copy.replace(test_azblob.ACCOUNT, "other"))


def test_pubsub_events_survive_failures_of_the_subscription(server, sql, stack):
    store = stack.enter_context(FakeGcs(BUCKET))
    subscription = PubSub(store.trusts)
    service = stack.enter_context(serving(subscription))
    subscription.faults = {"pull": (503, {}, b""), "acknowledge": (403, {}, b"")}
    pipe = EventPipe(sql, f"gcs://{BUCKET}", f"ENDPOINT_URL = '{store.endpoint}' CREDENTIAL = '{store.credential()}'")
    pipe.listen("PUBSUB", f"subscription = '{PubSub.SUBSCRIPTION}', endpoint_url = '{service.url}'")
    for key, content in pipe.objects()[1:]:
        store.put(key, content)
        subscription.publish("OBJECT_FINALIZE", BUCKET, key)
    pipe.wait_for_error("status 503")
    gauge = f'stevedore_event_source_up{{integration="{pipe.name}"}}'
    pipe.wait(lambda: f"{gauge} 0" in server.http("/metrics"))
    del subscription.faults["pull"]
    pipe.wait_for_error("roles/pubsub.subscriber")
    subscription.faults.clear()
    pipe.wait_for_status(state="RUNNING", pending_files=0)
    pipe.wait(lambda: not subscription.messages and f"{gauge} 1" in server.http("/metrics"))
    pipe.expect(1, 2)


def test_a_queue_is_polled_only_while_it_is_enabled_and_used(sql, pipe, stack):
    service = stack.enter_context(serving(lambda _: (200, {}, b"{}")))
    for name, enabled in [("unused", True), ("disabled", False)]:
        source = f"SQS = (url = '{service.url}/1/{name}', connection_name = '{pipe.name}')"
        sql(f"{CREATE} {name} TYPE = SQS ENABLED = {enabled} {source}")
    sql(f"CREATE PIPE waiting AUTO_INGEST = TRUE INTEGRATION = 'disabled' AS {pipe.copy_statement()}")
    pipe.listen("SQS", f"url = '{service.url}/1/used'")

    def polls():
        bodies = [json.loads(request.body) for request in service.requests]
        return [(body["QueueUrl"].rpartition("/")[2], body["WaitTimeSeconds"]) for body in bodies]

    pipe.wait(lambda: ("used", 20) in polls())
    assert set(polls()) == {("used", 1), ("used", 20)}
    sql("ALTER NOTIFICATION INTEGRATION disabled SET ENABLED = TRUE")
    pipe.wait(lambda: ("disabled", 1) in polls())


@pytest.fixture(scope="module", autouse=True)
def weed(server, tmp_path_factory):
    """Starts before the other tests, because it accepts no files in its first 15 seconds."""
    with server.connect() as connection:
        run(connection, f"{CREATE} weed TYPE = HTTP ENABLED = TRUE HTTP = (token = '{TOKEN}')")
    folder = tmp_path_factory.mktemp("weed")
    settings = f'endpoint = "http://127.0.0.1:{server.http_port}/v1/events/weed"\nbearer_token = "{TOKEN}"'
    (folder / "notification.toml").write_text(f"[notification.webhook]\nenabled = true\n{settings}\n")
    with seaweedfs.running(folder) as weed:
        yield weed


def test_seaweedfs_posts_its_events(sql, weed):
    access = weed.endpoint, seaweedfs.ACCESS_KEY, seaweedfs.SECRET_KEY, seaweedfs.REGION
    client = aws("s3", *access)
    client.create_bucket(Bucket=BUCKET)
    pipe = EventPipe(sql, f"s3://{BUCKET}", s3_options(*access))
    pipe.create("AUTO_INGEST = TRUE INTEGRATION = 'weed' MAX_DELAY = 0")
    pipe.wait_for_listing()
    upload(client, pipe)
    target = {"Bucket": BUCKET, "Key": f"{pipe.name}/multipart.csv"}
    target["UploadId"] = client.create_multipart_upload(**target)["UploadId"]
    etag = client.upload_part(**target, PartNumber=1, Body=csv([3]))["ETag"]
    client.complete_multipart_upload(**target, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    pipe.expect(0, 1, 2, 3)
    client.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    client.put_object(Bucket=BUCKET, Key=f"{pipe.name}/versioned.csv", Body=csv([4]))
    pipe.expect(0, 1, 2, 3, 4)
    pipe.wait_for_files({})
    pipe.wait_for_counts(unreadable=0, unauthorized=0)


def test_a_webhook_needs_its_token(server, moto, pipe):
    pipe.listen()
    events, send = upload(moto, pipe), functools.partial(post, server, f"events/{pipe.name}")
    assert requests.head(f"http://127.0.0.1:{server.http_port}/v1/events/{pipe.name}", timeout=60).status_code == 200
    unknown = post(server, "events/unknown", events[0], headers=BEARER)
    for wrong in [{}, {"headers": {"Authorization": f"Bearer {TOKEN[:-1]}"}}, {"auth": (TOKEN, "")}]:
        response = send(events[0], **wrong)
        assert (response.status_code, response.text) == (401, unknown.text)
    assert send(" " * 2**20 + events[0], headers=BEARER).status_code == 413
    assert send(b"\xff", headers=BEARER).json() == {"outcome": "unreadable"}
    pipe.alter_integration("ENABLED = FALSE")
    assert send(events[0], headers=BEARER).status_code == 503
    pipe.wait_for_counts(unauthorized=3, unreadable=1, matched=0)
    assert (pipe.files(), pipe.ids()) == ({}, [])

    pipe.alter_integration("ENABLED = TRUE")
    pipe.alter("SET PIPE_EXECUTION_PAUSED = TRUE")
    proxied = BEARER | {"X-Forwarded-For": "proxy"}
    credentials = [{"headers": proxied}, {"auth": ("ceph", TOKEN)}, {"params": {"token": TOKEN}}]
    for name, event, options in zip(NAMES, events, credentials, strict=True):
        assert send(event, **options).json() == {"outcome": "matched"}
        assert name in pipe.files()
    pipe.alter("SET PIPE_EXECUTION_PAUSED = FALSE")
    pipe.expect(0, 1, 2)
    pipe.alter_integration(f"HTTP = (token = '{TOKEN}-2')")
    assert [send(events[0], auth=("", token)).status_code for token in (TOKEN, f"{TOKEN}-2")] == [401, 200]


def test_insert_files_takes_json_or_lines(server, sql, folder):
    pipe = LocalPipe(sql, folder)
    pipe.create("MAX_DELAY = 0")
    for id, name in enumerate([*NAMES, "unnamed.csv"]):
        pipe.write(name, id)
    send = functools.partial(post, server, f"data/pipes/{pipe.name}/insertFiles")
    for body in ["", '{"files": 1}', '["unnamed.csv"]', b"\xff", "a\n" * 5001, "a" * 1025, "unnamed.csv\n../a.csv"]:
        assert send(body).status_code == 400, body
    assert send("unnamed.csv", headers={"Origin": "null"}).status_code == 403
    assert post(server, "data/pipes/unknown/insertFiles", "a.csv").status_code == 404
    response = send(json={"files": [{"path": NAMES[0], "size": 2}]}, params={"requestId": "r1"})
    assert response.json() == {"requestId": "r1", "responseCode": "SUCCESS", "filesQueued": 1}
    assert send("\r\n".join(NAMES).encode()).json()["filesQueued"] == 3
    pipe.expect(0, 1, 2)


def test_privileges_secrets_and_the_egress_policy(tmp_path, folder, stack):
    server = stack.enter_context(Server(tmp_path / "data", allow_fs=[folder]))
    with server.connect() as first:
        run(first, "CREATE USER ada IDENTIFIED BY 'a long password' WITH DEFAULT_ROLE = 'account_admin'")
    ada = stack.enter_context(server.connect({"username": "ada", "password": "a long password"}))
    sql = functools.partial(run, ada)
    sql("CREATE USER bob IDENTIFIED BY 'another password'")
    bob = stack.enter_context(server.connect({"username": "bob", "password": "another password"}))
    sql(f"{CREATE} hook TYPE = HTTP ENABLED = TRUE HTTP = (token = '{TOKEN}')")
    pipe = LocalPipe(sql, folder)
    pipe.create("")
    send = functools.partial(post, server, f"data/pipes/{pipe.name}/insertFiles", "a.csv")
    assert [send().status_code, send(headers=BEARER).status_code] == [401, 401]
    for privilege, status in [("MONITOR", 403), ("OPERATE", 200)]:
        sql(f"GRANT {privilege} ON PIPE {pipe.name} TO USER bob")
        assert send(auth=("bob", "another password")).status_code == status
    assert post(server, "events/hook", "{}", params={"token": TOKEN}).status_code == 200

    queue = stack.enter_context(serving(lambda _: (200, {}, b"{}")))
    by_name = s3_options(queue.url.replace("127.0.0.1", "localhost"))
    sql(f"CREATE CONNECTION lake STORAGE_TYPE = 's3' {by_name}")
    create = f"{CREATE} q TYPE = SQS ENABLED = TRUE SQS = (url = '{queue.url}/1/q', connection_name = 'lake')"
    for missing, grant in [("SUPER", "SUPER ON *.*"), ("'lake'", "ACCESS CONNECTION ON CONNECTION lake")]:
        assert missing in error_of(bob, create)
        sql(f"GRANT {grant} TO USER bob")
    assert "egress policy" in error_of(bob, create)
    sql(create.replace("127.0.0.1", "localhost"))
    named = EventPipe(sql, f"s3://{BUCKET}", by_name)
    named.create("AUTO_INGEST = TRUE INTEGRATION = 'q'")
    named.wait(lambda: 'stevedore_event_source_up{integration="q"} 0' in server.http("/metrics"))
    assert queue.requests == []

    sql("REVOKE SUPER ON *.* FROM USER bob")
    sql(f"GRANT MONITOR ON PIPE {named.name} TO USER bob")
    seen = run(bob, f"SELECT SYSTEM$PIPE_STATUS('{named.name}') AS s")[0]["s"]
    assert "eventCounts" in seen and "eventSamples" not in seen
    stack.close()
    assert [path for path in tmp_path.rglob("*") if path.is_file() and TOKEN.encode() in path.read_bytes()] == []
