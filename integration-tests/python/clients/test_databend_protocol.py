"""Databend's HTTP protocol request by request: retries, limits, expiry, bad input."""

import json

import pyarrow
import pytest

from stevedore_server import run
from support.databend_clients import ENDLESS, Http, refusal, wait_until

ONE_ROW_A_PAGE = {"max_rows_per_page": 1, "wait_time_secs": 100}


@pytest.fixture
def http(server, database):
    """Of a user whom no other test has."""
    return Http(server, (database, ""))


@pytest.fixture
def table(connection, database):
    run(connection, "CREATE TABLE t (id BIGINT)")
    return f"{database}.t"


def lasting(seconds):
    return {"settings": {"http_handler_result_timeout_secs": str(seconds)}}


def test_a_repeated_query_id_is_a_retry(http, table):
    for query_id in ("first", "first", "second"):
        assert http.start(f"INSERT INTO {table} VALUES (1)", query_id)["data"] == [["1"]]
        headers = {
            "X-DATABEND-QUERY-ID": query_id,
            "X-DATABEND-SQL": f"INSERT INTO {table} FROM @_databend_load FILE_FORMAT = (TYPE = CSV)",
        }
        loaded = http.send("PUT", "/v1/streaming_load", headers=headers, files={"upload": b"10\n"})
        assert loaded.json()["stats"] == {"rows": 1, "bytes": 3}
    assert http.data(f"SELECT sum(id) FROM {table}") == [["22"]]


def test_only_the_latest_page_can_be_fetched_again(http):
    first = http.start(ENDLESS, "paged", pagination=ONE_ROW_A_PAGE)
    assert http.start(ENDLESS, "paged", pagination=ONE_ROW_A_PAGE) == first
    assert "in use by another statement" in http.start("SELECT 1", "paged")["error"]["message"]
    assert [http.send("GET", first["next_uri"]).json()["data"] for _ in range(2)] == [[["1"]]] * 2
    assert [http.send("GET", f"/v1/query/paged/page/{n}").status_code for n in (0, 3, 2)] == [404, 404, 200]
    assert http.send("GET", first["stats_uri"]).json()["stats"]["result_progress"]["rows"] == 3
    assert http.send("GET", first["final_uri"]).json()["next_uri"] is None
    assert http.send("GET", "/v1/query/paged/page/3").status_code == 404


def test_wide_rows_make_short_pages(http):
    pages = http.pages_from(http.start("SELECT repeat('x', 100000) FROM numbers(100)"))
    assert [len(page["data"]) for page in pages] == [42, 42, 16]


def test_a_result_expires_unless_heartbeats_name_it(http, connection):
    kept, left = (http.start(f"{ENDLESS} AS {name}", name, session=lasting(8)) for name in ("kept", "unfetched"))

    def beat(*ids):
        return http.send("POST", "/v1/session/heartbeat", json={"node_to_queries": {kept["node_id"]: ids}}).json()

    wait_until(lambda: beat("kept") and not run(connection, "SHOW PROCESSLIST LIKE '%unfetched%'"))
    assert beat("kept", "unfetched") == {"queries_to_remove": ["unfetched"]}
    gone = http.send("GET", left["next_uri"])
    assert gone.status_code == 404 and "expired" in gone.text
    assert http.send("GET", kept["next_uri"]).json()["data"]


def test_results_that_nobody_reads_hold_up_no_other_and_are_limited(http, server):
    wide = "SELECT repeat('x', 100) FROM numbers(1000000000)"
    statements = [wide] * 12 + ["SHOW SETTINGS"] * 116
    opened = [http.start(sql, pagination=ONE_ROW_A_PAGE, session=lasting(600)) for sql in statements]
    assert all(page["data"] for page in opened)
    assert "too many open results" in http.start("SELECT 1")["error"]["message"]
    assert Http(server).data("SELECT 1") == [["1"]]
    for page in opened:
        http.send("POST", page["final_uri"])
    assert http.data("SELECT 1") == [["1"]]


@pytest.mark.parametrize("change", ["", "INSERT INTO t "])
def test_a_kill_stops_what_has_given_no_row_yet(http, database, table, change):
    sql = f"{change}{ENDLESS} WHERE number % 7 = 8"
    first = http.start(sql, pagination={"wait_time_secs": 0}, session={"database": database})
    assert first["state"] == "Running"
    assert http.send("POST", first["kill_uri"]).ok
    assert http.pages_from(first)[-1]["error"]["code"] == 1043


@pytest.mark.parametrize("change", ["", "INSERT INTO t "])
def test_columns_are_told_before_the_first_row(http, database, table, change):
    """Until then bendsql does not heed Ctrl-C."""
    session = {"database": database}
    pages = [http.start(f"{change}{ENDLESS} WHERE number % 7 = 8", pagination={"wait_time_secs": 1}, session=session)]
    while not pages[-1]["schema"] and len(pages) < 60:
        pages.append(http.send("GET", pages[-1]["next_uri"]).json())
    assert http.send("POST", pages[-1]["kill_uri"]).ok
    assert pages[-1]["state"] == "Running"
    assert pages[-1]["schema"] == http.start(f"{change}SELECT * FROM numbers(1)", session=session)["schema"] != []


def test_a_change_goes_on_when_its_client_leaves(http, table):
    first = http.start(f"INSERT INTO {table} VALUES (1)", pagination={"wait_time_secs": 0})
    http.send("POST", first["final_uri"])
    wait_until(lambda: http.data(f"SELECT * FROM {table}"))


