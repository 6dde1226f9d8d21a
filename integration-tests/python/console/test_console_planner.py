"""The CLI, the console and SQL plan a load alike, and notice each other's loads of a local file."""

import hashlib
import re
import subprocess

import pytest

from stevedore_server import binary
from support.console_fixture import Console
from support.coordinator_cluster import wait_for

ORDERS = "id,name\n1,Ada\n2,Grace\n"
FILES = {
    "regional": {"a.csv": "day;price\n31.01.2024;1,50\n01.02.2024;2,25\n"},
    "late_type": {"a.csv": "id,v\n" + "1,2\n" * 2000 + "1,2.5\n"},
    "reordered": {"a.csv": ORDERS, "b.csv": "name,id\nAlan,3\n"},
    "wrapped": {"a.json": '{"items": [{"id": 1, "v": "a"}, {"id": 2, "v": "b"}]}'},
}


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    with Console(tmp_path_factory.mktemp("console")) as console:
        yield console


@pytest.fixture
def local(console):
    """A directory that the server reads in place."""
    return console.files


def load(console, folder, files, table, *flags, status=0):
    folder.mkdir(exist_ok=True)
    for name, text in files.items():
        (folder / name).write_text(text)
    command = [binary(), "load", "--addr", console.server.address, folder, "--into", table, *flags]
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ran.returncode == status, ran.stderr
    return ran


def plan_query(stage, table, more=""):
    return f"SELECT * FROM plan_load(location => '@{stage}/', table_name => '{table}'{more})"


def from_first_list(statement):
    return re.sub(r"\s", "", statement[statement.index("(") :]).rstrip(";")


def copy(table, location):
    return f"COPY INTO {table} FROM '{location}' FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)"


@pytest.mark.parametrize("table", FILES)
def test_all_clients_propose_the_same(console, local, table):
    stage = console.stage(FILES[table])
    (plan,) = console.sql(plan_query(stage, table))
    proposal = console.api.get(f"stages/{stage}/proposal", table=table)
    create = load(console, local / table, FILES[table], table, "--dry-run").stdout.splitlines()[0]
    load(console, local / table, {}, table)
    (job,) = console.sql(f"SELECT statement FROM system.jobs WHERE statement LIKE 'COPY INTO _{table}%'")
    assert from_first_list(plan["create_table"]) == from_first_list(proposal["setup"][0]) == from_first_list(create)
    # Only the CLI's statement never runs for later files, so it may accept those that lack a column.
    own_options = " ON_WARNING = ABORT EXCEPT (missing_columns) ON_CHANGE = ERROR"
    assert from_first_list(plan["copy_into"]) == from_first_list(proposal["load"])
    assert from_first_list(plan["copy_into"] + own_options) == from_first_list(job["statement"])
    assert plan["notes"].splitlines() == proposal["notes"]


PEOPLE = ["Ada Lovelace", "Grace Hopper", "Alan Turing", "Tony Hoare"]
# The files, and what shows that their peculiarity has reached the definitions.
FEEDS = {
    "amounts": ({"a.csv": "id,price,age,note\n1,10.50,NA,\n2,7.25,31,\n"}, "DECIMAL(18, 2)"),
    "daily": ({f"2026-03-0{day}.csv": f"id\tname\n{day}\tAda\n" for day in (1, 2, 3)}, "IDLE_ALERT_AFTER"),
    "marked": ({"run/part-0.csv": ORDERS, "run/_SUCCESS": ""}, "MARKER_FILE"),
    "reserved": ({"a.ndjson": '{"id": 1, "_file": "x"}\n'}, "ALIASES ('_file')"),
    "partial": ({"a.csv": ORDERS, "b.csv": "id,name,floor\n3,Alan,2\n"}, "DEFAULT NULL"),
    "renamed": (
        {
            f"{name}.csv": f"id,x,y,{field}\n" + "".join(f"{n},1,2,{PEOPLE[n % 4]}\n" for n in range(first, first + 20))
            for name, field, first in [("a", "full name", 0), ("b", "full_name", 20)]
        },
        "ALIASES ('full name')",
    ),
}


@pytest.mark.parametrize("feed", FEEDS)
def test_a_proposed_pipe_is_the_one_that_init_writes(console, tmp_path, feed):
    files, clause = FEEDS[feed]
    stage = console.stage(files)

    def take_definitions(pipe):
        shown = [console.sql(f"SHOW CREATE {name}")[0] for name in (f"TABLE {feed}", f"PIPE {pipe}")]
        console.sql(f"DROP PIPE {pipe}")
        console.sql(f"DROP TABLE {feed}")
        text = " ".join(list(row.values())[1] for row in shown)
        return text.replace(pipe, "p").replace('"', "")

    proposal = console.api.get(f"stages/{stage}/proposal", table=feed, mode="continuous")
    console.api.post("statements", sql=";\n".join([*proposal["setup"], proposal["load"]]))
    proposed = take_definitions(proposal["pipe"])
    for arguments in (["init", f"@{stage}/", "--into", feed, "--kind", "append", "--output", "."], ["apply", "."]):
        subprocess.run([binary(), *arguments, "--addr", console.server.address], cwd=tmp_path, check=True)
    assert proposed == take_definitions(f"default_{feed}")
    assert clause in proposed and "enable_schema_evolution = 'true'" in proposed


