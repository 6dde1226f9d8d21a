"""Loads into an external catalog stay exactly-once when requests are lost, delayed or repeated, and leaders fail.

Each table has its own proxy between Stevedore and Iceberg's Java catalog. PyIceberg bypasses the proxy. An *attempt* is
a commit that adds rows, a *fence* is an empty append, and the *probe* sets the commit marker before the first attempt.
"""

import contextlib
import dataclasses
import gc
import itertools
import re
import signal
from concurrent.futures import Future
from pathlib import Path

import adbc_driver_manager
import pyarrow as pa
import pytest
from pyiceberg.manifest import read_manifest_list
from pyiceberg.transforms import BucketTransform
from pyiceberg.types import LongType

from support.coordinator_cluster import TIMEOUT_SECONDS, Cluster, fails, in_background, wait_for
from support.mocks.catalog_proxy import DISCONNECT, CatalogProxy, Response, error_response, json_response
from support.programs.java_catalog import JavaCatalog
from support.tiers import FULL, if_full

ROWS_PER_FILE = 3
MARKER_PREFIX = "stevedore.commit."
ENDED = ("committed", "aborted", "cancelled")
IN_DOUBT = "in doubt"
UNEXPECTED_MARKER = "unexpected commit marker"

numbers = itertools.count(1)


def is_attempt(request):
    return request.snapshot and int(request.snapshot["summary"].get("added-records", 0)) > 0


def is_fence(request):
    return request.snapshot and not is_attempt(request)


def is_probe(request):
    return request.is_commit and not request.snapshot


def is_commit(request):
    return request.is_commit


def is_load(request):
    return request.is_load


def local_path(location):
    return Path(re.sub("^file:(//)?", "", location))


class HeldRequest:
    """The next matching request. The catalog receives it only on `deliver`, and Stevedore waits until `respond`."""

    def __init__(self, proxy, matches):
        self.proxy, self.request, self.response = proxy, Future(), Future()
        proxy.on(matches, self.hook, times=1)

    def hook(self, request):
        self.request.set_result(request)
        return self.response.result()

    def wait(self):
        return self.request.result(TIMEOUT_SECONDS)

    def deliver(self):
        return self.proxy.forward(self.wait())

    def respond(self, response):
        self.wait()
        self.response.set_result(response)

    def release(self):
        self.respond(self.deliver())


class Target:
    """An external table, its input files, and the rows that it must contain. A file is identified by a number."""

    def __init__(self, catalog, proxy, coordinator):
        self.iceberg, self.proxy, self.coordinator = catalog.client(), proxy, coordinator
        number = next(numbers)
        self.catalog, self.name, self.stage = f"lake{number}", f"db.t{number}", f"files{number}"
        self.folder = catalog.folder.parent / self.stage
        self.folder.mkdir()
        self.files, self.other_ids = [], []
        self.create()
        self.connect()

    def create(self):
        self.iceberg.create_table(self.name, pa.schema([("id", pa.int64()), ("note", pa.string())]))

    def connect(self):
        self.sql(f"CREATE CATALOG {self.catalog} TYPE = ICEBERG CONNECTION = (ADDRESS = '{self.proxy.url}')")
        self.sql(f"CREATE STAGE {self.stage} URL = 'fs://{self.folder}/' FILE_FORMAT = (TYPE = CSV)")

    # Stevedore

    @property
    def full_name(self):
        return f"{self.catalog}.{self.name}"

    def sql(self, text):
        return self.coordinator.sql(text)

    def add_file(self, bad_rows=""):
        file = next(numbers)
        self.path_of(file).write_text("".join(f"{id},\\N\n" for id in ids_of([file])) + bad_rows)
        self.files.append(file)
        return file

    def path_of(self, file):
        return self.folder / f"{file}.csv"

    def copy(self, options="", prefix=""):
        """Returns the files that were loaded."""
        rows = self.sql(f"{prefix} COPY INTO {self.full_name} FROM @{self.stage} {options}")
        assert all(row["Rows_loaded"] == ROWS_PER_FILE for row in rows)
        return sorted(int(Path(row["File"]).stem) for row in rows)

    def start_load(self, options="", prefix=""):
        return Load(self, options, prefix)

    def start_load_with_rejects(self):
        """The new file also has a bad row."""
        return Load(self, self.rejects_options, "", bad_rows="bad,row\n")

    @property
    def rejects_options(self):
        return f"ON_ERROR = CONTINUE REJECTS = {self.stage}_rejects"

    def rejected(self):
        return sorted(row["raw_record"] for row in self.sql(f"SELECT raw_record FROM {self.stage}_rejects"))

    def preload(self):
        file = self.add_file()
        assert self.copy() == [file]
        self.proxy.reset()
        return self

    # Faults

    def fail(self, matches, response, times=None):
        return self.proxy.on(matches, lambda _: response, times)

    def hold(self, matches):
        return HeldRequest(self.proxy, matches)

    def lose(self, matches, is_applied, response=DISCONNECT, then=lambda: None):
        """Replaces the response to the next matching request. `then` runs before Stevedore receives it."""

        def hook(request):
            if is_applied:
                assert self.proxy.forward(request).status == 200
            then()
            return response

        return self.proxy.on(matches, hook, times=1)

    def repair(self):
        self.proxy.remove(*self.proxy.rules)

    def sent(self, matches):
        return [request for request in self.proxy.requests if matches(request)]

    # Another engine

    def table(self):
        return self.iceberg.load_table(self.name)

    def append(self, branch="main"):
        id = -next(numbers)
        self.table().append(pa.table({"id": [id]}), branch=branch)
        if branch == "main":
            self.other_ids.append(id)

    def compact_and_expire(self):
        """Afterwards, the table has none of Stevedore's snapshots and data files."""
        table = self.table()
        table.overwrite(table.scan().to_arrow())
        older = [snapshot.snapshot_id for snapshot in table.snapshots() if snapshot != table.current_snapshot()]
        table.maintenance.expire_snapshots().by_ids(older).commit()
        assert len(self.table().snapshots()) == 1

    def rename(self):
        self.iceberg.rename_table(self.name, f"{self.name}_renamed")

    def markers(self):
        return {key: value for key, value in self.table().properties.items() if key.startswith(MARKER_PREFIX)}

    def remove_marker(self):
        [key] = self.markers()
        self.table().transaction().remove_properties(key).commit_transaction()

    # Checks

    def assert_rows(self, files):
        found = self.table().scan(selected_fields=("id",)).to_arrow()["id"].to_pylist()
        assert sorted(found) == sorted(ids_of(files) + self.other_ids)

    def named_files(self):
        """The files of the table's snapshots, and of every snapshot that was sent. Reading fails if one is missing."""
        io = self.iceberg._load_file_io()
        lists = {request.snapshot["manifest-list"] for request in self.proxy.requests if request.snapshot}
        if self.iceberg.table_exists(self.name):
            lists |= {snapshot.manifest_list for snapshot in self.table().snapshots()}
        manifests = {each.manifest_path: each for path in lists for each in read_manifest_list(io.new_input(path))}
        data = {entry.data_file.file_path for each in manifests.values() for entry in each.fetch_manifest_entry(io)}
        return set(map(local_path, {*lists, *manifests, *data}))

    def assert_files_exist(self):
        assert [path for path in self.named_files() if not path.exists()] == []

    def check(self, missing=(), removed=(), redeliver=True, options=""):
        """The table has each file's rows once, except for those that are `missing` or that another engine `removed`.

        No commit that was sent can still change the table, and the next COPY loads the missing files and a new one.
        """
        self.repair()
        if redeliver:
            for request in self.sent(is_commit):
                status = self.proxy.forward(request).status
                assert status in (400, 404, 409) or is_probe(request)
        self.assert_rows(set(self.files) - {*missing, *removed})
        new_file = self.add_file()
        assert self.copy(options) == sorted([*missing, new_file])
        self.assert_rows(set(self.files) - set(removed))
        self.assert_files_exist()


