"""Finding files by name through the console's API."""

from collections.abc import Iterator

import pytest

from support.console_fixture import ADMIN, PASSWORD, Api, Console, Row
from support.coordinator_cluster import wait_for
from support.mocks.fake_bucket import FakeBucket
from support.mocks.slow_s3 import BUCKET
from support.pipe_fixture import LocalPipe

CSV = "FILE_FORMAT = (TYPE = CSV)"


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    with Console(tmp_path_factory.mktemp("console"), accounts=True) as console:
        yield console


@pytest.fixture
def feed(console: Console) -> LocalPipe:
    return LocalPipe(console.sql, console.files)


def find(api: Api, **query: object) -> list[Row]:
    return [file for page in api.pages("files", **query) for file in page["files"]]


def statuses(api: Api, **query: object) -> list[tuple[str, str]]:
    return [(file["name"], file["status"]) for file in find(api, **query)]


def test_each_outcome_is_listed_once_on_pages_of_any_size(console: Console, feed: LocalPipe) -> None:
    for id, name in enumerate(["changed", "forgotten", "replaced", "reverted", "twice"]):
        feed.write(name, id)
    feed.write("bad", "x")
    feed.write("empty")
    feed.write("Über/Part (1)", 1, "oops", 3)
    feed.sql(feed.copy_statement("ON_ERROR = CONTINUE"))
    feed.write("changed", 0, 5)
    feed.write("replaced", 2, 6)
    feed.sql(feed.copy_statement("ON_ERROR = CONTINUE ON_CHANGE = SKIP"))
    feed.sql(feed.copy_statement("FILES = ('replaced') ON_CHANGE = REPLACE"))
    feed.sql(feed.copy_statement("FILES = ('twice') FORCE = TRUE"))
    feed.sql(f"REVERT FILE 'reverted' IN {feed.table}")
    feed.sql(f"REVERT FILE 'forgotten' IN {feed.table} FORGET")
    expected = [
        ("bad", "rejected"),
        ("changed", "skipped"),
        ("changed", "loaded"),
        ("empty", "empty"),
        ("forgotten", "removed"),
        ("replaced", "loaded"),
        ("reverted", "reverted"),
        ("twice", "loaded"),
        ("twice", "loaded"),
        ("Über/Part (1)", "partially_loaded"),
    ]
    api = console.api
    assert statuses(api, table=feed.table) == statuses(api, table=feed.table, limit=1) == expected
    for status in {status for _, status in expected}:
        assert statuses(api, table=feed.table, status=status) == [file for file in expected if file[1] == status]
    assert [file["is_latest"] for file in find(api, name="twice")] == [True, False]

    [file] = find(api, name="üBER/part (")
    assert (file["rows"], file["rejected_rows"], file["bytes"], file["line"]) == (2, 1, 9, 2)
    assert "oops" in file["reason"] and file["can_open_load"]
    assert file["location"] == f"fs://{feed.folder}/Über/Part (1)"
    assert find(api, name=file["location"]) == find(api, name=file["revert_name"]) == [file]
    assert find(api, name=f"@{feed.name}/Über/") == [file]
    reader = console.user(f"SELECT ON default.{feed.table}")
    assert {file["revert_name"] for file in find(reader)} == {None} and not find(reader, name=f"@{feed.name}/")
    assert find(api, table=feed.table, status="reverted")[0]["revert_name"] == f"{feed.folder}/reverted"
    feed.sql(f"TRUNCATE TABLE {feed.table}")
    assert not find(api, table=feed.table)


@pytest.mark.parametrize("options", ["ON_CHANGE = APPEND", "ON_CHANGE = ERROR"])
def test_the_file_that_aborted_a_copy_is_found(console: Console, feed: LocalPipe, options: str) -> None:
    feed.write("a.csv", 1)
    feed.sql(feed.copy_statement())
    feed.write("a.csv", "oops")
    feed.write("b.csv", 2)
    console.api.error("POST", "statements", sql=feed.copy_statement(options))
    failed, loaded = find(console.api, table=feed.table)
    assert (failed["name"], failed["status"], loaded["status"]) == ("a.csv", "rejected", "loaded")
    assert failed["reason"] and failed["occurred_on"] and failed["revert_name"] is None
    assert (failed["file_state"], loaded["file_state"]) == ("held", "loaded")

    held = f"SELECT file_name FROM copy_history('{feed.table}') WHERE file_state = 'held'"
    feed.write("a.csv", 3, 4)
    feed.sql(feed.copy_statement("ON_CHANGE = REPLACE"))
    assert "held" not in {file["file_state"] for file in find(console.api, table=feed.table)}
    assert feed.sql(held) == []


def test_a_forced_load_that_fails_does_not_hold_a_loaded_version(console: Console, feed: LocalPipe) -> None:
    feed.write("a.csv", 1, "oops")
    feed.sql(feed.copy_statement("ON_ERROR = CONTINUE"))
    console.api.error("POST", "statements", sql=feed.copy_statement("FORCE = TRUE"))
    files = find(console.api, table=feed.table)
    assert [file["status"] for file in files] == ["rejected", "partially_loaded"]
    assert {file["file_state"] for file in files} == {"partially_loaded"}


