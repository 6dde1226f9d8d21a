"""Programs of Databend's users, each in its own process: dbt, Harlequin, databend-py, an old driver, Node's driver."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from stevedore_server import Server, run
from support.databend_clients import connect, dsn, rows
from test_docs import DOCS

GUIDE = (DOCS / "how-to/dbt.md").read_text(encoding="utf-8")
PROFILES, SETTINGS, SOURCES = re.findall(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)
FRESHNESS_MACRO, SNAPSHOT_MACROS = re.findall(r"```jinja\n(.*?)```", GUIDE, re.DOTALL)
PROJECT = {
    "seeds/orders.csv": "id,customer,total,day\n1,Ada,10.5,2024-01-01\n2,Bob,20,2024-01-02\n",
    "models/totals.sql": """{{ config(materialized='table') }}
        select customer, sum(total) as total from {{ ref('orders') }} group by customer""",
    "models/large.sql": "{{ config(materialized='view') }} select customer from {{ ref('totals') }} where total > 15",
    "models/latest.sql": """
        {{ config(materialized='incremental', unique_key='id') }}
        select id, total, day from {{ ref('orders') }}
        {% if is_incremental() %} where day > (select max(day) from {{ this }}) {% endif %}""",
    "models/schema.yml": "models: [{name: latest, columns: [{name: id, data_tests: [unique, not_null]}]}]",
    # Without these a snapshot fails in the adapter's own code.
    "macros/relation.sql": SNAPSHOT_MACROS,
    "snapshots/history.sql": """{% snapshot history %}
        {{ config(target_schema=target.schema, unique_key='id', strategy='timestamp', updated_at='day') }}
        select * from {{ ref('orders') }}
        {% endsnapshot %}""",
}


@pytest.fixture
def server(tmp_path_factory):
    """One for each test: tools look at all tables that there are."""
    with Server(tmp_path_factory.mktemp("server") / "data") as server:
        yield server


def output_of(*command, folder=None):
    environment = os.environ | {"DO_NOT_TRACK": "1", "no_proxy": "127.0.0.1"}
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, timeout=280, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def tool(name, within=""):
    return Path(os.environ["STEVEDORE_TOOLS_VENV"]) / within / "bin" / name


def result_of(script, within=""):
    """What a script leaves in `result`, in the environment of the tools."""
    return json.loads(output_of(tool("python", within), "-c", f"{script}\nimport json; print(json.dumps(result))"))


def write_dbt_project(folder, server, database, files):
    profiles = PROFILES.replace("8902", str(server.http_port)).replace("analytics", database)
    settings = f"name: shop\nversion: '1.0'\nflags: {{send_anonymous_usage_stats: false}}\n{SETTINGS}"
    for name, text in (files | {"profiles.yml": profiles, "dbt_project.yml": settings}).items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)


def test_dbt_runs_the_model_and_the_freshness_check_of_the_guide(server, connection, database, tmp_path):
    model = re.search(r"```sql no-run\n(.*?)```", GUIDE, re.DOTALL)[1]
    files = {"models/sources.yml": SOURCES, "models/daily_sales.sql": model, "macros/freshness.sql": FRESHNESS_MACRO}
    write_dbt_project(tmp_path, server, database, files)

    def freshness():
        output_of(tool("dbt"), "source", "freshness", folder=tmp_path)
        [source] = json.loads((tmp_path / "target/sources.json").read_text())["results"]
        return source["status"]

    run(connection, "CREATE TABLE default.orders (placed_at TIMESTAMP, amount INT)")
    assert freshness() == "warn"
    run(connection, "INSERT INTO default.orders VALUES ('2024-01-01 09:00:00', 1), ('2024-01-02 09:00:00', 2)")
    output_of(tool("dbt"), "build", folder=tmp_path)
    run(connection, "INSERT INTO default.orders VALUES ('2024-01-02 10:00:00', 4), (now(), 8)")
    output_of(tool("dbt"), "build", folder=tmp_path)
    assert [row["total"] for row in run(connection, "SELECT total FROM daily_sales ORDER BY day")] == [1, 6, 8]
    assert freshness() == "pass"


def test_dbt_builds_a_project_twice_and_documents_it(server, connection, database, tmp_path):
    write_dbt_project(tmp_path, server, database, PROJECT)

    def values(sql):
        return [tuple(row.values()) for row in run(connection, sql)]

    assert "PASS=7" in output_of(tool("dbt"), "build", folder=tmp_path)
    assert values("SELECT * FROM large") == [("Bob",)]
    changed = PROJECT["seeds/orders.csv"].replace("20,2024-01-02", "5,2024-01-03") + "3,Ada,7,2024-01-04\n"
    (tmp_path / "seeds/orders.csv").write_text(changed)
    assert "PASS=7" in output_of(tool("dbt"), "build", folder=tmp_path)
    assert values("SELECT * FROM large") == [("Ada",)]
    assert values("SELECT id, total FROM latest ORDER BY id") == [(1, 10.5), (2, 5), (3, 7)]
    history = values("SELECT id, dbt_valid_to IS NULL FROM history ORDER BY id, day")
    assert history == [(1, True), (2, False), (2, True), (3, True)]
    assert values("SHOW TABLES LIKE '%dbt%'") == []
    output_of(tool("dbt"), "docs", "generate", folder=tmp_path)
    # dbt drops the rows of the catalog, since the adapter names no database in them.
    assert json.loads((tmp_path / "target/catalog.json").read_text())["errors"] is None
    assert (tmp_path / "target/index.html").exists()


def test_harlequin_shows_the_catalog_and_runs_a_query(server, connection):
    run(connection, "CREATE DATABASE for_harlequin")
    run(connection, "CREATE TABLE for_harlequin.t AS SELECT 1 AS id, 'a' AS name")
    script = f"""
