"""The notes of loads are stored, and every client returns them."""

import html
import json
import re

import pytest
import requests
from pyarrow import flight

from support.console_fixture import TIMEOUT_SECONDS, Console
from support.coordinator_cluster import wait_for
from support.databend_clients import Http

CSV = "FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)"
DELIVERY = {
    "good.csv": "id\n1\n",
    "wide.csv": "id,surcharge\n2,9\n",
    "mixed.csv": "id\n3\nsecret\n",
    "bad.csv": "id\nx\n",
}
WARNINGS = [("bad.csv", "skipped_file"), ("mixed.csv", "rejected_rows"), ("wide.csv", "unmatched_fields")]
ACCEPT = "ON_ERROR = CONTINUE ON_WARNING = CONTINUE"
AMBIGUOUS = {"a.csv": "id,day\n1,01/02/2024\n2,03/04/2024\n"}


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    with Console(tmp_path_factory.mktemp("warnings")) as console:
        yield console


def table_for(console, files):
    name = console.stage(files, CSV)
    console.sql(f"CREATE TABLE {name} (id INT)")
    return name


def with_footer(console, rows=2):
    """A stage whose note arises only at the end of its file."""
    text = "id\n" + "1\n" * rows + "the end\n"
    return console.stage({"a.csv": text}, "FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE SKIP_FOOTER = 1)")


def stored(console, table, columns="file, code"):
    rows = console.sql(f"""SELECT {columns} FROM system.load_warnings WHERE "table" = '{table}'""")
    return sorted((tuple(row.values()) for row in rows), key=str)


def submit(console, path, **form):
    return requests.post(console.url + path, form, headers={"origin": console.url}, timeout=TIMEOUT_SECONDS).text


def test_a_copy_stores_a_warning_for_each_file(console):
    name = table_for(console, DELIVERY)
    result = console.server.sql_shell("-e", f"COPY INTO {name} FROM @{name} {ACCEPT}")
    assert result.stderr.count("warning[unmatched_fields]:") == 1
    assert stored(console, name) == WARNINGS
    columns = list(console.sql("SELECT * FROM system.load_warnings LIMIT 1")[0])
    assert columns == ["time", "database", "table", "pipe", "job", "file", "code", "message"]


def test_a_pipe_stores_the_same_warnings_and_shows_them_in_its_status(console):
    name = table_for(console, DELIVERY | {"_SUCCESS": "done"})
    copy = f"COPY INTO {name} FROM @{name} {ACCEPT} SETTLE_TIME = 0 SECOND"
    console.sql(f"CREATE PIPE {name} AUTO_INGEST = TRUE MAX_DELAY = 0 AS {copy}")
    wait_for(lambda: len(stored(console, name)) >= 4)
    assert stored(console, name) == [("_SUCCESS", "skipped_name"), *WARNINGS]
    assert stored(console, name, "DISTINCT pipe") == [(name,)]
    wait_for(lambda: "surcharge" in str(console.sql(f"SELECT * FROM system.pipes WHERE name = '{name}'")))


def test_a_failed_load_stores_only_the_file_at_fault_once(console):
    name = table_for(console, {name: DELIVERY[name] for name in ("bad.csv", "good.csv")})
    for _ in range(2):
        console.api.error("POST", "statements", sql=f"COPY INTO {name} FROM @{name}")
    assert stored(console, name) == [("bad.csv", "skipped_file")]


def test_a_transaction_stores_warnings_when_it_commits(console):
    name = table_for(console, DELIVERY)
    for end, expected in (("ROLLBACK", []), ("COMMIT", [("wide.csv", "unmatched_fields")])):
        script = console.api.post("statements", sql=f"BEGIN; COPY INTO {name} FROM @{name}/wide.csv {ACCEPT}; {end}")
        assert "surcharge" in script["results"][1]["notes"][0]
        assert stored(console, name) == expected


def test_a_listing_warns_of_each_file_and_idle_runs_repeat_nothing(console):
    files = {f"{n}.csv": f"id\n{n}\n" for n in range(5)}
    name = table_for(console, files)
    console.sql(f"COPY INTO {name} FROM @{name}")
    copies = {f"copy of {file}": text for file, text in files.items()}
    console.write(name, copies)
    for _ in range(2):
        console.sql(f"COPY INTO {name} FROM @{name} ON_WARNING = SKIP_FILE")
    duplicates = [row for row in stored(console, name) if row[1] == "duplicate_content"]
    assert duplicates == [(file, "duplicate_content") for file in copies]


def test_a_large_load_counts_the_warnings_that_it_cuts(console):
    name = table_for(console, {f"{n}.csv": f"id,extra\n{n},1\nx,1\n" for n in range(1100)})
    console.sql(f"COPY INTO {name} FROM @{name} {ACCEPT}")
    rows = stored(console, name, "code, message")
    assert [code for code, _ in rows] == ["rejected_rows"] * 100 + ["unmatched_fields"] + ["warnings_omitted"] * 2
    assert all("(1000)" in message for _, message in rows[-2:])


