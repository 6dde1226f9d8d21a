"""`stevedore init`, and what its unedited scripts do with later files."""

import io
import json
import os
import pty
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from loading.test_how_to import s3_client, s3_endpoint, wait_until  # noqa: F401
from support.coordinator_cluster import wait_for
from support.init_fixture import TIMEOUT_SECONDS, Project, start_project
from support.mocks.cloud_mocks import serving
from support.mocks.webhook import Webhook
from support.programs.java_catalog import JavaCatalog
from test_docs import DOCS, README

UNCHANGED = "0 created, 0 altered"

pytestmark = pytest.mark.own_server


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    with start_project(tmp_path) as project:
        yield project


def parquet(**columns: object) -> bytes:
    file = io.BytesIO()
    pq.write_table(pa.table(columns), file)
    return file.getvalue()


def proposed_flags(output: str) -> list[str]:
    return shlex.split(" ".join(re.findall(r"if that is right, add (.*)", output)))


def use_bucket(project: Project, endpoint: str, files: dict[str, str]) -> None:
    client = s3_client(endpoint)
    client.create_bucket(Bucket="init")
    for name, content in files.items():
        client.put_object(Bucket="init", Key=name, Body=content.encode())
    project.environment |= {"AWS_ENDPOINT_URL": endpoint, "AWS_REGION": "us-east-1"}
    project.environment |= {"AWS_ACCESS_KEY_ID": "key-id", "AWS_SECRET_ACCESS_KEY": "it's hunter2"}


def test_appended_files_evolve_their_tables_and_a_second_apply_changes_nothing(project: Project) -> None:
    project.write({"orders/1.csv": "id\n1\n", "orders/2.csv": "id,city\n2,Rome\n", "bare/1.csv": "1,2\n3,4\n"})
    project.write({"orders_old/1.parquet": parquet(id=pa.array([1], pa.int32())), "readme.txt": "Hello"})
    assert "'readme.txt'" in project.init("--kind", "append")
    assert project.sql("SELECT name FROM system.stages WHERE name <> '~'") == []
    project.apply()
    project.expect("SELECT * FROM shop.orders", (1, None), (2, "Rome"))
    project.expect("SELECT * FROM shop.bare", (1, 2), (3, 4))

    project.write({"orders/1.csv": "id\n7\n", "orders/copy.csv": "id,city\n2,Rome\n"})
    project.write({"orders_old/2.parquet": parquet(id=[2**40], note=["new"])})
    project.expect("SELECT * FROM shop.orders_old", (1, None), (2**40, "new"))
    project.expect_held("orders/1.csv", "orders/copy.csv")
    assert UNCHANGED in project.apply()


def test_a_word_for_missing_values_is_found_in_any_file(project: Project) -> None:
    days = range(1, 10)
    for day in days:
        # Each column has NA in another file, so detection, which reads only some files, cannot see all of them.
        header = ",".join(f"wind_{other}" for other in days)
        row = ",".join("NA" if other == day else "10" for other in days)
        project.write({f"weather/{day}.csv": f"{header},remark\n{row},{'calm' if day == 3 else day}\n"})
    project.init("--kind", "append")
    [script] = project.scripts().values()
    assert script.read_text().count("BIGINT NULL_IF ('NA')") == len(days)
    assert "remark VARCHAR" in script.read_text()
    project.apply()
    project.expect("SELECT count(*), count(wind_3), sum(wind_3) FROM shop.weather", (9, 8, 80))


def test_a_second_run_adds_tables_and_keeps_edits(project: Project) -> None:
    project.write({"a/1.csv": "id\n1\n", "broken/1.parquet": "PAR1 torn", "empty/1.csv": ""})
    output = project.init("--kind", "append", status=1)
    assert "error: table broken" in output and "table empty is skipped" in output
    [script] = project.scripts().values()
    edited = script.read_text().replace("id BIGINT", "id BIGINT CHECK (id > 0)")
    script.write_text(edited)
    project.apply()

    project.write({"broken/1.parquet": parquet(id=[1]), "empty/2.csv": "id,city\n1,Rome\n"})
    assert "2 new tables, 1 kept" in project.init("--kind", "append")
    assert "CHECK" in edited and script.read_text() == edited
    assert "4 created, 0 altered" in project.apply()

    script.unlink()
    assert "shop.a and its pipe shop_a already exist" in project.init("--kind", "append", status=1)
    project.write({"other/export/b/1.csv": "id\n1\n"})
    assert "another location" in project.init("--kind", "append", source="export/other/export", status=1)


