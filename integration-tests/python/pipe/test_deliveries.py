"""ON_ERROR = SKIP_DELIVERY in COPY and in pipes, and a pipe that ON_WARNING = ABORT stops."""

import json

import pytest

from support.coordinator_cluster import Cluster, fails
from support.mocks.fake_bucket import FakeBucket
from support.mocks.fake_sqs import FakeSqs
from support.pipe_fixture import BucketPipe, LocalPipe, create_integration

MARKED = "ON_ERROR = SKIP_DELIVERY MARKER_FILE = '_SUCCESS'"
LISTED = "ON_ERROR = SKIP_DELIVERY MANIFEST = TRUE"
POLLING = "MAX_DELAY = 0 BATCH_SIZE = 1 AUTO_INGEST = TRUE LIST_INTERVAL = 200 MILLISECOND"
YEAR_2001 = 1e9


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, folder):
    with Cluster(tmp_path_factory.mktemp("deliveries"), 1, allow_fs=folder) as cluster:
        yield cluster


@pytest.fixture
def feed(cluster, folder):
    feed = LocalPipe(cluster.leader().sql, folder)
    yield feed
    feed.sql(f"DROP PIPE IF EXISTS {feed.name}")


def deliver(feed, directory, **files):
    for name, content in files.items():
        feed.write(f"{directory}/{name}.csv", content)
    feed.write(f"{directory}/_SUCCESS")


def write_manifest(feed, name, *files, **fields):
    entries = [{"url": f"s3://export/{file}.csv", **fields} for file in files]
    feed.write(f"{name}.manifest", json.dumps({"entries": entries}))


def copy(feed, options):
    """Returns the errors by file."""
    return {row["File"]: row["First_error"] for row in feed.sql(feed.copy_statement(options)) if row["Errors_seen"]}


def warned_files(feed, code):
    rows = feed.sql(f"SELECT file FROM system.load_warnings WHERE \"table\" = '{feed.table}' AND code = '{code}'")
    return {row["file"] for row in rows}


def jobs(feed):
    return len(feed.sql(f"SELECT DISTINCT source$job FROM {feed.table}"))


def test_a_delivery_needs_a_marker_or_a_manifest(feed):
    for run in (lambda options: copy(feed, options), lambda options: feed.create("", options)):
        with fails("requires MARKER_FILE or MANIFEST"):
            run("ON_ERROR = SKIP_DELIVERY")


def test_a_stage_sets_the_options_and_a_statement_overrides_them(feed):
    feed.sql(f"ALTER STAGE {feed.name} SET COPY_OPTIONS = ({MARKED} ON_WARNING = ABORT (empty_file))")
    for statement in (f"DESC STAGE {feed.name}", f"EXPLAIN {feed.copy_statement()}"):
        shown = str(feed.sql(statement))
        assert "skip_delivery" in shown
        assert "ABORT (empty_file)" in shown
    deliver(feed, "mon", a=1, b="bad")
    assert copy(feed, "").keys() == {"mon/a.csv", "mon/b.csv"}
    assert copy(feed, "ON_ERROR = SKIP_FILE").keys() == {"mon/b.csv"}


@pytest.mark.parametrize("keeps_rejects", [False, True])
def test_good_files_stay_until_the_bad_one_is_corrected(feed, keeps_rejects):
    options = f"{MARKED} PURGE = TRUE" + (f" REJECTS = {feed.name}_rejects" if keeps_rejects else "")
    deliver(feed, "mon", a=1)
    deliver(feed, "tue", a=2, b=3, c=4, d=5, e=6, **{"part/f": "bad"})
    deliver(feed, "wed", a=8)
    for _ in range(2):
        errors = copy(feed, options)
        assert all("'tue/part/f.csv'" in errors[f"tue/{name}.csv"] for name in "abcde")
        assert feed.ids() == [1, 8]
    assert len(list(feed.folder.rglob("*.csv"))) == len(warned_files(feed, "skipped_file")) == 6
    feed.write("tue/part/f.csv", 7)
    assert copy(feed, options) == {}
    assert feed.ids() == list(range(1, 9))
    if keeps_rejects:
        assert feed.sql(f"SELECT raw_record FROM {feed.name}_rejects") == [{"raw_record": "bad"}]


def test_max_files_neither_splits_a_delivery_nor_stops_at_a_failed_one(feed):
    deliver(feed, "mon", a=1, b="bad")
    deliver(feed, "tue", a=2, b=3)
    deliver(feed, "wed", a=4)
    plan = feed.sql(f"EXPLAIN {feed.copy_statement(MARKED)} MAX_FILES = 1")
    assert [row["name"] for row in plan if row["status"] == "new" and row["name"]] == ["mon/a.csv", "mon/b.csv"]
    for ids in ([], [2, 3], [2, 3, 4]):
        copy(feed, f"{MARKED} MAX_FILES = 1")
        assert feed.ids() == ids