from harlequin_databend.adapter import HarlequinDatabendAdapter
connection = HarlequinDatabendAdapter([], host="127.0.0.1", port={server.http_port}, dbname="default").connect()
schemas = [schema for item in connection.get_catalog().items for schema in item.children]
[[table]] = [schema.children for schema in schemas if schema.label == "for_harlequin"]
found = connection.execute("SELECT * FROM " + table.query_name).fetchall().to_pylist()
result = [table.label, [column.label for column in table.children], found]
"""
    assert result_of(script) == ["t", ["id", "name"], [{"id": 1, "name": "a"}]]


def test_the_names_that_bendsql_completes(server, database):
    driver = connect(server, database)
    driver.exec("CREATE TABLE t (id INT)")
    kinds = {"functions": "md5", "databases": database, "tables": "t", "columns": "id"}
    sql = " union all ".join(f"select name, '{kind}' as type from system.{kind}" for kind in kinds)
    assert {(name, kind) for kind, name in kinds.items()} <= set(rows(driver, f"{sql} limit 10000"))


def test_databend_py_inserts_by_a_link_and_reads_nulls(server, database):
    script = f"""
from databend_py import Client
client = Client.from_url("http://root:@127.0.0.1:{server.http_port}/{database}?null_to_none=true")
client.execute("CREATE TABLE t (id INT, name VARCHAR)")
client.insert("{database}", "t", [(1, "a")])
client.execute("INSERT INTO t VALUES (NULL, 'b')")
result = client.execute("SELECT * FROM t ORDER BY name")[1]
"""
    assert result_of(script) == [[1, "a"], [None, "b"]]


def test_a_driver_from_before_the_login_route(server, database):
    script = f"""
from databend_driver import BlockingDatabendClient
driver = BlockingDatabendClient("{dsn(server, database)}").get_conn()
driver.exec("CREATE TABLE t (id INT, name VARCHAR)")
driver.stream_load("INSERT INTO t VALUES", [["1", "a"]])
driver.exec("INSERT INTO t VALUES (NULL, 'b')")
for sql in ("BEGIN", "INSERT INTO t VALUES (3, 'c')", "ROLLBACK"):
    driver.exec(sql)
result = [row.values() for row in driver.query_iter("SELECT * FROM t ORDER BY name")]
"""
    assert result_of(script, "old-driver") == [[1, "a"], [None, "b"]]


def test_the_driver_for_node(server, database):
    script = """
const { Client } = require("databend-driver");
(async () => {
  const driver = await new Client(process.argv[1]).getConn();
  await driver.exec("CREATE OR REPLACE TABLE t (id INT, tags ARRAY(VARCHAR), more VARIANT, seen TIMESTAMP)");
  const inserted = await driver.exec("INSERT INTO t (id) VALUES (?)", [1]);
  await driver.streamLoad("INSERT INTO t VALUES", [["2", '["a"]', '{"k":1}', "2024-01-02 03:04:05"]]);
  const rows = await driver.queryAll("SELECT * FROM t ORDER BY id");
  console.log(JSON.stringify([inserted, ...rows.map((row) => row.values())]));
  await driver.close();
})();
"""
    for body in ("json", "arrow"):
        found = output_of(
            "node", "-e", script, dsn(server, database, body_format=body), folder=os.environ["STEVEDORE_NODE_MODULES"]
        )
        # The driver prints the warning of the second OR REPLACE.
        assert ("discarded its rows" in found) == (body == "arrow")
        result = found.splitlines()[-1]
        assert json.loads(result) == [1, [1, None, None, None], [2, ["a"], '{"k":1}', "2024-01-02T03:04:05.000Z"]]