def test_a_proposed_pipe_follows_the_choices_of_the_form(console):
    stage = console.stage({"a.csv": ORDERS}, "COPY_OPTIONS = (SETTLE_TIME = 0 SECOND)")
    request = {"table": stage, "mode": "continuous", "on_error": "keep", "on_change": "replace"}
    proposal = console.api.get(f"stages/{stage}/proposal", **request)
    console.api.post("statements", sql=";\n".join([*proposal["setup"], proposal["load"]]))
    wait_for(lambda: console.ids(stage) == [1, 2] or None)
    again = console.api.get(f"stages/{stage}/proposal", **request)
    assert (again["setup"], again["pipe"]) == ([], proposal["pipe"])
    console.write(stage, {"a.csv": "id,name,floor\n3,Alan,2\n4,Tony\n"})
    wait_for(lambda: console.ids(stage) == [3] or None)
    assert console.sql(f"SELECT floor FROM {stage}") == [{"floor": 2}]
    assert console.sql(f"SELECT line FROM {stage}_rejects") == [{"line": 3}]


def test_a_plan_uses_the_remembered_format(console):
    for files in (FILES["regional"], {"b.csv": "day;price\n03/04/2024;1\n"}):
        (plan,) = console.sql(plan_query(console.stage(files), "prices"))
        for statement in filter(None, (plan["create_table"], plan["copy_into"])):
            console.sql(statement)
    assert console.sql("SELECT max(day)::VARCHAR AS day FROM prices") == [{"day": "2024-04-03"}]


def test_a_plan_has_the_privileges_of_its_caller(tmp_path):
    with Console(tmp_path, accounts=True) as console:
        stage = console.stage({"a.csv": ORDERS})
        console.sql("CREATE TABLE private (secret INT)")
        query = plan_query(stage, "private")
        assert stage in console.user().error("POST", "statements", sql=query)["message"]
        assert "CREATE TABLE" in str(console.user(f"READ ON STAGE {stage}").post("statements", sql=query))
        assert console.sql(query)[0]["create_table"] is None


@pytest.mark.parametrize("argument", ["files", "on_change", "on_error", "types", "client", "file_type", "file_format"])
def test_an_invalid_argument_is_refused(console, argument):
    query = plan_query(console.stage({"a.csv": ORDERS}), "t", f", {argument} => 'x'")
    assert console.api.error("POST", "statements", sql=query)["kind"] == "invalid_input"


def test_the_cli_refuses_swapped_fields(console, tmp_path):
    ran = load(console, tmp_path, {"a.csv": "1,Ada\n2,Bob\n", "b.csv": "Cyd,3\nDan,4\n"}, "swapped", status=1)
    assert "have numbers in different fields" in ran.stderr and "--header=no" in ran.stderr


@pytest.mark.parametrize(
    ("name", "text", "remedy"),
    [
        ("a.csv", "id,v\n" + "1,2\n" * 300_000 + "1,2.5\n", "was recreated"),
        ("a.ndjson", '{"id":1}\n' * 130_000 + '{"v":2.5}\n', "added 'v'"),
    ],
    ids=["type", "field"],
)
def test_the_cli_adapts_the_table_if_its_sample_was_too_small(console, tmp_path, name, text, remedy):
    table = name.replace(".", "_")
    assert remedy in load(console, tmp_path, {name: text}, table).stderr
    assert console.sql(f"SELECT max(v) AS v FROM {table}") == [{"v": 2.5}]


@pytest.mark.parametrize("table", ["in_place", "uploaded"])
def test_an_upload_and_its_local_original_do_not_both_load(console, local, tmp_path, table):
    def load_upload(name, text):
        console.api.put("stages/~/files", text.encode(), path=f"{table}/{name}")
        return str(console.api.load(copy(table, f"@~/{table}/{name}")))

    folder, warning = local / table if table == "in_place" else tmp_path, "same content was loaded"
    load(console, folder, {"a.csv": ORDERS, "b.csv": "id,name\n3,x\n"}, table)
    assert warning in load_upload("a.csv", ORDERS)
    assert warning not in load_upload("b.csv", "id,name\n4,x\n")
    assert warning not in load_upload("c.csv", "id,name\n5,x\n")
    assert warning in load(console, folder, {"c.csv": "id,name\n5,x\n"}, table, status=1).stderr
    (folder / "c.csv").unlink()
    assert "changed" in load(console, folder, {"b.csv": "id,name\n66,x\n"}, table, status=1).stderr
    assert console.ids(table) == [1, 2, 3, 4, 5]


def test_an_upload_fails_if_its_file_was_claimed_or_loaded_in_place_meanwhile(console, local):
    (file := local / "race.csv").write_text(ORDERS)
    of_path, of_content = (hashlib.sha256(text.encode()).hexdigest() for text in (str(file), ORDERS))
    upload = f"stevedore-load/{of_path[:16]}.{of_content[:32]}.race.csv"
    console.api.put("stages/~/files", ORDERS.encode(), path=upload)
    console.sql("CREATE TABLE race (id INT, name VARCHAR)")
    with console.pause("lease"):
        first = console.api.post("loads", sql=copy("race", f"fs://{file}"))
        wait_for(lambda: console.api.get(f"loads/{first['id']}")["files_total"])
        assert "two jobs started" in str(console.api.load(copy("race", f"@~/{upload}")))
    console.api.get(f"loads/{first['id']}", wait=30)
    assert "two jobs started" in str(console.api.load(copy("race", f"@~/{upload}")))
    assert console.ids("race") == [1, 2]