def ids_of(files):
    return [file * ROWS_PER_FILE + row for file in files for row in range(ROWS_PER_FILE)]


class Load:
    """A COPY of one new file, running in the background."""

    def __init__(self, target, options, prefix, bad_rows=""):
        self.target, self.file = target, target.add_file(bad_rows)
        self.result = in_background(target.copy, f"FILES = ('{self.file}.csv') {options}", prefix)

    def job(self):
        return wait_for(lambda: self.target.sql(f"SHOW JOBS LIKE '%(''{self.file}.csv'')%'"))[0]

    def wait_for_phase(self, *phases):
        return wait_for(lambda: (phase := self.job()["phase"]) in (*phases, *ENDED) and phase)

    def outcome(self):
        return self.wait_for_phase()

    def kill(self):
        return in_background(self.target.sql, f"KILL '{self.job()['id']}'")

    def resolve(self, outcome):
        self.target.sql(f"RESOLVE JOB '{self.job()['id']}' AS {outcome}")

    def assert_committed(self):
        assert self.result() == [self.file]
        assert self.job()["phase"] == "committed"

    def assert_failed(self, phase, message=None):
        with fails(message):
            self.result()
        assert self.job()["phase"] == phase

    def assert_in_doubt(self):
        self.assert_failed("in_doubt", IN_DOUBT)
        assert "cannot be determined" in self.job()["error"]


@pytest.fixture(scope="module")
def catalog(tmp_path_factory):
    with JavaCatalog(tmp_path_factory.mktemp("lake") / "warehouse") as catalog:
        catalog.client().create_namespace("db")
        yield catalog


@pytest.fixture(scope="module")
def new_cluster(tmp_path_factory, catalog):
    return lambda size: Cluster(tmp_path_factory.mktemp("cluster"), size, allow_fs=catalog.folder.parent)


@pytest.fixture(scope="module")
def coordinator(new_cluster):
    with new_cluster(1) as cluster:
        yield cluster.leader()


@contextlib.contextmanager
def target_factory(catalog, default_coordinator):
    with contextlib.ExitStack() as stack:

        def new_target(coordinator=default_coordinator):
            return Target(catalog, stack.enter_context(CatalogProxy(catalog.url)), coordinator)

        yield new_target


@pytest.fixture
def new_target(catalog, coordinator):
    with target_factory(catalog, coordinator) as new_target:
        yield new_target


@pytest.fixture
def empty(new_target):
    return new_target()


@pytest.fixture
def target(empty):
    """A table with one loaded file."""
    return empty.preload()


applied_or_not = pytest.mark.parametrize("is_applied", [True, False], ids=["applied", "not_applied"])


# Lost and misleading responses

RESPONSES = {str(status): error_response(status) for status in (400, 404, 409, 429, 500, 502, 503, 504)} | {
    "garbage": Response(200, b"<html>Welcome</html>"),
    "no_body": Response(204),
    "disconnect": DISCONNECT,
}
# Responses that agree with the outcome, or that are as inconclusive as a 500 with the same outcome.
UNSURPRISING = [("garbage", True), ("no_body", True), *((status, False) for status in ("404", "502", "503", "504"))]


@pytest.mark.parametrize(
    ("response", "is_applied"),
    [case for case in itertools.product(RESPONSES, [True, False]) if FULL or case not in UNSURPRISING],
)
def test_the_table_decides_the_outcome_and_not_the_response(target, response, is_applied):
    rule = target.lose(is_attempt, is_applied, RESPONSES[response])
    target.start_load().assert_committed()
    assert rule.hits == 1
    assert len(target.table().snapshots()) == 2
    target.check()


def test_a_success_response_without_the_marker_is_not_a_commit(target):
    def unchanged(request):
        return target.proxy.forward(dataclasses.replace(request, method="GET", body=b""))

    rule = target.proxy.on(is_attempt, unchanged, times=1)
    target.start_load().assert_committed()
    assert rule.hits == 1
    target.check()


