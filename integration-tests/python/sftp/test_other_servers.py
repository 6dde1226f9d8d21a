"""Servers whose renames, replies or sign-in differ from OpenSSH's. See asyncssh_driver.py for the users."""

import contextlib
import functools
import os
import shutil

import pytest

from sftp.test_sftp import Feed
from stevedore_server import run
from support.coordinator_cluster import fails
from support.pipe_fixture import csv
from support.programs.sftp_servers import AsyncSsh

# More than the two ends that PURGE compares.
ROWS = 20_000


@pytest.fixture(scope="module")
def shared_remote():
    with contextlib.closing(AsyncSsh()) as remote:
        yield remote


@pytest.fixture
def remote(shared_remote):
    yield shared_remote
    for home in shared_remote.files.iterdir():
        shutil.rmtree(home)


@pytest.fixture
def sql(connection):
    return functools.partial(run, connection)


def put(path, ids):
    """With an old time, which a rename that copies must change."""
    path.write_bytes(csv(ids))
    os.utime(path, (1000, 1000))


def warning_codes(feed):
    return [row["code"] for row in feed.sql(f"SELECT code FROM system.load_warnings WHERE \"table\" = '{feed.table}'")]


def test_purge_deletes_files_where_a_rename_changes_their_time(sql, remote):
    feed = Feed(sql, remote, user="copying")
    put(remote.files / "copying/small.csv", [0])
    put(remote.files / "copying/large.csv", range(1, ROWS))
    feed.copy("PURGE = TRUE")
    assert feed.has_range(ROWS)
    assert os.listdir(remote.files / "copying") == []
    assert warning_codes(feed) == []


@pytest.mark.parametrize(
    ("loaded", "delivered"),
    [([0], [7]), (range(ROWS), [*range(ROWS - 1), ROWS])],
    ids=["small", "other last row"],
)
def test_purge_keeps_a_delivery_of_the_same_size_where_a_rename_changes_its_time(sql, remote, loaded, delivered):
    assert len(csv(loaded)) == len(csv(delivered))
    feed = Feed(sql, remote, user="copying")
    put(remote.files / "copying/a.csv", loaded)
    put(remote.directory / "late-delivery", delivered)
    feed.copy("PURGE = TRUE")
    assert feed.has_range(len(loaded))
    assert {path.name: path.read_bytes() for path in (remote.files / "copying").iterdir()} == {"a.csv": csv(delivered)}


@pytest.mark.parametrize("user", ["extended", "terse", "later_codes"])
def test_unusual_replies(sql, remote, user):
    feed = Feed(sql, remote, user=user)
    put(remote.files / user / "a.csv", [1])
    put(remote.files / user / "b.csv", [2])
    assert feed.names() == ["a.csv", "b.csv"]
    feed.copy("PURGE = TRUE")
    assert feed.ids() == [1, 2]
    assert os.listdir(remote.files / user) == []
    assert warning_codes(feed) == []


@pytest.mark.parametrize("user", ["acme", "later_codes"])
def test_a_missing_directory_is_empty(sql, remote, user):
    """AsyncSSH reports it only when the directory is read."""
    assert Feed(sql, remote, user=user).names("missing/") == []


def test_an_unknown_status_code_fails_only_its_file(sql, remote):
    feed = Feed(sql, remote, user="later_codes")
    put(remote.files / "later_codes/a.csv", [1])
    put(remote.files / "later_codes/locked.csv", [2])
    with fails(r"locked\.csv.*status 17 in use"):
        feed.copy()
    feed.copy("FILES = ('a.csv')")
    assert feed.ids() == [1]


def test_a_server_that_requires_the_password_before_the_key(sql, remote):
    feed = Feed(sql, remote, user="password_then_key")
    put(remote.files / "password_then_key/a.csv", [1])
    with fails("requires more than the password.*PRIVATE_KEY"):
        feed.names()
    feed.set(f"PRIVATE_KEY = '{remote.generate_key('unknown').read_text()}'")
    with fails("accepted the password, but rejected the key"):
        feed.names()
    # The password is not set again, so neither failure has counted as its rejection.
    feed.set(f"PRIVATE_KEY = '{remote.key.read_text()}'")
    feed.copy()
    assert feed.ids() == [1]


def test_a_server_with_only_the_key_exchange_group_16(sql):
    with contextlib.closing(AsyncSsh("diffie-hellman-group16-sha512")) as remote:
        feed = Feed(sql, remote)
        put(remote.files / "acme/a.csv", [1])
        feed.copy()
        assert feed.ids() == [1]
