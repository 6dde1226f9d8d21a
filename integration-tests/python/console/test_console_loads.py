"""The API's reports on loads: the list, details, files, retries and activity."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from stevedore_server import run
from support.console_fixture import ADMIN, PASSWORD, Api, Console, Row, numbers
from support.coordinator_cluster import Cluster, fails, wait_for

CSV = "FILE_FORMAT = (TYPE = CSV)"
MIXED: dict[str, str | bytes] = {"a.csv": "1\n2\n", "b.csv": "3\nsecret\n", "c.csv": "x\n", "d.csv": ""}


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    with Console(tmp_path_factory.mktemp("console"), accounts=True) as console:
        yield console


class Target:
    """A new table, and a stage with files for it."""

    def __init__(self, console: Console, files: dict[str, str | bytes]) -> None:
        self.api, self.table, self.stage = console.api, f"t_{next(numbers)}", console.stage(files, CSV)
        self.copy = f"COPY INTO {self.table} FROM @{self.stage}"
        console.sql(f"CREATE TABLE {self.table} (n INT)")

    def loads(self, **query: object) -> list[Row]:
        return [load for page in self.api.pages("loads", table=self.table, **query) for load in page["loads"]]

    def latest(self) -> Row:
        """The details of the newest load, once it has ended."""
        return self.details(wait_for(lambda: next((load for load in self.loads()[:1] if load["ended"]), None)))

    def load(self, options: str = "") -> Row:
        self.api.post("loads", sql=f"{self.copy} {options}")
        return self.latest()

    def details(self, load: Row) -> Row:
        return self.api.get(f"loads/{load['id']}")

    def files(self, load: Row, **query: object) -> list[Row]:
        return [file for page in self.api.pages(f"loads/{load['id']}/files", **query) for file in page["files"]]

    def statuses(self, load: Row, **query: object) -> list[str]:
        return [file["status"] for file in sorted(self.files(load, **query), key=lambda file: file["name"])]


def steps(load: Row) -> list[str]:
    return [step["phase"] for step in load["phases"]]


def test_an_ended_load_keeps_its_phases_workers_and_files(console: Console) -> None:
    target = Target(console, MIXED)
    load = target.load("ON_ERROR = CONTINUE PURGE = TRUE")

    expected = {"phase": "committed", "user": ADMIN, "rows": 3, "rejected_rows": 2, "files_total": 3, "failed_files": 1}
    assert load | expected == load
    assert steps(load) == ["claiming", "waiting", "running", "committing", "purging"]
    assert [(worker["rows"], worker["bytes"], worker["running_slices"]) for worker in load["workers"]] == [(3, 15, 0)]
    assert load["skipped"] == [{"reason": "empty", "files": 1}]
    assert target.statuses(load, limit=1) == ["loaded", "partially_loaded", "failed", "skipped"]
    assert target.statuses(load, limit=1, only_errors=True) == ["partially_loaded", "failed"]
    assert [file["name"] for file in target.files(load) if file["purged"]] == ["a.csv"]


def test_skipped_files_come_last_on_pages_of_any_size(console: Console) -> None:
    target = Target(console, {f"{number}.csv": f"{number}\n" for number in range(5)})
    target.load("MAX_FILES = 3")
    load = target.load()
    files = target.files(load)
    assert [file["skip_reason"] for file in files] == [None] * 2 + ["already_loaded"] * 3
    assert all(target.files(load, limit=limit) == files for limit in (1, 2, 3))


def test_statuses_follow_reverts_and_truncation(console: Console) -> None:
    target = Target(console, {"a.csv": "1\n", "b.csv": "2\n3\n"})
    load = target.load()
    assert load["revert"] == "possible"
    for statement, state, statuses in [
        (f"REVERT FILE 'a.csv' IN {target.table} FORGET", "partly_reverted", ["removed", "loaded"]),
        (f"REVERT FILE 'b.csv' IN {target.table}", "reverted", ["removed", "reverted"]),
        (f"TRUNCATE TABLE {target.table}", "impossible", ["removed", "removed"]),
    ]:
        console.sql(statement)
        assert (target.details(load)["revert"], target.statuses(load)) == (state, statuses)
    assert [(job["kind"], job["rows_deleted"]) for job in target.loads()] == [("revert", 2), ("revert", 1), ("copy", 0)]


def test_the_list_filters_by_state_kind_and_current_name(console: Console) -> None:
    target = Target(console, {"a.csv": "1\n", "b.csv": "2\nx\n"})
    with console.pause("job-step"):
        console.api.post("loads", sql=target.copy)
        [running] = target.loads(state="running")
        assert steps(target.details(running)) == ["claiming"]
        console.api.post(f"loads/{running['id']}/cancel")
    aborted, partial = target.load(), target.load("ON_ERROR = CONTINUE")
    target.load()
    console.sql(f"INSERT INTO {target.table} VALUES (1)")
    console.sql(f'ALTER TABLE {target.table} RENAME TO "new.name"')
    target.table = "new.name"

    assert (aborted["rows"], aborted["error"]["kind"], aborted["revert"]) == (0, "bad_data", "impossible")
    assert target.statuses(aborted) == ["not_loaded", "failed"]
    assert target.statuses(aborted, only_errors=True) == ["failed"]
    assert "ON_CHANGE = REPLACE" in partial["no_retry_reason"]
    assert [load["phase"] for load in target.loads(limit=1)] == ["committed", "committed", "aborted", "cancelled"]
    assert [load["id"] for load in target.loads(state="failed")] == [partial["id"], aborted["id"]]
    assert "insert" in [load["kind"] for load in target.loads(all_kinds=True, database="default")]
    assert target.loads(state="running") == target.loads(database="other") == []
    for path in ("loads", f"loads/{aborted['id']}/files"):
        for name, value in [("limit", "0"), ("page_token", "1.x")]:
            assert name in console.api.error("GET", path, **{name: value})["message"]


def test_task_runs_that_find_nothing_are_hidden_by_default(console: Console) -> None:
    target = Target(console, {})
    console.sql(f"CREATE TASK idle SCHEDULE = 60 MINUTE AS {target.copy}")
    console.sql("EXECUTE TASK idle")
    wait_for(lambda: [load for load in target.loads(all_kinds=True) if load["ended"]] or None)
    assert target.loads() == []


def test_a_retry_has_the_database_settings_and_variables_of_the_original(console: Console) -> None:
    target = Target(console, {"a.csv": "x\n"})
    with console.server.connect({"username": ADMIN, "password": PASSWORD}) as session:
        for statement in (
            "CREATE DATABASE sales",
            "USE sales",
            f"CREATE TABLE {target.table} (t TIMESTAMP, n INT)",
            "SET timezone = 'Asia/Tokyo'",
            "SET VARIABLE x = -3",
        ):
            run(session, statement)
        with fails():
            run(session, f"COPY INTO {target.table} FROM (SELECT $1, 1-$x FROM @{target.stage})")
    console.write(target.stage, {"a.csv": "2024-01-01 12:00:00\n"})
    console.api.post(f"loads/{target.latest()['id']}/retry")
    assert target.latest()["no_retry_reason"] == "the load had no errors"
    assert [(row["t"].hour, row["n"]) for row in console.sql(f"SELECT * FROM sales.{target.table}")] == [(3, 4)]


def test_a_retry_never_forces_a_file_in_twice(console: Console) -> None:
    target = Target(console, MIXED)
    plain, forced = target.load(), target.load("FORCE = TRUE")
    assert forced["retry"]["sql"] == forced["statement"]
    assert "FORCE" in target.load("FORCE = TRUE ON_ERROR = CONTINUE")["no_retry_reason"]
    assert "FORCE" in target.details(forced)["no_retry_reason"]
    assert target.details(plain)["retry"]
    console.sql(f"ALTER STAGE {target.stage} SET COPY_OPTIONS = (FORCE = TRUE)")
    assert "FORCE" in target.details(plain)["no_retry_reason"]


def test_statements_that_cannot_be_reproduced_have_no_retry(console: Console) -> None:
    target = Target(console, MIXED)
    assert "too long" in target.load(f"/* {'long ' * 1000} */ MAX_FILES = 9")["no_retry_reason"]
    user = console.user(f"INSERT ON default.{target.table}", f"READ ON STAGE {target.stage}")
    for source, reason in [
        (f"'{console.url}/missing.csv?signature=1'", "secret"),
        (f"(SELECT current_user() FROM @{target.stage})", "another user"),
        ("@~ FILES = ('missing.csv')", "another user"),
    ]:
        (console.api if reason == "secret" else user).post("loads", sql=f"COPY INTO {target.table} FROM {source} {CSV}")
        assert reason in target.latest()["no_retry_reason"]
    assert user.get(f"loads/{target.latest()['id']}")["retry"]

    console.sql("BEGIN")
    console.sql(f"{target.copy} FILES = ('a.csv')")
    [prepared] = target.loads(state="running")
    statuses = target.statuses(prepared)
    console.sql("ROLLBACK")
    assert (prepared["waits_for"], prepared["rows"], statuses) == ("the COMMIT of its transaction", 2, ["read"])
    assert (target.latest()["rows"], target.statuses(prepared)) == (0, ["not_loaded"])
    assert "transaction" in target.latest()["no_retry_reason"]


def test_a_batch_is_retried_through_its_pipe(console: Console) -> None:
    target = Target(console, {"a.csv": "x\n"})
    target.load()
    console.sql(f'CREATE PIPE "My pipe" MAX_DELAY = 0 AS {target.copy} SETTLE_TIME = 0')
    console.sql('ALTER PIPE "My pipe" REFRESH')
    batch = wait_for(lambda: target.loads(pipe="My pipe", state="failed") or None)[-1]
    assert batch["pipe"] == "My pipe"
    assert wait_for(lambda: target.details(batch)["retry"])["sql"] == 'ALTER PIPE "My pipe" RETRY'
    assert console.user().error("GET", "loads", pipe="My pipe")["status"] == 404
    console.sql('DROP PIPE "My pipe"')
    assert target.details(batch)["no_retry_reason"] == "the pipe was dropped"


def test_a_file_that_fails_again_adds_no_rejected_rows(console: Console) -> None:
    target = Target(console, {"a.csv": "bad\n"})
    for _ in range(3):
        assert target.load("ON_ERROR = SKIP_FILE")["rejected_rows"] == 1
    assert console.user(f"INSERT ON default.{target.table}").get("activity")["total"]["rejected_rows"] == 1


def test_users_see_their_own_loads_and_the_activity_of_their_tables(console: Console) -> None:
    target = Target(console, MIXED)
    foreign = target.load("FILES = ('a.csv')")
    user = console.user(f"INSERT ON default.{target.table}", f"READ ON STAGE {target.stage}")
    user.post("loads", sql=f"{target.copy} FILES = ('b.csv') ON_ERROR = CONTINUE")
    own = target.latest()["id"]

    assert [load["id"] for load in user.get("loads", all_kinds=True)["loads"]] == [own]
    assert [user.error("GET", f"loads/{foreign['id']}{path}")["status"] for path in ("", "/files")] == [404, 404]
    assert user.get(f"loads/{own}")["revert"] == "impossible"
    assert "secret" in user.get(f"loads/{own}/files")["files"][0]["first_error"]
    assert "withheld" in console.user("SUPER ON *.*").get(f"loads/{own}/files")["files"][0]["first_error"]
    assert console.user().get("activity")["total"]["rows"] == 0
    for period, hours in {"hour": 1, "day": 24, "week": 168, "month": 720}.items():
        activity = user.get("activity", period=period)
        assert activity["total"] == {"rows": 3, "bytes": 13, "files": 2, "rejected_rows": 1}
        assert sum(bucket["rows"] for bucket in activity["buckets"]) == 3
        assert len(activity["buckets"]) * activity["bucket_seconds"] == hours * 3600


def test_a_restarted_follower_reports_the_same_as_the_leader(tmp_path: Path) -> None:
    (files := tmp_path / "files").mkdir()
    (files / "a.csv").write_text("1\n2\n")
    with Cluster(tmp_path, 3, files) as cluster:
        leader, follower = cluster.leader(), cluster.follower()
        leader.sql("CREATE TABLE t (n INT)")
        leader.sql(f"COPY INTO t FROM 'fs://{files}/' {CSV}")
        follower.kill()
        follower.start()
        cluster.wait_until_ready()
        first, second = (Api(f"http://127.0.0.1:{node.http_port}") for node in (leader, follower))
        [load] = second.get("loads")["loads"]
        assert first.get(f"loads/{load['id']}") == second.get(f"loads/{load['id']}")
        assert second.get("activity")["total"] == {"rows": 2, "bytes": 4, "files": 1, "rejected_rows": 0}