@applied_or_not
@pytest.mark.parametrize("matches", [is_probe, is_attempt])
def test_a_lost_response_on_an_empty_table(empty, matches, is_applied):
    rule = empty.lose(matches, is_applied)
    empty.start_load().assert_committed()
    assert rule.hits == 1
    [snapshot] = empty.table().snapshots()
    assert list(empty.markers().values()) == [f"1:{snapshot.snapshot_id}"]
    empty.check()


def test_an_insert_adds_its_rows_once_after_a_lost_response(target):
    rule = target.lose(is_attempt, is_applied=True)
    target.sql(f"INSERT INTO {target.full_name} (id) VALUES (0)")
    target.other_ids.append(0)
    assert rule.hits == 1
    target.check()


def test_loads_continue_when_the_table_is_briefly_unreadable_after_a_lost_response(target):
    def break_loads():
        for response in ("503", "disconnect", "garbage"):
            target.fail(is_load, RESPONSES[response], times=1)

    target.lose(is_attempt, is_applied=True, then=break_loads)
    target.start_load().assert_committed()
    assert [rule.hits for rule in target.proxy.rules] == [1] * 4
    target.check()


# Delayed and repeated requests


@pytest.fixture(params=["empty", "target"])
def any_target(request):
    return request.getfixturevalue(request.param)


@pytest.mark.parametrize("arrival", ["before_the_next_attempt", "before_its_response", "after_the_confirmation"])
def test_a_delayed_attempt_adds_no_rows_twice(any_target, arrival):
    first, second = any_target.hold(is_attempt), any_target.hold(is_attempt)
    load = any_target.start_load()
    first.respond(error_response(504))
    second.wait()
    if arrival == "before_the_next_attempt":
        assert first.deliver().status == 200
    response = second.deliver()
    assert response.status == (409 if arrival == "before_the_next_attempt" else 200)
    if arrival == "before_its_response":
        assert first.deliver().status == 409
    second.respond(response)
    load.assert_committed()
    assert first.deliver().status == 409
    any_target.check()


def test_an_attempt_that_is_delivered_twice_conflicts_with_itself(any_target):
    attempt = any_target.hold(is_attempt)
    load = any_target.start_load()
    assert attempt.deliver().status == 200
    attempt.release()
    load.assert_committed()
    assert len(any_target.sent(is_attempt)) == 1
    any_target.check()


def test_a_delayed_probe_does_not_reset_the_marker(empty):
    probe = empty.hold(is_probe)
    load = empty.start_load()
    probe.respond(error_response(504))
    load.assert_committed()
    markers = empty.markers()
    probe.deliver()
    assert empty.markers() == markers
    empty.check()


# Other engines


@applied_or_not
@pytest.mark.parametrize("change", [Target.append, Target.compact_and_expire])
def test_another_engine_commits_after_a_lost_response(target, change, is_applied):
    rule = target.lose(is_attempt, is_applied, then=lambda: change(target))
    target.start_load().assert_committed()
    assert rule.hits == 1
    target.check()


def test_a_file_stays_loaded_when_its_unconfirmed_commit_is_rolled_back(target):
    parent = target.table().current_snapshot().snapshot_id
    target.lose(is_attempt, True, then=lambda: target.table().manage_snapshots().rollback_to_snapshot(parent).commit())
    load = target.start_load()
    load.assert_committed()
    with fails("held for rolled_back"):
        target.copy()
    accepted = "ON_WARNING = ABORT EXCEPT (rolled_back)"
    target.check(removed=[load.file], options=accepted)
    assert target.copy(f"FILES = ('{load.file}.csv') FORCE = TRUE") == [load.file]
    target.check()


def add_column(target):
    target.table().update_schema().add_column("added", LongType()).commit()


def rename_column(target):
    target.table().update_schema().rename_column("note", "remark").commit()


def partition(target):
    target.table().update_spec().add_field("id", BucketTransform(2)).commit()


def commit_to_a_branch(target):
    table = target.table()
    table.manage_snapshots().create_branch(table.current_snapshot().snapshot_id, "audit").commit()
    target.append(branch="audit")


@pytest.mark.parametrize("change", [Target.append, add_column, rename_column, partition, commit_to_a_branch])
def test_a_change_between_reading_and_committing_is_kept(target, change):
    attempt = target.hold(is_attempt)
    load = target.start_load()
    attempt.wait()
    change(target)
    changed = target.table()
    response = attempt.deliver()
    assert response.status == (400 if change is commit_to_a_branch else 409)
    attempt.respond(response)
    load.assert_committed()
    table = target.table()
    assert (table.schema(), table.spec()) == (changed.schema(), changed.spec())
    assert table.refs().get("audit") == changed.refs().get("audit")
    assert table.current_snapshot().parent_snapshot_id == changed.current_snapshot().snapshot_id
    target.assert_rows(target.files)
    assert target.copy() == []
    target.assert_files_exist()


def test_a_load_fails_when_its_rows_no_longer_fit_the_columns(empty):
    attempt = empty.hold(is_attempt)
    load = empty.start_load()
    attempt.wait()
    empty.table().update_schema(allow_incompatible_changes=True).update_column("note", required=True).commit()
    attempt.respond(error_response(504))
    load.assert_failed("aborted", "note")
    # This restores the schema id that the attempt requires, so only a fence can stop it.
    empty.table().update_schema().make_column_optional("note").commit()
    assert empty.table().schema().schema_id == 0
    empty.check(missing=[load.file])


# Cancellation


@pytest.mark.parametrize("fence_response", ["received", "lost", "not_applied"])
def test_kill_fences_an_attempt_in_flight(any_target, fence_response):
    attempt = any_target.hold(is_attempt)
    if fence_response != "received":
        any_target.lose(is_fence, is_applied=fence_response == "lost")
    load = any_target.start_load("PURGE = TRUE")
    attempt.wait()
    load.kill()()
    load.assert_failed("cancelled")
    assert len(any_target.sent(is_fence)) == (2 if fence_response == "not_applied" else 1)
    assert attempt.deliver().status == 409
    any_target.check(missing=[load.file])