def test_keys_and_orders_are_proposed_and_never_assumed(project: Project) -> None:
    project.write({"users/2026-03-01.csv": "op,id,age\nI,1,30\nI,2,40\n", "users/2026-03-02.csv": "op,id,age\nD,2,\n"})
    project.write({"items/2026-03-01.csv": "op,order_id,line\nI,1,1\nI,1,2\nI,2,1\n"})
    assert "--kind must state" in project.init(status=1)
    flags = ["--kind", "changes", "--delete-when", "op = 'D'"]
    output = project.init(*flags, status=1)
    assert "(order_id, line), which has no NULL and 3 distinct values in 3 rows" in output
    assert not (project.directory / "feeds").exists()
    project.init(*flags, *proposed_flags(output))
    project.apply()
    project.expect("SELECT id, age FROM shop.users", (1, 30))
    project.expect("SELECT count(*) FROM shop.items", (3,))

    project.write({"users/2026-02-28.csv": "op,id,age\nI,1,29\n", "users/2026-03-03.csv": "op,id,age\nI,3,50\n"})
    project.write({"users/latest.csv": "op,id,age\nI,1,28\n"})
    project.expect_held("users/latest.csv")
    project.expect("SELECT id, age FROM shop.users", (1, 30), (3, 50))
    assert UNCHANGED in project.apply()


def test_a_terminal_is_asked(project: Project) -> None:
    project.write({f"{table}/20260301.csv": "id,age\n1,30\n" for table in "abc"})
    controller, terminal = pty.openpty()
    with open(controller, "rb", buffering=0) as screen, open(terminal, "rb") as keyboard:
        os.write(controller, b"what\nchanges\n\nall\n")
        command = project.command("init", "export", "--tables", "{table}/", "--into", "shop")
        subprocess.run(command, cwd=project.directory, env={}, stdin=keyboard, stderr=terminal, timeout=TIMEOUT_SECONDS)
        shown = screen.read(4096).decode()
    assert "a: 1 file" in shown and "Use --key a=id --file-order YYYYMMDD?" in shown
    assert project.scripts().keys() == {"b", "c"}


@pytest.mark.parametrize(
    ("tables", "name", "has_marker"),
    [
        ("{table}.csv", "t1.csv", False),
        ("{table}_2*.csv", "t1_{y}{m}{d}.csv", False),
        ("{table}/", "t1/{m}-{d}-{y}.csv", False),
        ("{table}/", "t1/day={y}-{m}-{d}/part-0.csv", True),
        ("*/{table}/", "{y}{m}{d}_061500/t1/part-0.csv", True),
    ],
)
def test_the_newest_snapshot_replaces_the_table(project: Project, tables: str, name: str, has_marker: bool) -> None:
    def deliver(date: str, *ids: int) -> None:
        path = name.format(**dict(zip("ymd", date.split("-"), strict=True)))
        parts = [[id] for id in ids] if has_marker else [list(ids)]
        for number, part in enumerate(parts):
            project.write({path.replace("part-0", f"part-{number}"): "id\n" + "".join(f"{id}\n" for id in part)})
        if has_marker:
            project.write({path.replace("part-0.csv", "_SUCCESS"): ""})

    deliver("2025-12-30", 1, 2)
    deliver("2025-12-31", 2, 3)
    flags = ["--kind", "snapshots", "--key", "id"]
    if "{y}" in name:
        flags += proposed_flags(project.init(*flags, tables=tables, status=1))
    assert "not checked" not in project.init(*flags, tables=tables)
    project.apply()
    project.expect("SELECT id FROM shop.t1", (2,), (3,))
    deliver("2026-01-01", 1, 2)
    project.expect("SELECT id FROM shop.t1", (1,), (2,))
    assert UNCHANGED in project.apply()


def allow_parts(project: Project, table: str) -> None:
    script = project.scripts()[table]
    script.write_text(script.read_text().replace("SINGLE_FILE_SNAPSHOTS = TRUE", "SINGLE_FILE_SNAPSHOTS = FALSE"))


