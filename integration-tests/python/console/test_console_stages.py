"""The API behind the Stages pages: directories, previews, and proposed statements, which are run."""

import gzip
import io
from urllib.parse import quote

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from support.console_fixture import Console
from support.coordinator_cluster import fails, wait_for
from support.mocks.cloud_mocks import serving

ORDERS = "id,name\n1,Ada\n2,Grace\n"
SWAPPED = "name,id\nAlan,3\n"


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    with Console(tmp_path_factory.mktemp("console")) as console:
        yield console


def route(stage, resource):
    return f"stages/{quote(stage, safe='')}/{resource}"


def load(console, stage, **request):
    """Runs a proposal, repeats its load, and returns it."""
    proposal = console.api.get(route(stage, "proposal"), **request)
    for statement in proposal["setup"] + [proposal["load"]] * 2:
        console.sql(statement)
    return proposal


def rows(console, table):
    return [tuple(row.values()) for row in console.sql(f"SELECT * FROM {table} ORDER BY 1")]


def paths(console, stage, **query):
    pages = console.api.pages(route(stage, "files"), **query)
    return [[entry["path"] for entry in page["directories"] + page["files"]] for page in pages]


def parquet(**columns):
    pq.write_table(pa.table(columns), content := io.BytesIO())
    return content.getvalue()


def test_a_directory_is_listed_by_page_and_prefix(console):
    stage = console.stage(dict.fromkeys(["in/_a", "in/b/deep/1", "in/b2", "top"], "12345"))
    assert paths(console, stage, path="in/", limit=2) == [["in/b/", "in/_a"], ["in/b2"]]
    page = console.api.get(route(stage, "files"), path="in/b")
    assert page["directories"] == [{"name": "b", "path": "in/b/"}]
    assert [(file["name"], file["size"]) for file in page["files"]] == [("b2", 5)]
    assert page["files"][0]["modified_on"]
    assert "invalid path" in console.api.error("GET", route(stage, "files"), path="../")["message"]


def test_the_files_that_a_url_names_are_listed_and_loaded(console):
    with serving(lambda _: (200, {}, ORDERS.encode())) as web:
        console.sql(f"CREATE STAGE web URL = '{web.url}/in/web[1-3].csv'")
        assert paths(console, "web", limit=2) == [["web1.csv", "web2.csv"], ["web3.csv"]]
        assert not console.api.get("stages/web/files")["writable"]
        load(console, "web", path="web2.csv")
    assert len(rows(console, "web2")) == 2


@pytest.mark.parametrize(("stage", "table"), [("~", "own"), ("""It's <b>"A.B\"""", """It's "T\"""")])
def test_any_name_selects_exactly_its_file(console, stage, table):
    def quoted(name):
        return '"' + name.replace('"', '""') + '"'

    if stage != "~":
        console.sql(f"CREATE STAGE {quoted(stage)}")
    path = """_in [1]/_it's "<i>" (a+b)*?{x}.csv"""
    console.api.put(route(stage, "files"), ORDERS.encode(), path=path)
    console.api.put(route(stage, "files"), b"id,name\n9,old\n", path=f"{path}.bak")
    assert paths(console, stage, path="_in [1]/") == [[path, f"{path}.bak"]]
    assert console.api.get(route(stage, "preview"), path=path)["rows"]["rows"] == [["1", "Ada"], ["2", "Grace"]]
    load(console, stage, path=path, database="New One", table=table)
    assert rows(console, f'"New One".{quoted(table)}') == [(1, "Ada"), (2, "Grace")]


def test_a_preview_has_the_format_the_types_and_twenty_rows(console):
    stage = console.stage({"a.txt": "id;day\n" + "1;31.01.2024\n" * 30, "b.ndjson": '{"a":1}\n{"a":2}\n{"a":\n'})
    preview = console.api.get(route(stage, "preview"), path="a.txt")
    assert "FIELD_DELIMITER = ';'" in preview["file_format"]
    assert preview["columns"] == [{"name": "id", "data_type": "BIGINT"}, {"name": "day", "data_type": "DATE"}]
    assert (len(preview["rows"]["rows"]), preview["rows"]["truncated"], preview["confidence"]) == (20, True, "sure")
    stated = console.api.get(route(stage, "preview"), pattern="a.*", file_format="PARSE_HEADER = false")
    assert stated["rows"]["rows"][0] == ["id", "day"]
    broken = console.api.get(route(stage, "preview"), path="b.ndjson")
    assert broken["columns"]
    assert "line 3" in broken["error"]["message"]
    for query, message in [
        ({"path": "a"}, "file not found"),
        ({"path": "none/"}, "no data file"),
        ({"pattern": "*.txt"}, "PATTERN"),
        ({"path": "a.txt", "file_format": "COLOR = 1"}, "COLOR"),
    ]:
        assert message in console.api.error("GET", route(stage, "preview"), **query)["message"]


