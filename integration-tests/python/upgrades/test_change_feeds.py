"""Feeds that the latest release set up and filled continue on its data directory, with their scripts unchanged."""

import os

import pytest

from stevedore_server import Server
from support.change_feed import ChangeFeed
from support.change_files import dms_change, dms_full_load
from support.debezium_files import INT32, STRING, event, json_with_schemas, postgres_source, snapshot
from support.releases.binaries import LATEST
from support.releases.servers import local_server

pytestmark = pytest.mark.skipif("STEVEDORE_RELEASES" not in os.environ, reason="NOT RUN without STEVEDORE_RELEASES")

CITIES = {"id": INT32, "city": STRING}

FIRST_FILES = {
    "dms": {
        "LOAD00000001.csv": dms_full_load(*(("08:00:00", key, "Oslo") for key in (1, 2, 3, 4))),
        "1.csv": dms_change("U", 1, "Lima", committed="09:00:30", counted="09:00:30"),
        "2.csv": dms_change("U", 2, "Lima", committed="09:00:40", counted="09:00:40"),
    },
    "cities": {
        "1.json": json_with_schemas(
            CITIES,
            *snapshot(postgres_source(100), *({"id": key, "city": "Oslo"} for key in (1, 2, 3))),
            event("u", postgres_source(200), {"id": 1, "city": "Lima"}),
        )
    },
}


@pytest.fixture(scope="module")
def feeds(tmp_path_factory):
    directory = tmp_path_factory.mktemp("upgrade").resolve()
    inbox = directory / "in"
    with local_server(directory, LATEST) as released, released.connect() as connection:
        for name, files in FIRST_FILES.items():
            ChangeFeed(released, connection, inbox / name).start(files)
    with Server(released.data_dir, allow_fs=[inbox]) as server, server.connect() as connection:
        yield {name: ChangeFeed(server, connection, inbox / name) for name in FIRST_FILES}


def test_new_changes_of_dms_are_ordered_among_the_stored_ones(feeds):
    feed = feeds["dms"]
    assert feed.rows("id, value") == [(1, "Lima"), (2, "Lima"), (3, "Oslo"), (4, "Oslo")]
    decreased_time = dms_change("U", 1, "Rome", committed="09:00:27", counted="09:00:41")
    delete = dms_change("D", 3, "", committed="09:00:50", counted="09:00:50")
    feed.deliver({"3.csv": decreased_time, "4.csv": delete})
    assert feed.rows("id, value") == [(1, "Rome"), (2, "Lima"), (4, "Oslo")]
    assert feed.warnings() == {}

    feed.deliver({"late.csv": dms_change("U", 2, "Bern", committed="09:00:35", counted="09:00:35")})
    assert feed.rows("id, value") == [(1, "Rome"), (2, "Lima"), (4, "Oslo")]
    feed.deliver({"LOAD00000001.csv": dms_full_load(("10:00:00", 1, "Riga"))})
    assert feed.rows("id, value") == [(1, "Riga")]


def test_new_events_of_debezium_are_ordered_among_the_stored_ones(feeds):
    feed = feeds["cities"]
    events = [
        event("u", postgres_source(150), {"id": 1, "city": "Bern"}),
        event("u", postgres_source(210), {"id": 2, "city": "Rome"}),
        event("d", postgres_source(220), {"id": 3, "city": None}),
    ]
    feed.deliver({"2.json": json_with_schemas(CITIES, *events)})
    assert feed.rows("id, city") == [(1, "Lima"), (2, "Rome")]

    events = [event("t", postgres_source(300)), event("c", postgres_source(310), {"id": 4, "city": "Riga"})]
    feed.deliver({"3.json": json_with_schemas(CITIES, *events)})
    assert feed.rows("id, city") == [(4, "Riga")]
    assert feed.warnings().keys() == {"removed_keys"}
    assert "has removed 2 keys" in feed.warnings()["removed_keys"]