def test_a_client_that_believes_in_a_transaction_never_runs_outside_of_it(http, table):
    session = http.start("BEGIN")["session"]
    assert session["txn_state"] == "Active"
    insert = f"INSERT INTO {table} VALUES (1)"
    assert http.start(insert, session=session | {"internal": None})["error"]["code"] == 5111
    assert http.start("SELECT nothing", session=session)["session"]["txn_state"] == "Fail"
    assert http.start("ROLLBACK", session=session)["session"]["txn_state"] == "AutoCommit"
    assert http.start(insert, session=session)["state"] == "Failed"
    assert http.data(f"SELECT * FROM {table}") == []


def test_arrow_comes_to_those_who_ask(http):
    request = {"sql": "SELECT 7 AS n", "arrow_result_version_max": 2, "pagination": {"wait_time_secs": 100}}
    answer = http.send("POST", "/v1/query", json=request, headers={"Accept": "application/vnd.apache.arrow.stream"})
    found = pyarrow.ipc.open_stream(answer.content).read_all()
    assert found.to_pylist() == [{"n": 7}]
    assert json.loads(found.schema.metadata[b"response_header"])["state"] == "Succeeded"


def test_settings_and_parameters_that_the_python_driver_does_not_show(http):
    assert "no effect" in http.start("SET max_threads = 1")["warnings"][0]
    assert "no effect" in http.start("SELECT 1", session={"settings": {"max_threads": "1"}})["warnings"][0]
    assert http.data("SELECT NULL", session={"settings": {"format_null_as_str": "1"}}) == [["NULL"]]
    assert http.data("SELECT ?, ?", params=[[1, -2], {"a": "'"}]) == [["[1,-2]", '{"a":"\'"}']]


def test_bad_requests_are_told_what_is_wrong(http):
    assert refusal(http.send("POST", "/v1/query", json={"sql": " " * 100_000_000})) == (413, 1006)
    assert refusal(http.send("POST", "/v1/query", data='{"sql": "SELECT 1"}')) == (415, 1006)
    assert refusal(http.send("POST", "/v1/query", data=b"\xff{")) == (400, 1006)
    assert refusal(http.send("GET", "/v1/discovery_nodes")) == (404, 1002)
    for sql, fields, message in [
        ("SELECT 1", {"query_id": "a/b"}, "a query id must consist of"),
        ("SELECT 1", {"session": {"internal": "x"}}, "'internal'"),
        ("SELECT 1", {"session": {"catalog": "hive"}}, "catalog 'hive'"),
        ("SELECT 1", {"session": {"settings": {"tmezone": "UTC"}}}, "unknown setting 'tmezone'"),
        ("SELECT 1", {"session": lasting(0)}, "1 to 3600"),
        ("SELECT ?", {"params": 1}, "'params'"),
        ("SELECT ?, ?", {"params": [1]}, "2 parameters, but 1 values"),
        ("SELECT :a, :b", {"params": {"a": 1}}, "parameter :b"),
        ("SELECT ?", {"params": json.loads("[" * 99 + "]" * 99)}, "levels of nested lists"),
        ("SELECT :a, :a", {"params": {"a": "x" * 600_000}}, "longer than"),
        ("INSERT INTO t VALUES", {"stage_attachment": {"location": "@~/a", "copy_options": {"a b": ""}}}, "'a b'"),
    ]:
        assert message in http.start(sql, **fields)["error"]["message"]


def test_a_bad_upload_leaves_no_file(http):
    stage = {"X-DATABEND-STAGE-NAME": "~"}
    form = stage | {"Content-Type": "multipart/form-data; boundary=b"}
    cut_off = b'--b\r\nContent-Disposition: form-data; name="upload"; filename="a"\r\n\r\n' + b"1\n" * 1000
    for request, message in [
        ({"headers": form, "data": cut_off}, "incomplete"),
        ({"headers": form, "data": b"x" * 6_000_000}, "belong to no file"),
        ({"headers": stage, "files": {"upload": ("../a", b"1")}}, ".."),
        ({"headers": {"X-DATABEND-STAGE-NAME": "nowhere"}, "files": {"upload": b"1" * 9_000_000}}, "stage 'nowhere'"),
        ({"files": {"upload": b"1"}}, "X-DATABEND-STAGE-NAME"),
    ]:
        assert message in http.send("PUT", "/v1/upload_to_stage", **request).json()["error"]["message"]
    for sql, message in [("SELECT 1", "must read"), ("INSERT INTO nowhere FROM @_databend_load", "does not exist")]:
        assert (
            message
            in http.send("PUT", "/v1/streaming_load", headers={"X-DATABEND-SQL": sql}, files={"upload": b"1"}).text
        )
    assert http.data("LIST @~") == []


def test_a_file_of_100_mb_goes_up_and_comes_down_by_a_link(http):
    content = bytes(range(250)) * 400_000
    headers = {"X-DATABEND-STAGE-NAME": "~", "X-DATABEND-RELATIVE-PATH": "in/"}
    assert http.send("PUT", "/v1/upload_to_stage", headers=headers, files={"upload": ("é.bin", content)}).ok
    [[method, _, url]] = http.data("PRESIGN DOWNLOAD @~/in/é.bin")
    is_same = http.send(method, url).content == content
    assert is_same
    assert "is for a download" in http.send("PUT", url, data=b"other").text
    assert refusal(http.send("GET", url[:-8])) == (403, 1063)
    http.data("REMOVE @~/in/")
    assert http.send("GET", url).status_code == 404
    [[_, _, brief]] = http.data("PRESIGN @~/a EXPIRE = 1")
    wait_until(lambda: "has expired" in http.send("GET", brief).text)