SAME_AS_CLI: dict[str, dict[str, str | bytes]] = {
    "column order": {"a.csv": ORDERS, "b.csv.gz": gzip.compress(SWAPPED.encode()), "_SUCCESS": "x"},
    "late type": {"a.csv": "id,amount\n" + "1,2\n" * 1500 + "2,2.5\n"},
    "no header": {"day=2024-01-31/a.tsv": "1\t007\n2\t008\n"},
    "wrapped JSON": {"a.json": '{"count": 2, "items": [{"id": 1}, {"id": 2, "tags": [1]}]}'},
    "Parquet": {"a.parquet": parquet(id=[1], name=["w"]), "b.parquet": parquet(name=["x"], id=[2])},
}


@pytest.mark.parametrize("case", SAME_AS_CLI)
def test_a_proposal_loads_what_the_cli_loads(console, case):
    stage = console.stage(SAME_AS_CLI[case])
    assert console.api.get(route(stage, "preview"))["error"] is None
    load(console, stage)
    result = console.server.load(console.files / stage, "--into", f"{stage}_cli")
    assert result.returncode == 0, result.stderr
    assert console.sql(f"DESC {stage}") == console.sql(f"DESC {stage}_cli")
    assert rows(console, stage) == rows(console, f"{stage}_cli")


def test_a_proposal_for_files_with_different_columns_loads_once_a_column_is_optional(console):
    stage = console.stage({"a.parquet": parquet(id=[1]), "b.parquet": parquet(name=["x"], id=[2])})
    with fails("missing_columns.*MODIFY COLUMN name NULL DEFAULT NULL"):
        load(console, stage)
    console.sql(f"ALTER TABLE {stage} MODIFY COLUMN name NULL DEFAULT NULL")
    load(console, stage)
    assert rows(console, stage) == [(1, None), (2, "x")]


@pytest.mark.parametrize("odd", [{"b.csv": "id;name\n3;Alan\n"}, {"b.csv": "3,Alan\n4,Tony\n"}, {"a.json": '{"x":1}'}])
def test_files_that_differ_get_an_error_with_a_working_pattern(console, odd):
    stage = console.stage({f"a{n}.csv": ORDERS.replace("1", f"1{n}") for n in range(5)} | odd)
    error = console.api.error("GET", route(stage, "proposal"))
    assert f"'{next(iter(odd))}'" in error["message"]
    if "PARSE_HEADER = FALSE" not in error["hint"]:
        load(console, stage, pattern=error["hint"].split("a pattern such as ")[1])
        assert len(rows(console, stage)) == 10


def test_a_stage_format_applies_unless_it_would_swap_columns(console):
    files = {"a.csv": "first,last\nAda,Lovelace\n", "b.csv": "last,first\nHopper,Grace\n"}
    stage = console.stage(files, "FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1) COPY_OPTIONS = (FORCE = TRUE)")
    assert "than the first file" in console.api.error("GET", route(stage, "proposal"))["message"]
    load(console, stage, path="a.csv", table=stage)
    error = console.api.error("GET", route(stage, "proposal"), path="b.csv", table=stage)
    load(console, stage, file_format=error["hint"].split("use ")[1])
    assert rows(console, stage) == [("Ada", "Lovelace"), ("Grace", "Hopper")]


def test_files_that_are_read_by_position_must_agree(console):
    stage = console.stage({"a.csv": "1,a\n2,b\n", "b.csv": "c,3\nd,4\n"})
    assert "numbers in different fields" in console.api.error("GET", route(stage, "proposal"))["message"]
    assert console.api.get(route(stage, "proposal"), file_format="PARSE_HEADER = FALSE")["load"]
    stage = console.stage({"a.csv": ORDERS, "b.csv": "3,Alan\n4,Tony\n"}, "FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1)")
    assert "share no column" in console.api.error("GET", route(stage, "proposal"))["message"]


def test_a_pipe_for_a_file_with_unrelated_neighbors_needs_a_pattern(console):
    stage = console.stage({"orders1.csv": ORDERS, "items.csv": "sku,color\n5,red\n"})
    request = {"path": "orders1.csv", "mode": "continuous"}
    pattern = console.api.error("GET", route(stage, "proposal"), **request)["hint"].split("such as ")[1]
    assert "'orders[0-9]+[.]csv'" in console.api.get(route(stage, "proposal"), **request, pattern=pattern)["load"]