def test_a_file_of_a_pipe_is_listed_once_in_each_state(console: Console, feed: LocalPipe) -> None:
    api = console.api
    feed.write("bad.csv", "oops")
    feed.write("good.csv", 1)
    with console.pause("lease"):
        feed.create("AUTO_INGEST = TRUE MAX_DELAY = 0", "ON_ERROR = SKIP_FILE")
        wait_for(lambda: [load for load in api.get("loads", pipe=feed.name)["loads"] if load["files_total"] == 2])
        assert statuses(api, table=feed.table, limit=1) == [("bad.csv", "loading"), ("good.csv", "loading")]
        feed.alter("SET PIPE_EXECUTION_PAUSED = TRUE")
    # The pipe has changed since the batch began, so it queues the file for another load.
    feed.wait_for_files({"bad.csv": "pending"})
    bad, good = find(api, table=feed.table)
    assert (bad["status"], good["status"], good["pipe"]) == ("pending", "loaded", feed.name)
    assert (bad["file_state"], good["file_state"]) == ("pending", "loaded")
    assert "oops" in bad["reason"] and bad["load"] is None and good["load"]
    assert find(api, pipe=feed.name) == [bad]

    [monitored] = find(console.user(f"MONITOR ON PIPE {feed.name}"))
    assert (monitored["name"], monitored["table"]) == ("bad.csv", None)
    writer = console.user(f"INSERT ON default.{feed.table}")
    bad, good = find(writer)
    assert bad["reason"].startswith("withheld") and good["pipe"] is None and not good["can_open_load"]
    assert writer.error("GET", "files", pipe=feed.name)["kind"] == "not_found"


def test_the_revert_name_selects_one_of_many_files_of_the_same_name(
    console: Console, feed: LocalPipe, monkeypatch: pytest.MonkeyPatch
) -> None:
    def copy(source: str) -> None:
        console.sql(f"COPY INTO {feed.table} FROM {source} {CSV}")

    feed.write("a.csv", 1, 1, 1, 1, 1, 1, 1, 1, 1)
    monkeypatch.setenv("STEVEDORE_PASSWORD", PASSWORD)
    upload = console.server.load("--user", ADMIN, "--into", feed.table, "--header=no", feed.folder / "a.csv")
    assert upload.returncode == 0, upload.stderr
    # This finds that the file was uploaded, and records the same load under another path.
    copy(f"@{feed.name}")
    copy("@" + console.stage({"a.csv": "1\n"}))
    for rows, stage in [(2, "kept"), (3, "dropped")]:
        console.sql(f"CREATE STAGE {stage}")
        console.api.put(f"stages/{stage}/files", b"1\n" * rows, path="a.csv")
        copy(f"@{stage}")
    console.sql("DROP STAGE dropped")
    with FakeBucket() as first, FakeBucket() as second:
        for rows, bucket in [(4, first), (5, second)]:
            bucket.put("a.csv", b"1\n" * rows)
            keys = "ACCESS_KEY_ID = 'key' SECRET_ACCESS_KEY = 'secret' REGION = 'us-east-1'"
            copy(f"'s3://{BUCKET}/' CONNECTION = (ENDPOINT_URL = '{bucket.endpoint}' {keys})")
        for rows in [6, 7]:
            first.put("a.csv", b"1\n" * rows)
            copy(f"'{first.endpoint}/{BUCKET}/a.csv?hush={rows}'")

    files = {file["rows"]: file for file in find(console.api, table=feed.table)}
    assert statuses(console.api, table=feed.table) == [("a.csv", "loaded")] * 8
    assert [files[rows]["location"] for rows in [2, 3, 4]] == ["@kept/a.csv", None, f"s3://{BUCKET}/a.csv"]
    assert "hush" not in str(files) and not find(console.api, name="hush")
    for rows, file in files.items():
        [reverted] = console.sql(f"REVERT FILE '{file['revert_name']}' IN {feed.table} DRY RUN")
        assert reverted["rows_deleted"] == rows
    error = console.api.error("POST", "statements", sql=f"REVERT FILE '{files[4]['location']}' IN {feed.table}")
    assert files[5]["revert_name"] in error["hint"]
    console.sql(f"REVERT FILE '{files[5]['revert_name']}' IN {feed.table}")
    assert [file["rows"] for file in find(console.api, table=feed.table, status="reverted")] == [5]
    assert "@kept" not in str(find(console.user(f"DELETE ON default.{feed.table}")))


def test_a_url_is_hidden_like_its_stage(console: Console, feed: LocalPipe) -> None:
    feed.write("a.csv", 1)
    feed.sql(feed.copy_statement())
    on_table = f"ALL ON default.{feed.table}"
    outsider = console.user(on_table, f"READ ON STAGE {console.stage({})}")
    [file] = find(outsider, name="a.csv")
    assert (file["status"], file["location"], file["revert_name"]) == ("loaded", None, None)
    assert not find(outsider, name=feed.folder.name) and not find(outsider, name="fs:///")
    [file] = find(console.user(on_table, f"READ ON STAGE {feed.name}"), name=feed.folder.name)
    assert file["location"] == f"fs://{file['revert_name']}" == f"fs://{feed.folder}/a.csv"


def test_bad_filters_are_refused(console: Console) -> None:
    for query in [{"page_token": "e30"}, {"name": "a" * 3_000}, {"status": "lost"}]:
        assert console.api.error("GET", "files", **query)["status"] == 400