def test_statements_that_query_a_stage_store_its_notes(console):
    name = with_footer(console, rows=1)
    merge = f"MERGE INTO {name} t USING (SELECT 2 AS id FROM @{name}) s ON FALSE WHEN NOT MATCHED THEN INSERT *"
    for sql in (f"CREATE TABLE {name} AS SELECT * FROM @{name}", f"INSERT INTO {name} SELECT * FROM @{name}", merge):
        console.sql(sql)
    assert stored(console, name) == [("a.csv", "skipped_lines")] * 3


def test_the_command_and_the_console_store_the_notes_of_detection(console):
    name = console.stage(AMBIGUOUS)
    assert console.server.load(console.files / name, "--into", f"{name}_cli", "--on-warning=continue").returncode == 0
    page = requests.get(f"{console.url}/stages/{name}/load?table={name}", timeout=TIMEOUT_SECONDS).text
    sql, plan = re.search(r'<textarea.*?>(.*?)</textarea>.*?name="plan" value="(.*?)"', page, re.DOTALL).groups()
    submit(console, f"/stages/{name}/load", sql=html.unescape(sql), plan=html.unescape(plan))
    assert wait_for(lambda: stored(console, name)) == stored(console, f"{name}_cli") == [("a.csv", "ambiguous_dates")]


def by_shell(console, sql):
    return console.server.sql_shell("-e", sql).stderr


def by_json_api(console, sql):
    return console.api.post("statements", sql=sql)["results"][0]["notes"]


def by_sql_page(console, sql):
    return submit(console, "/sql", sql=sql)


def by_databend(console, sql):
    http = Http(console.server)
    return [page["warnings"] for page in http.pages_from(http.start(sql))]


def by_adbc(console, sql):
    console.sql(sql)
    return json.loads(console.connection.adbc_connection.get_option("adbc.flight.sql.session.option.last_notes"))


def by_flight(console, sql):
    def field(number, value):
        return bytes([number << 3 | 2, len(value)]) + value

    kind = b"type.googleapis.com/arrow.flight.protocol.sql.CommandStatementQuery"
    descriptor = flight.FlightDescriptor.for_command(field(1, kind) + field(2, field(1, sql.encode())))
    with flight.connect(console.server.address) as client:
        info = client.get_flight_info(descriptor)
        return [
            info.app_metadata,
            *(bytes(chunk.app_metadata or b"") for chunk in client.do_get(info.endpoints[0].ticket)),
        ]


@pytest.mark.parametrize("notes", [by_shell, by_json_api, by_sql_page, by_databend, by_adbc, by_flight])
def test_every_client_returns_notes(console, notes):
    # More rows than the console returns.
    name = with_footer(console, rows=11_000)
    console.sql(f"CREATE TABLE {name} (id INT)")
    for sql in (
        f"SELECT * FROM @{name}",
        f"SELECT * FROM @{name} WHERE id = '2'",
        f"CREATE TABLE {name}_copy AS SELECT * FROM @{name}",
        f"COPY INTO {name} FROM @{name}",
    ):
        assert str(notes(console, sql)).count("footer lines were skipped") == 1, sql
    assert "no file matches" in str(notes(console, f"COPY INTO {name} FROM @{name}/typo/"))


def test_the_file_search_takes_no_name_from_an_error(console):
    name = console.stage({"first.csv": "id,v\n1,a\n", "second.csv": "id;v\n2;b\n"}, CSV)
    console.sql(f"CREATE TABLE {name} (id INT, v VARCHAR) ENABLE_SCHEMA_EVOLUTION = TRUE")
    console.api.error("POST", "statements", sql=f"COPY INTO {name} FROM @{name}")
    names = re.findall(r'"name": "(.*?)"', json.dumps(console.api.get("files", name="second")))
    assert set(names) == {"second.csv"}


def test_messages_need_select_and_name_only_visible_streams(tmp_path):
    with Console(tmp_path, accounts=True) as console:
        name = table_for(console, DELIVERY)
        console.sql(f"CREATE STREAM feed ON TABLE {name}")
        console.sql(f"COPY INTO {name} FROM @{name} {ACCEPT}")
        owner = console.user(f"SELECT, INSERT, DELETE ON default.{name}", f"READ ON STAGE {name}")

        def run(user, sql="SELECT file, message FROM system.load_warnings"):
            return str(user.post("statements", sql=sql))

        replace = f"COPY INTO {name} FROM @{name}/good.csv ON_CHANGE = REPLACE"
        console.write(name, {"good.csv": "id\n10\n"})
        assert "default.feed" in run(console.api, replace) and "default.feed" in run(console.api)
        console.write(name, {"good.csv": "id\n100\n"})
        assert "1 that you cannot read" in run(owner, replace)
        assert "secret" in run(owner) and "feed" not in run(owner)
        seen = run(console.user(f"INSERT ON default.{name}"))
        assert "mixed.csv" in seen and "secret" not in seen
        assert "mixed.csv" not in run(console.user())