def test_the_load_succeeds_when_its_attempt_arrives_before_the_fence(any_target):
    attempt, fence = any_target.hold(is_attempt), any_target.hold(is_fence)
    load = any_target.start_load()
    attempt.wait()
    kill = load.kill()
    fence.wait()
    assert attempt.deliver().status == 200
    fence.release()
    load.assert_committed()
    with fails("committed"):
        kill()
    any_target.check()


def test_a_fence_is_repeated_after_another_engine_commits(target):
    attempt, fence = target.hold(is_attempt), target.hold(is_fence)
    load = target.start_load()
    attempt.wait()
    kill = load.kill()
    fence.wait()
    target.append()
    fence.release()
    kill()
    load.assert_failed("cancelled")
    target.check(missing=[load.file])


@contextlib.contextmanager
def load_paused_at(target, point, coordinator=None):
    with (coordinator or target.coordinator).pause(point) as wait_for_arrival:
        load = target.start_load()
        wait_for_arrival()
        yield load


@applied_or_not
def test_rejected_rows_are_kept_once_after_a_lost_response(target, is_applied):
    target.lose(is_attempt, is_applied)
    load = target.start_load_with_rejects()
    load.assert_committed()
    assert target.rejected() == ["bad,row"]
    target.check()


def test_a_refused_commit_keeps_no_rejected_rows(target):
    target.fail(is_attempt, error_response(403))
    load = target.start_load_with_rejects()
    load.assert_failed("aborted")
    assert target.rejected() == []
    target.repair()
    good = target.add_file()
    assert target.copy(target.rejects_options) == [load.file, good]
    assert target.rejected() == ["bad,row"]
    assert target.path_of(good).exists()


def test_a_rejects_table_that_is_dropped_between_the_commits_causes_a_warning(target):
    attempt = target.hold(is_attempt)
    load = target.start_load_with_rejects()
    attempt.wait()
    target.sql(f"DROP TABLE {target.stage}_rejects")
    attempt.release()
    load.assert_committed()
    assert target.sql(f"SELECT 1 FROM system.load_warnings WHERE job = '{load.job()['id']}' AND code = 'lost_rejects'")


def test_a_pipe_keeps_the_rejected_rows_of_a_failed_delivery_once(empty):
    good, bad, name = empty.add_file(), empty.add_file("bad,row\n"), empty.stage
    (empty.folder / "_SUCCESS").touch()
    options = f"MARKER_FILE = '_SUCCESS' SETTLE_TIME = 0 ON_ERROR = SKIP_DELIVERY REJECTS = {name}_rejects"
    empty.sql(f"CREATE PIPE {name} MAX_DELAY = 0 AS COPY INTO {empty.full_name} FROM @{name} {options}")
    empty.sql(f"ALTER PIPE {name} REFRESH")
    wait_for(lambda: empty.sql(f"SELECT 1 FROM system.pipe_files WHERE pipe = '{name}' AND attempts > 1"))
    empty.assert_rows([])
    empty.path_of(bad).unlink()
    empty.sql(f"ALTER PIPE {name} RETRY")
    wait_for(lambda: not empty.sql(f"SELECT 1 FROM system.pipe_files WHERE pipe = '{name}'"))
    empty.sql(f"DROP PIPE {name}")
    empty.assert_rows([good])
    assert empty.rejected() == ["bad,row"]


def test_kill_sends_nothing_before_an_attempt_is_recorded(target):
    with load_paused_at(target, "external-record") as load:
        load.kill()()
    load.assert_failed("cancelled")
    target.check(missing=[load.file])
    assert len(target.sent(is_commit)) == 1


def test_files_stay_claimed_and_are_not_purged_until_the_commit_is_confirmed(target):
    attempt = target.hold(is_attempt)
    load = target.start_load("PURGE = TRUE")
    response = attempt.deliver()
    assert target.copy() == []
    assert target.path_of(load.file).exists()
    with fails():
        target.sql(f"DROP CATALOG {target.catalog}")
    attempt.respond(response)
    load.assert_committed()
    assert not target.path_of(load.file).exists()
    target.check()


# Stale and incomplete metadata


def serve_current_metadata(target, times=None):
    """Returns a function that makes the proxy serve the table as it is now."""
    table = target.table()
    metadata = local_path(table.metadata_location).read_text()
    body = f'{{"metadata-location": "{table.metadata_location}", "metadata": {metadata}}}'
    return lambda: target.fail(is_load, Response(200, body.encode(), {"content-type": "application/json"}), times)


def test_stale_metadata_after_a_lost_response(target):
    target.lose(is_attempt, is_applied=True, then=serve_current_metadata(target, times=2))
    target.start_load().assert_committed()
    assert [rule.hits for rule in target.proxy.rules] == [1, 2]
    target.check()


def test_stale_metadata_with_an_older_marker(target):
    serve_stale = serve_current_metadata(target, times=2)
    target.preload()
    rule = serve_stale()
    target.start_load().assert_committed()
    assert rule.hits == 2
    target.check()


def test_a_catalog_that_shows_only_the_current_snapshot(target):
    def hide_history(request):
        response = target.proxy.forward(request)
        if response.status != 200:
            return response
        content = response.json()
        metadata = content["metadata"]
        for key in ("snapshots", "snapshot-log"):
            metadata[key] = [each for each in metadata[key] if each["snapshot-id"] == metadata["current-snapshot-id"]]
        return json_response(content)

    rule = target.lose(is_attempt, is_applied=True, then=target.append)
    target.proxy.on(lambda request: request.table, hide_history)
    target.start_load().assert_committed()
    target.start_load().assert_committed()
    assert rule.hits == 1
    target.check()