def test_the_pattern_for_a_mixed_directory_selects_one_kind(console):
    stage = console.stage({"a.csv": ORDERS, "b.json": '{"x":1}', "c.parquet": parquet(id=[1]), "d.tsv": "1\t2\n"})
    assert console.api.error("GET", route(stage, "preview"))["hint"].endswith("such as .*[.]csv")


def test_the_files_of_a_series_get_the_same_table(console):
    names = ["in/Sales_2026-03-01T10.csv", "sales/2026/03-01.csv", "sales/day=1/part-0-c0.csv", "2026 sales (2).csv"]
    stage = console.stage(dict.fromkeys(names, ORDERS))
    assert {console.api.get(route(stage, "proposal"), path=name)["table"] for name in names} == {"sales"}


def test_a_corrected_file_replaces_its_rows_on_request(console):
    stage = console.stage({"a.csv": ORDERS}, "COPY_OPTIONS = (ON_CHANGE = APPEND)")
    load(console, stage)
    console.write(stage, {"a.csv": SWAPPED})
    with fails("ON_CHANGE"):
        load(console, stage)
    assert len(rows(console, stage)) == 2
    load(console, stage, on_change="replace")
    assert rows(console, stage) == [(3, "Alan")]


def test_an_existing_table_is_loaded_by_name_with_its_format_and_keeps_rejects(console):
    later = "day,id,extra\n01/02/2024,2,x\n01/02/2024,three,x\n"
    stage = console.stage({"Visits.csv": "id,day\n1,31/01/2024\n", "later.csv": later})
    assert not load(console, stage, path="Visits.csv")["table_exists"]
    proposal = load(console, stage, path="later.csv", table="visits", on_error="keep")
    assert (proposal["table_exists"], proposal["setup"]) == (True, [])
    assert 'the table has no column for "extra" VARCHAR' in proposal["notes"]
    assert [(str(day), extra) for _, day, extra in rows(console, "visits")] == [
        ("2024-01-31", None),
        ("2024-02-01", "x"),
    ]
    assert console.sql("SELECT line FROM visits_rejects") == [{"line": 3}]


def test_a_pipe_for_a_file_watches_its_extension_and_replaces_no_other_pipe(console):
    files = dict.fromkeys(["in/feed.csv", "in/feed.csv.bak", "in/sub/feed.csv"], ORDERS)
    stage = console.stage(files, "COPY_OPTIONS = (SETTLE_TIME = 0 SECOND)")
    request = {"path": "in/feed.csv", "mode": "continuous", "on_error": "keep"}
    proposal = console.api.get(route(stage, "proposal"), **request)
    console.write(stage, {"in/next.csv": SWAPPED + "Tony,four\n"})
    for statement in proposal["setup"] + [proposal["load"].replace(" AS\n", " MAX_DELAY = 0 SECOND AS\n")] * 2:
        console.sql(statement)
    wait_for(lambda: len(rows(console, "feed")) >= 3 or None)
    assert rows(console, "feed") == [(1, "Ada"), (2, "Grace"), (3, "Alan")]
    assert len(rows(console, "feed_rejects")) == 1
    assert console.api.get(route(stage, "proposal"), **request)["pipe"] == "feed_pipe"
    assert load(console, stage, path="in/sub/feed.csv", mode="continuous")["pipe"] == "feed_pipe_2"


def test_privileges_and_the_audit_log_are_those_of_list(tmp_path):
    with Console(tmp_path, accounts=True) as console:
        stage = console.stage({"a.csv": ORDERS})
        user = console.user()
        for resource in ("files", "preview", "proposal"):
            assert user.error("GET", route(stage, resource))["kind"] == "not_found"
        console.sql(f"GRANT READ ON STAGE {stage} TO USER {user.user}")
        assert console.api.get(route(stage, "files"))["writable"]
        assert not user.get(route(stage, "files"), path="a.c")["writable"]
        assert len(user.get(route(stage, "proposal"))["setup"]) == 1
        console.api.put("stages/~/files", b"1", path="private")
        assert user.get("stages/~/files")["files"] == []
        records = console.sql(f"SELECT * FROM system.audit_log WHERE objects LIKE '%@{stage}/a.c%'")
        assert [(record["user"], record["action"]) for record in records] == [(user.user, "LIST")]
