"""`stevedore load --key`."""

import subprocess

import pytest

from catalog.test_catalog_engines import catalog_url
from loading.test_how_to import wait_until
from stevedore_server import Server, binary, run

KEY = ["--key", "id", "--sequence-by", "lsn", "--delete-when", "op = 'D'"]
FIRST = "ID,lsn,op\n1,1,I\n2,2,I\n1,3,U\n"
SECOND = "ID,lsn,op\n2,4,D\n1,2,U\n"


def test_later_loads_follow_the_definition(loads):
    loads.write({"1.csv": FIRST})
    first = [*KEY, "--partition-by", "op", "--idempotency-key", "first"]
    planned = loads.load(*first, "--dry-run").stdout
    assert '"lsn" BIGINT NOT NULL' in planned and "FROM CHANGES" in planned and not loads.sql("SHOW TABLES")
    for _ in range(2):
        loads.loaded(*first)
        assert loads.rows() == [(1, 3, "U"), (2, 2, "I")]
    assert "PARTITION BY" in loads.sql("SHOW CREATE TABLE t")[0][-1]
    loads.write({"2.csv": SECOND})
    for flag in (["--key", "id,lsn"], ["--sequence-by", "id"], ["--delete-when", "op = 'd'"], ["--with-ties"]):
        assert f"{flag[0]} differs from the definition" in loads.refused(*flag)
    assert "t is up to date" in loads.load().stdout
    assert loads.rows() == [(1, 3, "U")]
    loads.write({"2.csv": "ID,lsn,op\n1,4,D\n,5,I\n3,5,I\n"})
    loads.loaded("--delete-when", "OP='D'", "--on-change", "replace", "--on-error", "continue")
    assert loads.rows() == [(2, 2, "I"), (3, 5, "I")]
    loads.write({"3.csv": "ID,lsn,op\nA7,1,I\n"})
    error = loads.failed()
    loads.sql(error[error.rindex("ALTER TABLE") :].strip().removesuffix("."))
    loads.loaded()
    assert loads.rows() == [("2", 2, "I"), ("3", 5, "I"), ("A7", 1, "I")]


@pytest.mark.parametrize(
    ("flags", "row", "message"),
    [
        (["--key", "sku"], "", "no column 'sku'"),
        (["--sequence-by", "lsn"], "", "needs --key"),
        (["--key", "id", "--delete-when", "op ="], "", "--delete-when"),
        (["--key", "id", "--delete-when", "gone"], "", "gone"),
        ([*KEY, "--no-create"], "", "does not exist"),
        (KEY, "3,1.5,I\n", "--types"),
        (KEY, ",4,I\n", "line 5"),
    ],
)
def test_a_failed_first_load_leaves_no_table(loads, flags, row, message):
    loads.write({"1.csv": FIRST + row})
    assert message in loads.failed(*flags)
    assert not loads.sql("SHOW TABLES")


def test_an_ordinary_table_takes_no_key(loads):
    loads.write({"1.csv": FIRST})
    loads.create("id INT")
    assert "not a keyed table" in loads.refused(*KEY)


def test_a_late_type_recreates_both_tables(loads):
    loads.write({"1.csv": "id,lsn,op\n" + f"1,1,{'x' * 600}\n" * 2000 + "1,2,U\nA7,3,I\n"})
    assert "recreated" in loads.loaded(*KEY)
    assert loads.rows() == [("1", 2, "U"), ("A7", 3, "I")]


def test_without_a_sequence_the_names_of_uploads_decide(loads):
    def send(city, *flags):
        command = [binary(), "load", "-", "--addr", loads.server.address, "--into", loads.table, "--key=id", *flags]
        return subprocess.run(command, input=f"id,city\n1,{city}\n", text=True, capture_output=True, timeout=120).stderr

    assert "use --name" in send("Oslo")
    send("Lima", "--name=2.csv")
    send("Oslo", "--name=1.csv")
    assert "--on-change replace" in send("Rome", "--name=2.csv")
    assert "'2.csv' is already loaded" in send("Rome", "--name=2.csv", "--on-change=append")
    assert loads.rows() == [(1, "Lima")]
    send("Bern", "--name=2.csv", "--on-change=replace")
    assert loads.rows() == [(1, "Bern")]