def test_a_catalog_that_drops_the_marker_receives_no_rows(empty):
    def drop_properties(request):
        content = request.json()
        content["updates"] = [update for update in content["updates"] if update["action"] != "set-properties"]
        return empty.proxy.forward(dataclasses.replace(request, body=json_response(content).body))

    empty.proxy.on(is_commit, drop_properties)
    file = assert_loads_are_refused(empty, f"does not keep the table property {MARKER_PREFIX}")
    empty.check(missing=[file])


# Unexpected markers


def assert_loads_are_refused(target, message):
    """Returns the file that was not loaded."""
    commits, file = target.sent(is_attempt), target.add_file()
    with fails(message):
        target.copy(f"FILES = ('{file}.csv')")
    assert target.sent(is_attempt) == commits
    return file


def overwrite_marker(target):
    target.table().transaction().set_properties(dict.fromkeys(target.markers(), "not a marker")).commit_transaction()


@pytest.mark.parametrize("change", [Target.remove_marker, overwrite_marker])
def test_resolve_table_accepts_a_changed_marker_and_keeps_the_ledger(target, change):
    change(target)
    file = assert_loads_are_refused(target, UNEXPECTED_MARKER)
    target.sql(f"RESOLVE TABLE {target.full_name}")
    target.check(missing=[file])


def restore_catalog_without_a_file(target):
    """Loads a file, and then restores the catalog's earlier state."""
    backup = target.table().metadata_location
    target.preload()
    target.iceberg.drop_table(target.name)
    target.iceberg.register_table(target.name, backup)
    return target.files[-1]


def test_resolve_table_accepts_a_restored_catalog(target):
    lost = restore_catalog_without_a_file(target)
    file = assert_loads_are_refused(target, UNEXPECTED_MARKER)
    target.sql(f"RESOLVE TABLE {target.full_name}")
    target.check(missing=[file], removed=[lost])


def test_clear_load_history_accepts_a_restored_catalog(target):
    [kept] = target.files
    restore_catalog_without_a_file(target)
    target.sql(f"ALTER TABLE {target.full_name} CLEAR LOAD HISTORY")
    target.assert_rows([kept])
    assert target.copy() == target.files
    target.assert_rows([kept, *target.files])
    assert target.copy() == []


def test_clear_load_history_aborts_a_load_that_has_sent_nothing(target):
    [first] = target.files
    with load_paused_at(target, "external-record") as load:
        target.sql(f"ALTER TABLE {target.full_name} CLEAR LOAD HISTORY")
    load.assert_failed("aborted")
    target.assert_rows([first])
    assert target.copy() == [first, load.file]
    target.assert_rows([first, first, load.file])


def test_clear_load_history_does_not_abandon_an_attempt_in_flight(target):
    attempt = target.hold(is_attempt)
    load = target.start_load()
    attempt.wait()
    with fails("is committing"):
        target.sql(f"ALTER TABLE {target.full_name} CLEAR LOAD HISTORY")
    attempt.release()
    load.assert_committed()
    target.check()


def test_the_snapshot_proves_a_commit_whose_marker_was_removed(target):
    target.lose(is_attempt, is_applied=True, then=target.remove_marker)
    target.start_load().assert_committed()
    target.sql(f"RESOLVE TABLE {target.full_name}")
    target.check()


# Tokens


def test_a_token_that_expires_before_the_commit_is_renewed(target):
    issued, valid = itertools.count(), set()

    def issue(_):
        token = f"token-{next(issued)}"
        valid.add(f"Bearer {token}")
        return json_response({"access_token": token, "token_type": "bearer", "expires_in": 3600})

    target.proxy.on(lambda request: request.path == "/v1/oauth/tokens", issue)
    rejections = target.fail(lambda request: request.headers.get("authorization") not in valid, error_response(401))
    options = f"ADDRESS = '{target.proxy.url}' CREDENTIAL = 'id:secret'"
    target.sql(f"CREATE OR REPLACE CATALOG {target.catalog} TYPE = ICEBERG CONNECTION = ({options})")
    with load_paused_at(target, "external-send") as load:
        valid.clear()
    load.assert_committed()
    assert rejections.hits == 1
    # The token also expires between a lost response and the read that decides the outcome.
    target.lose(is_attempt, is_applied=True, then=valid.clear)
    target.start_load().assert_committed()
    assert rejections.hits == 2
    target.check()


# Grouped jobs


def start_group(target):
    """Returns three loads, and their held attempt. They wait for an earlier commit and so share the next."""
    earlier, shared = target.hold(is_attempt), target.hold(is_attempt)
    first = target.start_load()
    earlier.wait()
    loads = [target.start_load() for _ in range(3)]
    assert [load.wait_for_phase("committing") for load in loads] == ["committing"] * 3
    ids = {load.job()["id"] for load in loads}
    earlier.release()
    first.assert_committed()
    assert set(shared.wait().snapshot["summary"]["stevedore.commit.jobs"].split(",")) == ids
    return loads, shared


@applied_or_not
def test_grouped_jobs_commit_once_after_a_lost_response(empty, is_applied):
    loads, attempt = start_group(empty)
    if is_applied:
        assert attempt.deliver().status == 200
    attempt.respond(DISCONNECT)
    for load in loads:
        load.assert_committed()
    assert len(empty.table().snapshots()) == 2
    empty.check()


def test_kill_ends_only_one_of_the_grouped_jobs(empty):
    (killed, *others), attempt = start_group(empty)
    killed.kill()()
    killed.assert_failed("cancelled")
    assert attempt.deliver().status == 409
    for load in others:
        load.assert_committed()
    empty.check(missing=[killed.file])


def test_resolve_job_applies_to_all_grouped_jobs(empty):
    loads, attempt = start_group(empty)
    assert attempt.deliver().status == 200
    empty.rename()
    attempt.respond(DISCONNECT)
    for load in loads:
        load.assert_in_doubt()
    loads[1].resolve("COMMITTED")
    assert [load.job()["phase"] for load in loads] == ["committed"] * 3
    empty.name += "_renamed"
    empty.check()


