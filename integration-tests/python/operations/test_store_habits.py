"""Loads and moves on stores that behave as the real ones do, and their emulators do not."""

import time

import pytest

from support.mocks.cloud_mocks import error, serving
from support.mocks.copying_store import Blob, CopyingStore

CONNECTIONS = {
    "s3": "ENDPOINT_URL = '{}' ACCESS_KEY_ID = 'id' SECRET_ACCESS_KEY = 'key' REGION = 'eu-central-1'",
    "azblob": "ENDPOINT_URL = '{}/account' ACCOUNT_NAME = 'account' ACCOUNT_KEY = 'a2V5'",
}
COPY = "COPY INTO t FROM @store/in/"
MOVE = f"{COPY} PURGE_TO = '@store/done/'"
PLACEHOLDER = "0" * 32 + "-1"


@pytest.fixture
def store(request, loads):
    scheme = getattr(request, "param", "s3")
    with serving(store := CopyingStore()) as mock:
        loads.create("id INT")
        connection = CONNECTIONS[scheme].format(mock.url)
        location = f"URL = '{scheme}://b/' CONNECTION = ({connection})"
        loads.sql(f"CREATE OR REPLACE STAGE store {location} FILE_FORMAT = (TYPE = CSV)")
        yield store


def test_a_moved_file_keeps_its_key_and_class(loads, store):
    headers = {
        "x-amz-server-side-encryption": "aws:kms",
        "x-amz-server-side-encryption-aws-kms-key-id": "payroll",
        "x-amz-storage-class": "STANDARD_IA",
    }
    store.blobs = {"in/a.csv": Blob(b"1\n", headers), "in/b.csv": Blob(b"2\n")}
    loads.sql(MOVE)
    assert {name: blob.headers for name, blob in store.blobs.items()} == {"done/a.csv": headers, "done/b.csv": {}}


@pytest.mark.parametrize("store", ["azblob"], indirect=True)
@pytest.mark.parametrize("failures", [0, 1, 100])
def test_a_file_stays_until_its_copy_has_succeeded(loads, store, failures):
    store.blobs, store.failing_copies = {"in/a.csv": Blob(b"1\n")}, failures
    loads.sql(MOVE)
    allowed = [{"done/a.csv": b"1\n"}] * (failures < 100) + [{"in/a.csv": b"1\n"}] * (failures > 0)
    assert store.contents() in allowed and loads.rows() == [(1,)]


def test_a_placeholder_etag_proves_nothing(loads, store):
    store.blobs = {name: Blob(b"%d\n" % id, etag=PLACEHOLDER) for id, name in enumerate(["in/a.csv", "in/b.csv"])}
    loads.sql(COPY)
    store.blobs["in/a.csv"] = Blob(b"5\n", etag=PLACEHOLDER, modified=time.time() - 60)
    store.blobs["done/a.csv"] = Blob(b"9\n", etag=PLACEHOLDER, modified=time.time())
    loads.sql(f"{MOVE} ON_CHANGE = REPLACE")
    assert loads.rows() == [(1,), (5,)]
    assert sorted(store.contents().values()) == [b"1\n", b"5\n", b"9\n"]


def test_a_bucket_in_an_opt_in_region_is_found(loads, store):
    def refuse_other_regions(request):
        if request.method == "HEAD" and request.path.rstrip("/") == "/b":
            return 400, {"x-amz-bucket-region": "eu-central-2"}, b""
        is_signed_for_it = "/eu-central-2/" in request.headers["Authorization"]
        return None if is_signed_for_it else error(400, "IllegalLocationConstraintException")

    store.blobs, store.rule = {"in/a.csv": Blob(b"1\n")}, refuse_other_regions
    loads.sql(COPY)
    assert loads.rows() == [(1,)]