def test_a_column_can_be_added_beside_a_computed_date(project: Project) -> None:
    project.write({"t/2026-03-01/a.parquet": parquet(id=[1]), "t/2026-03-02/a.parquet": parquet(age=[30], id=[2])})
    project.init("--kind", "snapshots", "--file-order", "YYYY-MM-DD")
    allow_parts(project, "t")
    project.write({"t/2026-03-02/b.parquet": parquet(id=[3], zip=[9], age=[40])})
    project.apply()
    project.expect("SELECT id FROM shop.t", (2,), (3,))
    project.expect("SELECT id, age, zip FROM shop.t", (2, 30, None), (3, 40, 9))
    project.expect("SELECT count(*) FROM shop.t_snapshots", (3,))


def test_only_an_allowed_empty_snapshot_empties_the_table(project: Project) -> None:
    project.write({f"{table}/12-31-2025.csv": "id,age\n1,30\n" for table in ("held", "emptied")})
    flags = ["--kind", "snapshots", "--key", "id", "--file-order", "MM-DD-YYYY"]
    project.init(*flags, "--exclude", "emptied/**")
    project.init(*flags, "--allow-empty")
    project.apply()
    project.expect("SELECT id FROM shop.emptied", (1,))
    project.write({f"{table}/01-01-2026.csv": "id,age\n" for table in ("held", "emptied")})
    project.expect("SELECT id FROM shop.emptied")
    project.expect_held("held/01-01-2026.csv")
    project.expect("SELECT id FROM shop.held", (1,))

    assert "does not change the existing scripts of: held." in project.init(*flags, "--allow-empty")
    [(fix,)] = wait_for(lambda: project.sql("SELECT fix FROM system.fixes WHERE answer LIKE 'it is really empty%'"))
    directory = str(project.scripts()["held"].parents[2])
    project.stevedore("fix", directory, "--answer", f"{fix}=1")
    project.expect("SELECT id FROM shop.held")
    assert "WITH TIES DELETE WHEN _empty" in project.scripts()["held"].read_text()
    assert "alter      pipe" not in project.apply()
    assert "alter " not in project.apply()


def test_a_date_order_joins_later_parts_and_holds_files_without_a_date(project: Project) -> None:
    project.write({"t_20260301.csv": "id\n1\n", "t_20260302.csv": "id\n2\n", "j_20260301.json": '{"id": 1, "n": 2}'})
    output = project.init("--kind", "snapshots", "--file-order", "YYYYMMDD", tables="{table}_20*")
    assert "the paths of 1 table show no schedule" in output
    assert "IDLE_ALERT_AFTER = 36 HOUR AS" in project.scripts()["t"].read_text()
    allow_parts(project, "t")
    project.write({"t_20260303.csv": "id\n3\n", "t_20260303_2.csv": "id\n4\n", "t_20_old.csv": "id\n9\n"})
    project.write({"j_20260302.json": '{"id": 2}'})
    project.apply()
    project.expect_held("t_20_old.csv")
    project.expect("SELECT id FROM shop.t", (3,), (4,))
    project.expect("SELECT id, n FROM shop.j", (2, None))


def test_a_key_that_repeats_in_a_later_snapshot_is_a_problem(project: Project) -> None:
    project.write({"order/2026-03-01/a.csv": "id,line\n1,2\n"})
    project.init("--kind", "snapshots", "--key", "id,line", "--file-order", "YYYY-MM-DD")
    allow_parts(project, "order")
    assert "warning" not in project.apply()
    project.expect("SELECT DISTINCT state FROM system.task_history WHERE state = 'SUCCEEDED'", ("SUCCEEDED",))
    project.write({"order/2026-03-01/b.csv": "id,line\n1,2\n"})
    project.expect("SELECT name FROM system.problems", ("shop_order_key_check",))
    [(cause, remedy)] = project.sql("SELECT cause, remedy FROM system.problems")
    assert "not unique: (1, 2) repeats in order/2026-03-01/a.csv and order/2026-03-01/b.csv" in cause
    project.sql("""REVERT FILE 'order/2026-03-01/b.csv' IN shop."order" """)
    project.sql(remedy)
    project.expect("SELECT name FROM system.problems")
    project.expect('SELECT id FROM shop."order"', (1,))