def test_two_clusters_keep_separate_markers_and_ledgers(empty, new_target, new_cluster):
    with new_cluster(1) as cluster:
        other = new_target(cluster.leader())
        other.name = empty.name
        # Each cluster's outcome is hidden behind a commit of the other.
        ours, theirs = empty.hold(is_attempt), other.hold(is_attempt)
        our_load, their_load = empty.start_load(), other.start_load()
        theirs.wait()
        assert ours.deliver().status == 200
        second_try = other.hold(is_attempt)
        theirs.release()
        assert second_try.deliver().status == 200
        ours.respond(DISCONNECT)
        our_load.assert_committed()
        empty.preload()
        second_try.respond(DISCONNECT)
        their_load.assert_committed()
        assert len(empty.markers()) == 2
        assert other.copy() == []
        other.folder, other.stage, other.catalog = empty.folder, empty.stage, empty.catalog
        other.connect()
        assert other.copy() == empty.files
        empty.other_ids = ids_of(other.files + empty.files)
        empty.check()


class TestLastingFaults:
    """These faults take seconds to end a load, so all loads start together. A test's parameter names its fault."""

    @staticmethod
    def faults():
        def always(matches, response):
            return lambda target: target.fail(matches, response)

        def after_lost_response(is_applied, change):
            return lambda target: target.lose(is_attempt, is_applied, then=lambda: change(target))

        def then_forbidden(response):
            return lambda target: (target.fail(is_attempt, response, 1), target.fail(is_attempt, error_response(403)))

        def no_response(target):
            attempt = target.hold(is_attempt)
            in_background(attempt.deliver)

        def busy(target):
            target.proxy.on(is_attempt, lambda request: (target.append(), target.proxy.forward(request))[1], times=8)

        def stale(target):
            target.lose(is_attempt, is_applied=True, then=serve_current_metadata(target))

        def disconnect(target):
            target.fail(lambda _: True, DISCONNECT)

        def recreate(target):
            target.iceberg.drop_table(target.name)
            target.create()

        def erase_evidence(target):
            target.compact_and_expire()
            target.remove_marker()

        # The slowest start first.
        return {
            "unreachable_applied": after_lost_response(True, disconnect),
            "unreachable_not_applied": after_lost_response(False, disconnect),
            "no_response": no_response,
            "429": always(is_attempt, error_response(429, headers={"retry-after": "0"})),
            "stale": stale,
            "read_only": always(is_commit, error_response(500)),
            "read_only_until_resolved": always(is_commit, error_response(500)),
            "read_only_until_delivered": always(is_commit, error_response(500)),
            "read_only_until_resolved_and_delivered": always(is_commit, error_response(500)),
            "timeout": lambda target: target.hold(is_attempt),
            "400": always(is_attempt, error_response(400)),
            "409": always(is_attempt, error_response(409)),
            "500": always(is_attempt, error_response(500)),
            "503_then_403": then_forbidden(error_response(503)),
            "disconnect_then_403": then_forbidden(DISCONNECT),
            "busy": busy,
            "renamed_applied": after_lost_response(True, Target.rename),
            "renamed_not_applied": after_lost_response(False, Target.rename),
            "renamed_back": after_lost_response(True, Target.rename),
            "renamed_and_cleaned": after_lost_response(False, Target.rename),
            "recreated": after_lost_response(True, recreate),
            "erased_applied": after_lost_response(True, erase_evidence),
            "erased_not_applied": after_lost_response(False, erase_evidence),
            "401": always(is_commit, error_response(401)),
            "403": always(is_commit, error_response(403)),
        }

    @pytest.fixture(scope="class")
    @classmethod
    def loads(cls, catalog, coordinator):
        with target_factory(catalog, coordinator) as new_target:
            loads = {}
            for name, inject in cls.faults().items():
                target = new_target().preload()
                inject(target)
                loads[name] = target.start_load(prefix="SETTINGS (statement_timeout = 10)" * (name == "timeout"))
            yield loads

    @pytest.mark.parametrize("fault", ["401", "403", "429"])
    def test_a_load_that_was_always_denied_or_throttled_fails_without_a_fence(self, loads, fault):
        load = loads[fault]
        load.assert_failed("aborted", "injected fault")
        assert load.target.sent(is_fence) == []
        load.target.check(missing=[load.file], redeliver=False)

    @pytest.mark.parametrize("fault", ["400", "409", "500", "503_then_403", "disconnect_then_403"])
    def test_a_load_gives_up_through_a_fence(self, loads, fault):
        load = loads[fault]
        load.assert_failed("aborted", "injected fault")
        assert len(load.target.sent(is_fence)) == 1
        load.target.check(missing=[load.file])

    def test_a_load_outlasts_many_commits_of_another_engine(self, loads):
        load = loads["busy"]
        load.assert_committed()
        assert len(load.target.other_ids) == 8
        load.target.check()

    def test_a_statement_timeout_fences_the_attempt(self, loads):
        load = loads["timeout"]
        load.assert_failed("aborted", "statement_timeout")
        assert len(load.target.sent(is_fence)) == 1
        load.target.check(missing=[load.file])

    @pytest.mark.parametrize("fault", ["renamed_applied", "renamed_not_applied"])
    def test_a_load_under_the_new_name_ends_the_doubt(self, loads, fault):
        load = loads[fault]
        load.assert_in_doubt()
        load.target.name += "_renamed"
        # This load may find the job still in doubt.
        with contextlib.suppress(adbc_driver_manager.Error):
            assert load.target.copy(f"FILES = ('{load.target.files[0]}.csv')") == []
        self.check_outcome(load, is_applied=fault == "renamed_applied")

    def test_restoring_the_name_ends_the_doubt(self, loads):
        load = loads["renamed_back"]
        load.assert_in_doubt()
        load.target.iceberg.rename_table(f"{load.target.name}_renamed", load.target.name)
        self.check_outcome(load, is_applied=True)

    def test_a_job_in_doubt_does_not_commit_files_that_were_removed_as_orphans(self, loads):
        load, target = loads["renamed_and_cleaned"], loads["renamed_and_cleaned"].target
        load.assert_in_doubt()
        renamed = target.iceberg.load_table(f"{target.name}_renamed")
        live = {local_path(task.file.file_path) for task in renamed.scan().plan_files()}
        [orphan] = set(local_path(renamed.location()).rglob("*.parquet")) - live
        orphan.unlink()
        target.iceberg.rename_table(renamed.name(), target.name)
        assert load.outcome() == "aborted"
        [attempt] = target.sent(is_attempt)
        assert target.proxy.forward(attempt).status == 409
        target.proxy.reset()
        target.check(missing=[load.file])

    def test_a_recreated_table_starts_with_an_empty_ledger(self, loads):
        load = loads["recreated"]
        load.assert_in_doubt()
        load.target.check(missing=load.target.files[:])
        assert load.job()["phase"] == "in_doubt"
        load.resolve("ABORTED")
        assert load.job()["phase"] == "aborted"
        load.target.check()

    @pytest.mark.parametrize(("fault", "outcome"), [("erased_applied", "COMMITTED"), ("erased_not_applied", "ABORTED")])
    def test_only_the_operator_can_decide_without_marker_and_snapshot(self, loads, fault, outcome):
        load, target = loads[fault], loads[fault].target
        load.assert_in_doubt()
        load.resolve(outcome)
        assert load.job()["phase"] == outcome.lower()
        target.sql(f"RESOLVE TABLE {target.full_name}")
        target.check(missing=[load.file] if outcome == "ABORTED" else [])

    def test_a_job_in_doubt_blocks_its_table_until_the_catalog_accepts_a_commit(self, loads):
        load, target = loads["read_only"], loads["read_only"].target
        load.assert_in_doubt()
        refused = assert_loads_are_refused(target, IN_DOUBT)
        for statement in (f"KILL '{load.job()['id']}'", f"DROP CATALOG {target.catalog}"):
            with fails():
                target.sql(statement)
        assert load.job()["phase"] == "in_doubt"
        target.repair()
        assert load.outcome() in ("aborted", "cancelled")
        target.check(missing=[load.file, refused])

    def test_a_job_in_doubt_commits_when_its_attempt_arrives(self, loads):
        load = loads["read_only_until_delivered"]
        load.assert_in_doubt()
        assert load.target.proxy.forward(load.target.sent(is_attempt)[0]).status == 200
        self.check_outcome(load, is_applied=True)

    def test_resolve_job_as_aborted_frees_the_files(self, loads):
        load = loads["read_only_until_resolved"]
        load.assert_in_doubt()
        load.resolve("ABORTED")
        assert load.job()["phase"] == "aborted"
        with fails():
            load.resolve("COMMITTED")
        load.target.check(missing=[load.file], redeliver=False)

    def test_an_attempt_that_arrives_after_resolve_job_stops_further_loads(self, loads):
        load = loads["read_only_until_resolved_and_delivered"]
        load.assert_in_doubt()
        load.resolve("ABORTED")
        load.target.repair()
        assert load.target.proxy.forward(load.target.sent(is_attempt)[0]).status == 200
        with fails(UNEXPECTED_MARKER):
            load.target.copy()
        load.target.assert_rows(load.target.files)
        load.target.assert_files_exist()

    def test_a_response_that_never_comes(self, loads):
        load = loads["no_response"]
        load.assert_committed()
        assert len(load.target.sent(is_attempt)) == 1
        load.target.check()

    @pytest.mark.parametrize("fault", ["stale", "unreachable_applied", "unreachable_not_applied"])
    def test_the_doubt_ends_when_the_catalog_recovers(self, loads, fault):
        load = loads[fault]
        load.assert_in_doubt()
        load.target.repair()
        self.check_outcome(load, is_applied=fault != "unreachable_not_applied")

    @staticmethod
    def check_outcome(load, is_applied):
        """A job whose attempt was not applied may still commit another."""
        outcome = load.outcome()
        assert outcome == "committed" or not is_applied
        load.target.check(missing=[] if outcome == "committed" else [load.file])


