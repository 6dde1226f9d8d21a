"""Commands use the profile of the AWS CLI where they need it. A script, alone on the PATH, stands in for `aws`."""

import json
import subprocess

import pytest

from stevedore_server import Server, run
from support.mocks.cloud_mocks import error, serving

CONTENT = b"id,name\n1,a\n2,b\n"
LASTING = {"Version": 1, "AccessKeyId": "id-of-profile", "SecretAccessKey": "hush"}
EXPIRING = LASTING | {"SessionToken": "hush-token", "Expiration": "2999-01-01T00:00:00+00:00"}
LISTING = f"""<ListBucketResult><Contents><Key>in/a.csv</Key><Size>{len(CONTENT)}</Size><ETag>"1"</ETag>
    <LastModified>2024-05-01T10:00:00.000Z</LastModified></Contents></ListBucketResult>""".encode()


class User:
    """Has the profile `work`, and a bucket with one file. Anyone may do what is in `public`."""

    def __init__(self, server, home, table):
        self.server, self.home, self.table = server, home, table
        self.public, self.endpoint = set(), ""

    def respond(self, request):
        action = "list" if "list-type" in request.query else "read"
        if action not in self.public and LASTING["AccessKeyId"] not in request.headers.get("Authorization", ""):
            return error(403, "AccessDenied")
        if action == "list":
            return 200, {}, LISTING
        if request.path != "/b/in/a.csv":
            return error(404, "NoSuchKey")
        headers = {"ETag": '"1"', "Last-Modified": "Wed, 01 May 2024 10:00:00 GMT"}
        if not (asked := request.headers["Range"]):
            return 200, headers | {"content-length": str(len(CONTENT))}, CONTENT
        first, last = map(int, asked.removeprefix("bytes=").split("-"))
        return 206, headers | {"Content-Range": f"bytes {first}-{last}/{len(CONTENT)}"}, CONTENT[first : last + 1]

    def install_aws(self, answer):
        script = f'#!/bin/sh\n: > "{self.home}/asked"\n[ "$2" = export-credentials ] || exit 1\n{answer}\n'
        (self.home / "aws").write_text(script)
        (self.home / "aws").chmod(0o755)

    def sign_in(self, keys):
        self.install_aws(f"echo '{json.dumps(keys)}'")

    def command(self, *arguments, status=0):
        """Returns the messages."""
        environment = {"HOME": self.home, "PATH": self.home, "AWS_PROFILE": "work", "AWS_ENDPOINT_URL": self.endpoint}
        command = [self.server.program, *arguments, "--addr", self.server.address]
        done = subprocess.run(
            command, cwd=self.home, env=environment, capture_output=True, text=True, timeout=120, check=False
        )
        assert done.returncode == status and "hush" not in done.stdout + done.stderr, done.stderr
        return done.stderr

    def load(self, source="s3://b/in/", status=0):
        return self.command("load", source, "--into", self.table, status=status)

    def init(self):
        return self.command("init", "s3://b/in/", "--into", self.table, "--kind", "append", "--output", "scripts")


@pytest.fixture
def user(server, database, tmp_path):
    user = User(server, tmp_path, f"{database}.t")
    with serving(user.respond) as bucket:
        user.endpoint = bucket.url
        yield user


@pytest.mark.parametrize("public", [set(), {"list"}], ids=["private", "listable"])
def test_a_load_uses_the_profile_and_leaves_no_stage(user, connection, public):
    user.public = public
    user.sign_in(EXPIRING)
    stages = run(connection, "SHOW STAGES")
    user.load()
    user.command("verify", user.table, "s3://b/in/")
    assert run(connection, "SELECT count(*) AS n FROM t") == [{"n": 2}]
    assert run(connection, "SHOW STAGES") == stages
    assert "denied" not in user.load("s3://b/in/typo.csv", status=1)


def test_a_public_bucket_needs_no_profile(user):
    user.public = {"list", "read"}
    user.sign_in(LASTING)
    user.load()
    assert not (user.home / "asked").exists()


def test_the_endpoint_of_a_profile_comes_before_a_public_bucket_of_that_name(user, tmp_path):
    get_endpoint = f'[ "$3" = endpoint_url ] && echo {user.endpoint} && exit'
    export = f"""[ "$2" = export-credentials ] && echo '{json.dumps(LASTING)}'"""
    user.install_aws("")
    (user.home / "aws").write_text(f"#!/bin/sh\n{get_endpoint}\n{export}\n")
    with serving(lambda _: error(403, "AccessDenied")) as aws:
        proxy = [f"--proxy={aws.url}", "--no-proxy=127.0.0.1"]
        with Server(tmp_path / "data", allow_private_network=True, arguments=proxy) as server:
            user.server, user.endpoint, user.table = server, "", "t"
            user.load()
    assert not aws.requests


def test_the_reason_why_a_profile_is_not_used_is_shown(user):
    messages = user.load(status=1)
    assert "the AWS profile 'work' is not used: cannot run `aws`" in messages, messages
    assert "the request was anonymous" in messages, messages
    user.install_aws("echo 'Token has expired and refresh failed' >&2; exit 255")
    assert "Token has expired and refresh failed; for SSO, run `aws sso login`" in user.load(status=1)
    user.sign_in(LASTING | {"AccessKeyId": "other"})
    assert "is not used: access was denied" in user.load(status=1)


def test_a_stage_gets_only_the_lasting_keys_of_a_profile(user, connection):
    user.sign_in(EXPIRING)
    stages = run(connection, "SHOW STAGES")
    assert "the keys of the AWS profile expire" in user.init()
    scripts = "".join(script.read_text() for script in user.home.glob("scripts/**/*.sql"))
    assert "${AWS_SECRET_ACCESS_KEY}" in scripts and "hush" not in scripts and "SESSION_TOKEN" not in scripts
    assert "expire, so a script cannot store them" in user.command("apply", "scripts", status=1)
    assert run(connection, "SHOW STAGES") == stages

    user.sign_in(LASTING)
    user.command("apply", "scripts")
    (stage,) = {row["name"] for row in run(connection, "SHOW STAGES")} - {row["name"] for row in stages}
    assert [row["name"] for row in run(connection, f"LIST @{stage}")] == ["a.csv"]