def test_a_selection_does_not_cut_a_delivery_silently(feed):
    deliver(feed, "mon", a=1, b=2)
    deliver(feed, "tue", a=3)
    with fails("FILES could load part of a delivery"):
        copy(feed, f"FILES = ('mon/a.csv') {MARKED}")
    with fails("'mon/b.csv'"):
        feed.sql(f"COPY INTO {feed.table} FROM @{feed.name}/mon/a {MARKED} ON_WARNING = ABORT (unselected_files)")
    options = f"PATTERN = '.*a[.]csv' {MARKED} ON_WARNING = SKIP_FILE"
    assert "'mon/b.csv'" in copy(feed, f"{options} (unselected_files)")["mon/a.csv"]
    assert feed.ids() == [3]
    deliver(feed, "wed", a=4, b=5)
    feed.create(POLLING, options)
    feed.expect(1, 3, 4)
    assert warned_files(feed, "unselected_files") == {"mon/b.csv", "wed/b.csv"}


def test_a_file_with_a_temporary_name_holds_its_delivery(feed):
    deliver(feed, "mon", a=1)
    feed.write("mon/b.csv.part", 2)
    assert "'mon/b.csv.part'" in copy(feed, MARKED)["mon/a.csv"]
    feed.create(POLLING, f"PATTERN = '.*[.]csv' {MARKED}")
    feed.wait_for_files({"mon/a.csv": "waiting"})
    (feed.folder / "mon/b.csv.part").rename(feed.folder / "mon/b.csv")
    feed.expect(1, 2)
    assert jobs(feed) == 1


def test_a_new_pipe_loads_all_of_the_delivery_that_is_arriving(feed):
    for name, row in {"mon/a.csv": 1, "mon/_SUCCESS": "", "tue/a.csv": 2}.items():
        feed.write(name, row, modified=YEAR_2001)
    feed.create(f"{POLLING} START_WITH = NEW", MARKED)
    feed.wait_for_listing()
    deliver(feed, "tue", b=3)
    feed.expect(2, 3)


def test_a_delivery_waits_for_its_newest_file(feed):
    deliver(feed, "mon", b=2)
    feed.write("mon/a.csv", 1, modified=YEAR_2001)
    assert feed.sql(feed.copy_statement(f"{MARKED} SETTLE_TIME = 1 HOUR")) == []


def test_corrections_and_late_files_load_together(feed):
    deliver(feed, "mon", a=1, b=2)
    copy(feed, MARKED)
    deliver(feed, "mon", a=10, late=30)
    with fails("'mon/a.csv' has changed.*ON_CHANGE = REPLACE"):
        copy(feed, MARKED)
    assert "'mon/a.csv'" in copy(feed, f"{MARKED} ON_CHANGE = SKIP")["mon/late.csv"]
    for rows, ids in ((["bad"], [1, 2]), ([], [1, 2]), ([20], [10, 20, 30])):
        feed.write("mon/b.csv", *rows)
        copy(feed, f"{MARKED} ON_CHANGE = REPLACE")
        assert feed.ids() == ids


def test_a_file_with_a_warning_fails_its_delivery(feed):
    options = f"{MARKED} ON_WARNING = SKIP_FILE (empty_file)"
    deliver(feed, "mon", a=1)
    feed.write("mon/empty.csv")
    assert "'mon/empty.csv'" in copy(feed, options)["mon/a.csv"]
    feed.create(POLLING, options)
    feed.wait_for_files({"mon/a.csv": "waiting", "mon/empty.csv": "retrying"})
    feed.sql(f"DROP PIPE {feed.name}")
    assert copy(feed, MARKED) == {}
    assert feed.ids() == [1]


@pytest.mark.parametrize("action", ["CONTINUE", "SKIP_FILE", "ABORT"])
def test_a_failed_delivery_can_be_sent_again_under_another_name(feed, action):
    options = f"{MARKED} ON_WARNING = {action}"
    deliver(feed, "mon", a=1, b="bad")
    copy(feed, options)
    deliver(feed, "mon2", a=1, b=2)
    assert copy(feed, options).keys() == {"mon/a.csv", "mon/b.csv"}
    assert feed.ids() == [1, 2]
    assert warned_files(feed, "duplicate_content") == set()


@pytest.mark.parametrize("is_pipe", [False, True])
def test_only_a_delivery_that_loads_makes_another_a_duplicate(feed, is_pipe):
    for day, (a, b) in enumerate([(1, "bad"), (1, 2), (1, 3), (3, 4)]):
        deliver(feed, f"day{day}", a=a, b=b)
    with fails("the same content as 'day1/a.csv'"):
        copy(feed, f"{MARKED} ON_WARNING = ABORT")
    if is_pipe:
        feed.create("MAX_DELAY = 0", f"{MARKED} ON_WARNING = SKIP_FILE")
        feed.alter("REFRESH")
    else:
        assert "'day2/a.csv'" in copy(feed, f"{MARKED} ON_WARNING = SKIP_FILE")["day2/b.csv"]
    feed.expect(1, 2, 3, 4)