def test_resolve_job_refuses_a_job_that_is_not_in_doubt(target):
    attempt = target.hold(is_attempt)
    load = target.start_load()
    attempt.wait()
    for outcome in ("COMMITTED", "ABORTED"):
        with fails(IN_DOUBT):
            load.resolve(outcome)
    attempt.release()
    load.assert_committed()
    target.check()


def test_cleanup_deletes_only_files_that_were_never_sent(new_target):
    resolved, fenced, retried, unsent = (new_target().preload() for _ in range(4))
    # The operator is wrong here: the table does contain the job's files.
    resolved.lose(is_attempt, is_applied=True, then=resolved.rename)
    load = resolved.start_load()
    load.assert_in_doubt()
    load.resolve("ABORTED")
    resolved.name += "_renamed"

    attempt = fenced.hold(is_attempt)
    load = fenced.start_load()
    attempt.wait()
    load.kill()()

    retried.lose(is_attempt, is_applied=False, then=retried.compact_and_expire)
    retried.start_load().assert_committed()

    # Jobs are cleaned up in the order in which they ended, so this one is the last.
    with load_paused_at(unsent, "external-record") as load:
        leftovers = set(local_path(unsent.table().location()).rglob("*.parquet")) - unsent.named_files()
        assert leftovers
        load.kill()()
    wait_for(lambda: not any(path.exists() for path in leftovers))

    for target in (resolved, fenced, retried, unsent):
        target.assert_files_exist()
    resolved.assert_rows(resolved.files)