def test_uploads_are_not_ordered_by_directories_that_they_lose(loads, server, tmp_path):
    (tmp_path / "2026-03-02").mkdir()
    (tmp_path / "2026-03-02/data.csv").write_text(FIRST)
    assert "without its directory" in server.load(tmp_path, "--into", loads.table, "--key=id").stderr
    (tmp_path / "2026-03-02").rename(tmp_path / "day=2026-03-02")
    assert server.load(tmp_path, "--into", loads.table, "--key=id").returncode == 0


@pytest.mark.parametrize("is_uploaded", [False, True])
def test_files_from_different_directories_are_ordered_by_path_or_refused(loads, tmp_path, is_uploaded):
    loads.folder = tmp_path if is_uploaded else loads.folder
    loads.write({"01/31.csv": "id,v\n1,old\n", "02/01.csv": "id,v\n1,new\n", "01/32.csv": "id,v\n1,last\n"})
    loads.loaded("--key=id", path="01/31.csv")
    if is_uploaded:
        assert "another directory" in loads.failed(path="02/01.csv")
    else:
        loads.loaded(path="02/01.csv")
    loads.loaded(path="01")
    assert loads.rows() == [(1, "last" if is_uploaded else "new")]

    loads.sql("TRUNCATE TABLE t_changes")
    loads.write({"y/day=1/b.csv": "id,v\n1,old\n", "y/day=2/a.csv": "id,v\n1,new\n"})
    loads.loaded(path="y/day=1")
    loads.loaded(path="y/day=2")
    assert loads.rows() == [(1, "new", 2)]


def test_ties_of_uploads_from_different_directories_get_a_note(loads, server, tmp_path):
    loads.folder = tmp_path
    loads.write({"08/part-1.csv": "id,day\n1,1\n", "09/part-0.csv": "id,day\n1,1\n"})
    loads.loaded("--key=id", "--sequence-by=day", path="08")
    assert "without the directory" in server.load(tmp_path / "09", "--into", loads.table).stderr


@pytest.mark.parametrize("rules", ["ON (id)", "WITH TIES"])
def test_a_reused_name_does_not_mix_two_deliveries(loads, rules):
    loads.sql("CREATE TABLE c (id INT NOT NULL, v VARCHAR)")
    loads.sql(f"CREATE TABLE t FROM CHANGES c {rules} MAX_DELAY = 0")
    loads.sql(f"CREATE STAGE {(stage := loads.folder.name)} URL = {loads.location} FILE_FORMAT = (TYPE = CSV)")
    copy = f"COPY INTO c FROM @{stage} PURGE = TRUE"
    loads.write({"x.csv": "1,old\n2,old\n3,old\n"})
    loads.sql(copy)
    wait_until(lambda: not (loads.folder / "x.csv").exists())
    loads.write({"x.csv": "2,new\n1,new\n", "a.csv": "1,early\n"})
    for option in ("", "FORCE = TRUE", "ON_CHANGE = APPEND"):
        assert "'x.csv' is already loaded" in loads.error(f"{copy} {option}")
    loads.sql(f"CREATE PIPE {stage} AUTO_INGEST = TRUE AS {copy}")
    wait_until(lambda: not (loads.folder / "a.csv").exists())
    loads.sql(f"DROP PIPE {stage}")
    assert not loads.sql("SELECT * FROM c WHERE v = 'new'")
    loads.sql(f"{copy} ON_CHANGE = REPLACE")
    wait_until(lambda: loads.rows() == [(1, "new"), (2, "new")])


