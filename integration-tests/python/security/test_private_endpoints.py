"""An operator opens single private endpoints, and all others stay closed."""

import contextlib

from stevedore_server import Server, error_of, run
from support.mocks.fake_bucket import FakeBucket
from support.mocks.slow_s3 import BUCKET


def test_only_the_listed_host_and_port_are_reached(tmp_path):
    def query(endpoint):
        keys = f"ENDPOINT_URL = '{endpoint}' ACCESS_KEY_ID = 'a' SECRET_ACCESS_KEY = 'b' REGION = 'us-east-1'"
        return f"COPY INTO t FROM 's3://{BUCKET}/' CONNECTION = ({keys}) FILE_FORMAT = (TYPE = CSV)"

    with contextlib.ExitStack() as stack:
        listed, other = stack.enter_context(FakeBucket()), stack.enter_context(FakeBucket())
        by_name, other_by_name = (bucket.endpoint.replace("127.0.0.1", "localhost") for bucket in (listed, other))
        arguments = ["--private-endpoints", by_name.removeprefix("http://")]
        server = stack.enter_context(Server(tmp_path / "data", arguments=arguments))
        connection = stack.enter_context(server.connect())
        listed.put("a.csv", b"7\n")
        run(connection, "CREATE TABLE t (id INT)")
        run(connection, query(by_name))
        assert run(connection, "SELECT id FROM t") == [{"id": 7}]
        for endpoint in (listed.endpoint, other_by_name):
            assert "--private-endpoints" in error_of(connection, query(endpoint))
        assert not other.listings