class TestFailover:
    """The statement runs on a follower, and the leader is killed, or frozen and later resumed."""

    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, new_cluster):
        with new_cluster(3) as cluster:
            yield cluster

    @pytest.fixture
    def target(self, cluster, new_target):
        return new_target(cluster.follower()).preload()

    @staticmethod
    @contextlib.contextmanager
    def without_leader(cluster, failure):
        leader = cluster.leader()
        leader.process.send_signal(signal.SIGKILL if failure == "killed" else signal.SIGSTOP)
        try:
            yield
        finally:
            if failure == "killed":
                leader.kill()
                leader.start()
            else:
                leader.process.send_signal(signal.SIGCONT)
            cluster.wait_until_ready()

    @pytest.mark.parametrize(
        ("point", "failure"),
        [
            ("external-record", "frozen"),
            ("external-send", "frozen"),
            ("external-confirm", "killed"),
            *if_full(("external-record", "killed"), ("external-send", "killed"), ("external-confirm", "frozen")),
        ],
    )
    def test_between_steps(self, cluster, target, point, failure):
        leader = cluster.leader()
        with contextlib.ExitStack() as pause:
            load = pause.enter_context(load_paused_at(target, point, leader))
            assert len(target.sent(is_attempt)) == (point == "external-confirm")
            with self.without_leader(cluster, failure):
                pause.close()
                assert load.outcome() == "committed"
        load.assert_committed()
        target.coordinator = leader
        target.check()

    def test_between_the_rows_and_the_rejected_rows(self, cluster, target):
        with contextlib.ExitStack() as pause:
            wait_for_arrival = pause.enter_context(cluster.leader().pause("commit-external-rejects"))
            load = target.start_load_with_rejects()
            wait_for_arrival()
            with self.without_leader(cluster, "frozen"):
                pause.close()
                assert load.outcome() == "committed"
        target.check()
        assert target.rejected() == ["bad,row"]

    @pytest.mark.parametrize("failure", ["killed", "frozen"])
    def test_the_old_leaders_attempt_arrives_before_the_new_leaders(self, cluster, target, failure):
        old, new = target.hold(is_attempt), target.hold(is_attempt)
        load = target.start_load()
        old.wait()
        with self.without_leader(cluster, failure):
            new.wait()
            old.release()
            assert new.deliver().status == 409
            new.release()
            assert load.outcome() == "committed"
        assert target.table().current_snapshot().snapshot_id == old.wait().snapshot["snapshot-id"]
        target.check()

    def test_a_new_leader_needs_a_fence_although_it_was_only_denied(self, cluster, target):
        attempt = target.hold(is_attempt)
        target.fail(is_attempt, error_response(403))
        load = target.start_load()
        attempt.wait()
        with self.without_leader(cluster, "killed"):
            assert load.outcome() == "aborted"
        assert attempt.deliver().status == 409
        target.check(missing=[load.file])

    def test_a_cancellation_and_a_doubt_survive(self, cluster, new_target):
        cancelled, doubtful = (new_target(cluster.follower()).preload() for _ in range(2))
        doubtful.lose(is_attempt, is_applied=True, then=doubtful.rename)
        doubtful_load = doubtful.start_load()
        doubtful_load.assert_in_doubt()
        attempt, fence = cancelled.hold(is_attempt), cancelled.hold(is_fence)
        cancelled_load = cancelled.start_load()
        attempt.wait()
        cancelled_load.kill()
        fence.wait()
        with self.without_leader(cluster, "killed"):
            assert cancelled_load.outcome() == "cancelled"
            assert doubtful_load.job()["phase"] == "in_doubt"
            doubtful.iceberg.rename_table(f"{doubtful.name}_renamed", doubtful.name)
            assert doubtful_load.outcome() == "committed"
        cancelled.check(missing=[cancelled_load.file])
        doubtful.check()


class TestRestore:
    @pytest.fixture
    def cluster(self, new_cluster):
        with new_cluster(1) as cluster:
            wait_for((cluster.warehouse / "_stevedore/checkpoints").exists)
            yield cluster

    def test_the_ledger_includes_loads_after_the_backup(self, cluster, new_target):
        leader = cluster.leader()
        before, both, after, fenced, cleared = targets = [new_target(leader) for _ in range(5)]
        for target in (before, both, fenced, cleared):
            target.preload()
        leader.back_up()
        attempt = fenced.hold(is_attempt)
        load = fenced.start_load()
        attempt.wait()
        load.kill()()
        cleared.sql(f"ALTER TABLE {cleared.full_name} CLEAR LOAD HISTORY")
        cleared.other_ids = ids_of(cleared.files)
        assert cleared.copy() == cleared.files
        for target in (both, both, after):
            target.preload()
        both.compact_and_expire()
        leader.kill()
        cluster.restore()
        for target in targets:
            target.check(missing=[load.file] if target is fenced else [])

    # ADBC cannot close a cursor whose server was killed.
    @pytest.mark.filterwarnings("ignore:.*Cursor.__del__:pytest.PytestUnraisableExceptionWarning")
    def test_commits_in_flight_are_not_repeated(self, cluster, new_target):
        leader = cluster.leader()
        first_load = new_target(leader)
        applied, resolved, delayed, overtaken, racing = (new_target(leader).preload() for _ in range(5))
        leader.back_up()
        attempts = {}
        for target in (first_load, applied, resolved, delayed, overtaken, racing):
            attempts[target] = target.hold(is_attempt)
            target.start_load()
            attempts[target].wait()
        for target in (first_load, applied, resolved):
            assert attempts[target].deliver().status == 200
        leader.kill()
        cluster.restore()
        gc.collect()

        resolved.sql(f"RESOLVE TABLE {resolved.full_name}")
        assert attempts[delayed].deliver().status == 200
        for target in (first_load, applied, resolved, delayed):
            target.check()

        overtaken.check(missing=overtaken.files[-1:], redeliver=False)
        assert attempts[overtaken].deliver().status == 409

        # The old attempt arrives when the restored cluster is about to commit the same file.
        with leader.pause("external-record") as wait_for_arrival:
            result = in_background(racing.copy)
            wait_for_arrival()
            assert attempts[racing].deliver().status == 200
        with fails("received an earlier commit"):
            result()
        racing.check()