def test_a_table_with_a_time_zone_is_recognized_as_keyed(loads):
    loads.sql("CREATE TABLE c (id INT NOT NULL, lsn INT NOT NULL, op VARCHAR)")
    loads.sql("SETTINGS (timezone = 'Asia/Tokyo') CREATE TABLE t FROM CHANGES c ON (id) SEQUENCE BY (lsn)")
    loads.write({"1.csv": FIRST})
    loads.loaded()
    assert loads.rows() == [(1, 3, "U"), (2, 2, "I")]


def test_a_changed_upload_stops_unless_it_replaces(loads, tmp_path):
    loads.folder = tmp_path
    loads.write({"1.csv": FIRST})
    loads.loaded(*KEY)
    loads.write({"1.csv": "ID,lsn,op\n1,3,C\n"})
    assert "--on-change replace" in loads.failed()
    assert len(loads.sql("SELECT * FROM t_changes")) == 3
    loads.loaded("--on-change=replace")
    assert loads.rows() == [(1, 3, "C")]


@pytest.mark.parametrize("is_uploaded", [False, True])
def test_an_overwritten_file_stops_the_load(loads, tmp_path, is_uploaded):
    loads.folder = tmp_path if is_uploaded else loads.folder
    loads.write({"1.csv": FIRST})
    loads.loaded(*KEY)
    loads.write({"1.csv": FIRST})
    assert "changed_file" not in loads.loaded()
    loads.write({"1.csv": SECOND})
    result = loads.load()
    assert result.returncode == 1 and "has changed" in result.stderr and "--on-change replace" in result.stderr
    assert "is up to date" not in result.stdout


def test_a_file_that_loses_is_reported_once(loads):
    loads.write({"export_9.csv": "id,v\n1,old\n"})
    loads.loaded("--key=id")
    loads.write({"export_10.csv": "id,v\n1,new\n"})
    result = loads.load()
    assert "warning[outdated_changes]: new changes from 'export_10.csv'" in result.stderr
    assert result.returncode == 0 and "is up to date" not in result.stdout
    assert "outdated_changes" not in loads.load().stderr


def test_watch(loads):
    command = [binary(), "load", loads.folder, "--addr", loads.server.address, "--into", loads.table, *KEY]
    loads.write({"1.csv": FIRST, "2.part": SECOND})
    with subprocess.Popen([*command, "--watch", "--settle-time=0"]) as watch:
        try:
            wait_until(lambda: len(loads.sql("SHOW TABLES")) == 2 and loads.rows())
            (loads.folder / "2.part").rename(loads.folder / "2.csv")
            wait_until(lambda: loads.rows() == [(1, 3, "U")])
        finally:
            watch.terminate()
    assert watch.returncode == 0


def test_an_external_table(loads, server, database, tmp_path):
    with Server(tmp_path / "data", [server.data_dir / "warehouse"], True) as loader, loader.connect() as connection:
        run(connection, f"CREATE CATALOG lake TYPE = ICEBERG CONNECTION = (ADDRESS = '{catalog_url(server)}')")
        for files, flags in [({"1.csv": FIRST}, KEY), ({"2.csv": SECOND}, [])]:
            loads.write(files)
            result = loader.load(loads.folder, "--into", f"lake.{loads.table}", *flags)
            assert result.returncode == 0 and f"into lake_{database}_t_changes" in result.stdout, result.stderr
    assert loads.rows() == [(1, 3, "U")]


def test_a_change_table_that_does_not_evolve_proposes_one_wider_type(loads):
    loads.write({"1.csv": "id,day,n\n1,1,1\n"})
    loads.loaded("--key", "id", "--sequence-by", "day")
    loads.sql("ALTER TABLE t SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = FALSE)")
    loads.write({"2.csv": "id,day,n\n1,2,1.5\n"})
    error = loads.failed()
    assert error.count("ALTER TABLE") == 1
    loads.sql(error[error.index("ALTER TABLE") :].splitlines()[0].split(";")[0])
    loads.loaded()
    assert loads.rows() == [(1, 2, 1.5)]