def test_a_column_that_marks_deletes_is_proposed(project: Project) -> None:
    markers = {
        "fivetran": ("_fivetran_deleted", False, True),
        "airbyte": ("_ab_cdc_deleted_at", None, "2026-03-01T00:00:00Z"),
        "flattened": ("__deleted", "false", "true"),
        "numbered": ("is_deleted", 0, 1),
        "declined": ("is_deleted", False, True),
    }
    for table, (column, live, deleted) in markers.items():
        project.write({f"{table}/1.json": json.dumps([{"id": id, "v": 1, column: live} for id in (1, 2)])})
        command = f"init export/{table} --into {table} --kind changes --key id --sequence-by v".split()
        proposed = proposed_flags(project.stevedore(*command, status=1))
        project.stevedore(*command, *(["--delete-when", "false"] if table == "declined" else proposed))
        project.write({f"{table}/2.json": json.dumps([{"id": 2, "v": 2, column: deleted}])})
    assert "does not change the existing scripts of: declined" in project.stevedore(*command, *proposed)
    project.apply()
    for table in markers:
        project.expect(f"SELECT id, v FROM {table}", (1, 1), *([(2, 2)] if table == "declined" else []))


def test_choices_that_the_files_contradict_are_refused(project: Project) -> None:
    project.write({"t/20260301_a.csv": "id,n,x\n1,1,0.5\n2,,0.5\n", "t/20260301_b.csv": "id,n,x\n2,3,0.5\n"})
    snapshots = "--kind snapshots --file-order YYYYMMDD"
    for flags, message in [
        (f"{snapshots} --key id", "the key (id) is not unique: (2) appears in 2 rows"),
        (f"{snapshots} --key n", "the key (n) is NULL in 1 row"),
        (f"{snapshots} --key sku", "no column 'sku'"),
        (f"{snapshots} --key x", "'x' is DOUBLE"),
        (f"{snapshots} --key u=id", "unknown table 'u'"),
        ("--kind snapshots --sequence-by id", "does not identify a snapshot"),
        ("--kind changes --key n --sequence-by id", "the key (n) is NULL"),
        ("--kind changes --key id --file-order name --delete-when gone", "--delete-when"),
        ("--kind append --exclude *_b.csv", "only whole tables"),
        ("--kind append --output export/feeds", "inside the source"),
    ]:
        assert message in project.init(*flags.split(), status=1), flags
    assert project.scripts() == {}
    project.write({"t_snapshots/20260301.csv": "id\n1\n"})
    assert "the change table of t" in project.init(*snapshots.split(), status=1)
    project.write({"T/1.csv": "id\n1\n"})
    assert "both load into table t" in project.init("--kind", "append", status=1)


def test_odd_names_stay_text(project: Project) -> None:
    columns = ["select", "check", "${x}", 'a"; --\nb']
    directories = {"it_s_x": "it's; -- ${x}", "order": "order", "2_größe": "2 Größe (*)", "select": "select"}
    project.write({f"{name}/1.json": json.dumps(dict.fromkeys(columns, 1)) for name in directories.values()})
    project.init("--kind", "changes", "--key", "${x},select", "--file-order", "name")
    project.apply()
    for table in directories:
        project.expect(f'SELECT * FROM shop."{table}"', (1, 1, 1, 1))
        assert [row[0] for row in project.sql(f'DESC shop."{table}"')] == columns


def test_single_tables_come_from_a_file_a_glob_or_a_stage(project: Project) -> None:
    project.write({"a.csv": "id\n1\n", "a.csv.bak": "id\n9\n", "b_1.csv": "id\n2\n", "c/1.csv": "id\n3\n"})
    project.sql(f"CREATE STAGE landing URL = 'fs://{project.directory}/export/'")
    for table, source in {"a": "export/a.csv", "b": "export/b_*.csv", "shop.c": "@landing/c"}.items():
        project.stevedore("init", source, "--into", table, "--kind", "append")
    project.apply()
    project.expect("SELECT id FROM a UNION ALL SELECT id FROM b UNION ALL SELECT id FROM shop.c", (1,), (2,), (3,))