def test_a_file_that_is_short_by_its_footer_fails_its_delivery(feed):
    options = f"{MARKED} FILE_FORMAT = (TYPE = CSV SKIP_FOOTER = 1)"
    deliver(feed, "mon", a="1\nTRAILER,1", b="2\nTRAILER,5")
    deliver(feed, "tue", a="4\nTRAILER,1")
    errors = copy(feed, options)
    assert errors.keys() == {"mon/a.csv", "mon/b.csv"}
    assert all("'TRAILER,5' differs from the number of rows" in error for error in errors.values())
    feed.create(POLLING, options)
    feed.wait_for_files({"mon/a.csv": "waiting", "mon/b.csv": "retrying"})
    assert feed.ids() == [4]
    deliver(feed, "mon", b="2\n3\nTRAILER,2")
    feed.expect(1, 2, 3, 4)


def test_a_failed_delivery_adds_no_column(feed):
    feed.sql(f"ALTER TABLE {feed.table} SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = TRUE)")
    feed.sql(f"INSERT INTO {feed.table} VALUES (0)")
    deliver(feed, "mon", a="id,wanted,unwanted\n1,x,z", b="<html>\nunavailable")
    deliver(feed, "tue", a="id,wanted\n2,y")
    copy(feed, f"{MARKED} FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)")
    assert feed.sql(f"SELECT * FROM {feed.table} WHERE id > 0") == [{"id": 2, "wanted": "y"}]


def test_a_faulty_manifest_fails_only_its_own_files(feed):
    for name in (1, 2, 3, 4, "bad"):
        feed.write(f"{name}.csv", name)
    write_manifest(feed, "good", 1, mandatory=True)
    write_manifest(feed, "bad_row", 1, 2, "bad")
    write_manifest(feed, "missing", 3, 5)
    write_manifest(feed, "short", 4, meta={"content_length": 99})
    feed.write("malformed.manifest", "{")
    assert "'5.csv'" in copy(feed, f"{LISTED} PURGE = TRUE")["3.csv"]
    assert feed.ids() == [1]
    feed.write("5.csv", 5)
    feed.write("bad.csv", 6)
    assert copy(feed, LISTED).keys() == {"4.csv"}
    assert feed.ids() == [1, 2, 3, 5, 6]
    assert warned_files(feed, "failed_delivery") == {"missing.manifest", "short.manifest", "malformed.manifest"}


def test_a_pipe_loads_a_delivery_once_its_bad_file_is_corrected_or_removed(feed):
    deliver(feed, "mon", a=1, b=2, c="bad")
    deliver(feed, "tue", a="worse", b=4)
    deliver(feed, "wed", a=5, b=6)
    feed.create(POLLING, MARKED)
    feed.expect(5, 6)
    feed.wait(lambda: "'mon/c.csv'" in feed.files()["mon/a.csv"]["reason"])
    feed.write("mon/c.csv", 3)
    (feed.folder / "tue/a.csv").unlink()
    feed.expect(1, 2, 3, 4, 5, 6)
    feed.wait_for_files({})
    assert jobs(feed) == 3


def test_one_event_loads_the_whole_delivery_and_a_missing_file_holds_it(cluster):
    with FakeBucket() as bucket, FakeSqs() as queue:
        sql = cluster.leader().sql
        create_integration(sql, bucket, queue)
        feed = BucketPipe(sql, bucket)
        feed.create("MAX_DELAY = 0 BATCH_SIZE = 1 AUTO_INGEST = TRUE INTEGRATION = 'events'", MARKED)
        feed.wait_for_listing()
        deliver(feed, "mon", a=1, b=2)
        deliver(feed, "tue", a=3)
        queue.send([feed.event("mon/b.csv"), feed.event("tue/lost.csv")])
        feed.wait_for_files({"tue/lost.csv": "retrying", "tue/a.csv": "waiting"})
        feed.expect(1, 2)
        feed.alter("RETRY")
        feed.expect(1, 2, 3)
        assert jobs(feed) == 2
        sql(f"DROP PIPE {feed.name}")
        sql("DROP NOTIFICATION INTEGRATION events")


def test_a_warning_stops_a_pipe_until_the_file_is_corrected(feed):
    feed.write("a.csv", "id", 1)
    feed.write("b.csv", "id,unknown", "2,x")
    feed.create("MAX_DELAY = 0", "FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE) ON_WARNING = ABORT")
    feed.alter("REFRESH")
    feed.wait(lambda: "b.csv" in (feed.status()["state_reason"] or ""))
    assert feed.ids() == []
    feed.write("b.csv", "id", 2)
    feed.expect(1, 2)
    feed.wait_for_status(state="RUNNING")


def test_files_stay_withheld_after_a_crash(cluster, feed):
    deliver(feed, "mon", a=1, b="bad")
    deliver(feed, "tue", a=2)
    leader = cluster.leader()
    with leader.pause("files-withheld") as wait_for_arrival:
        feed.create("MAX_DELAY = 0", MARKED)
        feed.alter("REFRESH")
        wait_for_arrival()
        leader.kill()
    leader.start()
    cluster.wait_until_ready()
    feed.expect(2)