def test_secrets_come_from_the_environment_and_the_alert_can_follow(project: Project, s3_endpoint: str) -> None:  # noqa: F811
    use_bucket(project, s3_endpoint, {f"secrets/{table}/1.csv": "id\n1\n" for table in "abc"})
    output = project.init("--kind", "append", source="s3://init/secrets/") + project.apply()
    assert "LIST_INTERVAL" not in project.scripts()["a"].read_text()
    project.expect("SELECT id FROM shop.a", (1,))

    hook = Webhook()
    with serving(hook.respond) as receiver:
        project.environment["STEVEDORE_WEBHOOK_URL"] = f"{receiver.url}/hunter2"
        project.environment["AWS_SECRET_ACCESS_KEY"] = "rotated hunter2"
        output += project.init(source="s3://init/secrets/")
        applied = project.apply()
        assert "1 created, 1 altered" in applied and "note" not in applied
        use_bucket(project, s3_endpoint, {"secrets/a/bad.csv": "id\nx\n"})
        wait_until(lambda: "bad.csv" in str(hook.accepted))
    scripts = "".join(path.read_text() for path in project.directory.glob("feeds/**/*.sql"))
    assert "hunter2" not in output + applied + scripts and "key-id" not in scripts
    project.environment.clear()
    assert "is not set" in project.stevedore("apply", "feeds", status=1)


def test_the_commands_of_the_readme_replicate_change_files(project: Project, s3_endpoint: str) -> None:  # noqa: F811
    files = {
        "export/orders/LOAD00000001.csv": "dms_timestamp,id,city\n"
        "2026-03-01 00:00:00,1,Oslo\n2026-03-01 00:00:00,2,Lima\n",
        "export/orders/20260302-1.csv": "Op,dms_timestamp,id,city\n"
        "U,2026-03-02 00:00:00,1,Rome\nD,2026-03-02 00:00:00,2,\n",
    }
    use_bucket(project, s3_endpoint, files)
    page = (DOCS / "guide/init.md").read_text("utf-8")
    [commands] = re.findall(r"^stevedore init .*\nstevedore apply .*", README.read_text("utf-8"), re.MULTILINE)
    assert commands in page
    for command in commands.replace("s3://acme", "s3://init").splitlines():
        project.stevedore(*shlex.split(command)[1:])
    assert re.sub(r"--.*\n", "", project.scripts()["orders"].read_text()) in page
    project.expect("SELECT id, city FROM shop.orders", (1, "Rome"))

    full_load = "dms_timestamp,id,city,zip\n2026-03-03 00:00:00,3,Bern,3000\n"
    use_bucket(project, s3_endpoint, {"export/orders/LOAD00000001.csv": full_load})
    project.expect("SELECT id, city FROM shop.orders", (3, "Bern"))
    assert UNCHANGED in project.apply()


def test_a_key_that_repeats_in_a_full_load_is_refused(project: Project) -> None:
    source = {"connector": "postgresql", "lsn": 8, "snapshot": "true"}
    events = [{"op": "r", "source": source, "before": None, "after": {"id": 1, "line": line}} for line in (1, 2, 2)]
    project.write({"debezium/1.json": "\n".join(map(json.dumps, events))})
    project.write(
        {"dms/LOAD00000001.parquet": parquet(dms_timestamp=["2026-03-01 00:00:00"] * 2, id=[1, 1], line=[1, 2])}
    )
    assert project.init("--kind", "changes", "--key", "id", status=1).count("the key (id) is not unique") == 2
    assert "not checked" not in project.init("--kind", "changes", "--key", "id,line")


def test_external_tables_get_encodings_that_older_spark_reads(project: Project) -> None:
    rows = "id\n" + "".join(f"{id}\n" for id in range(5_000))
    project.write({"append.csv": rows, "snapshots.csv": rows})
    with JavaCatalog(project.directory / "warehouse") as catalog:
        project.sql(f"CREATE CATALOG lake TYPE = ICEBERG CONNECTION = (ADDRESS = '{catalog.url}')")
        for kind, key in {"append": [], "snapshots": ["--key", "id"]}.items():
            project.stevedore("init", f"export/{kind}.csv", "--into", f"lake.shop.{kind}", "--kind", kind, *key)
        project.apply()
        assert UNCHANGED in project.apply()
        project.sql("ALTER TABLE lake.shop.append SET MAX_DELAY = 1 SECOND")
        project.sql("ALTER TABLE lake.shop.snapshots SET MAX_DELAY = 1 SECOND")
        for table in ("append", "snapshots"):
            project.expect(f"SELECT count(*) FROM lake.shop.{table}", (5_000,))
        project.sql("EXECUTE TASK lake_shop_snapshots_key_check")
        project.expect("SELECT state FROM system.task_history", ("SUCCEEDED",))
    files = list(project.directory.glob("warehouse/**/*.parquet"))
    assert len(files) >= 2
    assert all("DELTA_BINARY_PACKED" not in pq.read_metadata(file).row_group(0).column(0).encodings for file in files)
