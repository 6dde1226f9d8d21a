"""Statements that name local files, and the files that `--output` writes."""

import gzip

import duckdb
import pandas
import pytest

pytestmark = pytest.mark.own_server
ORDERS = "id;placed;amount\n1;31.01.2026;1,5\n2;01.02.2026;2,25\n"


def test_a_query_sees_what_a_load_would_and_leaves_nothing(project):
    project.write("orders.csv", ORDERS)
    project.write("logs/1.json.gz", gzip.compress(b'{"id": 1, "n": 5}\n{"id": 1, "n": 6}\n'))
    assert project.sql("SELECT sum(n) FROM 'orders.csv' JOIN 'logs/*.json.gz' l ON orders.id = l.id") == [(11,)]
    shown = project.run("sql", "--format", "csv", "-e", "DESCRIBE 'orders.csv'; FROM 'orders.csv' ORDER BY id")
    assert not list((project.path / "data").rglob("*.parquet"))
    assert [name for (name, *_) in project.sql("SHOW DATABASES") if name.startswith("load_")] == []
    project.run("load", "orders.csv", "--into", "t")
    assert shown.stdout == project.run("sql", "--format", "csv", "-e", "DESCRIBE t; FROM t ORDER BY id").stdout
    assert "load_" not in shown.stderr


def test_a_preview_checks_the_whole_file_but_stores_only_its_rows(project):
    rows = "".join(f"{n};31.01.2026;1,5\n" for n in range(200_000))
    project.write("large.csv", f"id;placed;amount\n{rows}")
    project.write("late.csv", f"id;placed;amount\n{rows}0,5;31.01.2026;1\n")
    project.write("bad.csv", f"id;placed;amount\n{rows}7\n{rows}")
    preview = project.run("sql", "--format", "csv", "FROM 'large.csv' LIMIT 2").stdout
    assert project.sql("SELECT sum(rows_done) FROM system.jobs") == [(2,)]
    assert preview == project.run("sql", "--format", "csv", "FROM 'large.csv' ORDER BY id LIMIT 2").stdout
    assert "id,DOUBLE" in project.run("sql", "--format", "csv", "DESCRIBE 'late.csv'").stdout
    assert "line 200002" in project.error("sql", "FROM 'bad.csv' LIMIT 2")


def test_copy_to_writes_a_table_or_a_query_and_keeps_the_file_if_it_fails(project):
    project.write("orders.csv", ORDERS)
    project.run("sql", "CREATE TABLE t AS FROM 'orders.csv'; COPY t TO 'out.parquet' (FORMAT parquet)")
    project.run("sql", "COPY (SELECT id FROM 'out.parquet' ORDER BY id) TO 'ids.csv.gz' (HEADER)")
    assert "invalid" in project.error("sql", "COPY (SELECT (id || 'x')::INT FROM t) TO 'ids.csv.gz'")
    assert gzip.decompress((project.path / "ids.csv.gz").read_bytes()) == b"id\n1\n2\n"
    assert "needs a table or a query" in project.error("sql", "COPY (DELETE FROM t) TO 'ids.csv'")
    assert project.sql("SELECT count(*) FROM t") == [(2,)]


def test_read_csv_reads_as_duckdb_does(project):
    project.write("a.tsv", 'id\tv\n1\tC:\\temp\\new\n2\t"a b"\n')
    project.write("b.csv", b'id,v\n1,"caf\xe9\n')
    for call in ("'a.tsv', delim = '\\t'", "'b.csv', header = 1, quote = '', encoding = 'latin-1'"):
        query = f"FROM read_csv({call}) ORDER BY id"
        assert project.sql(query) == duckdb.sql(query.replace("('", f"('{project.path}/")).fetchall()


def test_read_json_and_read_parquet_take_a_path(project):
    project.write("a.json", '{"id": 1}\n')
    pandas.DataFrame({"id": [1, 2]}).to_parquet(project.path / "b.parquet")
    assert project.sql("SELECT count(*) FROM read_json('a.json') JOIN read_parquet('b.parquet') USING (id)") == [(1,)]


def test_files_can_feed_statements_except_in_a_transaction(project):
    project.write("orders.csv", ORDERS)
    insert = "INSERT INTO t SELECT id FROM 'orders.csv'"
    project.sql(f"CREATE TABLE t AS SELECT id FROM 'orders.csv'; {insert}")
    assert "before BEGIN" in project.error("sql", "-e", f"BEGIN; {insert}; COMMIT")
    assert project.sql("SELECT count(*) FROM t") == [(4,)]


def test_functions_read_a_path_and_files_can_choose_rows_to_change(project):
    project.write("orders.csv", ORDERS)
    project.write("ids", "a|b\n1|2\n")
    assert project.sql("SELECT count(*) FROM read_csv('ids', header = false, delim = '|') a, read_csv('ids')") == [(2,)]
    assert "sample_size, types" in project.error("sql", "FROM read_csv('ids', sample_size = -1, types = {'a': 'INT'})")
    project.sql("CREATE TABLE t (id INT); INSERT INTO t VALUES (1), (2), (3)")
    assert "no column 'id'" in project.error("sql", "DELETE FROM t WHERE id IN (SELECT id FROM read_csv('ids'))")
    project.sql("DELETE FROM t WHERE id IN (SELECT id FROM 'orders.csv')")
    project.sql("UPDATE t SET id = id + (SELECT max(id) FROM 'orders.csv')")
    assert project.sql("FROM t") == [(5,)]


def test_copy_from_a_path_shares_the_history_of_load(project):
    for name in ["1.csv", "1.csv.old", "2.csv", "3.csv"]:
        project.write(f"in/{name}", f"id\n{name[0]}\n")
    project.run("load", "in/2.csv", "--into", "t")
    copy = "COPY INTO t FROM '{}' FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)"
    assert [row[0] for row in project.sql(copy.format("in/1.csv"))] == ["1.csv"]
    assert [row[0] for row in project.sql(copy.format(f"file://{project.path}/in/*.csv"))] == ["3.csv"]
    project.run("load", "in/*.csv", "--into", "t")
    assert project.sql("FROM t ORDER BY id") == [(1,), (2,), (3,)]


def test_the_shell_reads_a_directory_only_while_a_statement_names_it(project):
    for name in ["1.csv", "2.csv", "3.csv"]:
        project.write(f"in/{name}", f"id\n{name[0]}\n")
    project.run("load", "in/1.csv", "--into", "t")
    copy = "COPY INTO t FROM '{}' FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE) {};"
    lines = [copy.format("in/[12].csv", "PURGE = TRUE"), copy.format(f"fs://{project.path}/in/", "")]
    shown = project.shell([*lines, "SELECT sum(id) * 111 FROM 'in/3.csv';"])
    assert shown.stderr.count("error:") == 1 and "--allow-fs" in shown.stderr
    assert "333" in shown.stdout
    assert project.sql("FROM t ORDER BY id") == [(1,), (2,)]
    assert not (project.path / "in/2.csv").exists()


def test_a_subquery_does_not_read_the_outer_column_that_its_file_lacks(project):
    project.write("renamed.csv", "member\n1\n")
    project.write("ids.csv", "id\n1\n")
    project.sql("CREATE TABLE t (id INT); INSERT INTO t VALUES (1), (2)")
    others = "SELECT * FROM t WHERE id NOT IN (SELECT id FROM '{}')"
    assert "no column 'id'" in project.run("sql", "-e", others.format("renamed.csv")).stderr
    error = project.error("sql", "-e", "INSERT OVERWRITE t " + others.format("renamed.csv"))
    assert "no column 'id'" in error
    assert project.sql(f"INSERT OVERWRITE t {others.format('ids.csv')}; FROM t")[-1] == (2,)


def test_a_missing_file_is_an_error_and_a_table_wins_over_a_file(project):
    assert "no file matches" in project.error("sql", "-e", "SELECT count(*) FROM '*.csv'")
    project.write("orders.csv", ORDERS)
    assert "load_" not in project.error("sql", "-e", "SELECT nothing FROM 'orders.csv'")
    project.sql('CREATE TABLE "orders.csv" (n INT)')
    assert project.sql("SELECT count(*) FROM 'orders.csv'") == [(0,)]


def test_a_server_reads_no_local_path(project, server, module):
    project.write("orders.csv", ORDERS)
    query = f"SELECT * FROM '{project.path}/orders.csv'"
    assert "--data-dir" in server.sql_shell("-e", query).stderr
    assert "--data-dir" in project.shell([f"{query};"], "--addr", server.address).stderr
    with module.connect(server.address) as connection, pytest.raises(module.StevedoreError, match="does not exist"):
        connection.sql(query)


def test_python_reads_files_from_its_current_directory(project, module, monkeypatch):
    project.write("orders.csv", ORDERS)
    with module.connect(data_dir=project.path / "data") as connection:
        monkeypatch.chdir(project.path)
        assert connection.sql("SELECT amount FROM 'orders.csv' WHERE id = ?", [2]).fetchall() == [(2.25,)]
        assert list(pandas.read_sql("FROM '*.csv'", connection).columns) == ["id", "placed", "amount"]
        assert connection.sql("SELECT trim('x' FROM 'x.y')").fetchall() == [(".y",)]
        with pytest.raises(module.StevedoreError, match="no file named"):
            connection.sql("FROM 'other.csv'")
        connection.sql("BEGIN")
        with pytest.raises(module.StevedoreError, match="before BEGIN"):
            connection.sql("FROM 'orders.csv'")
        connection.sql("COMMIT")
        assert not connection.sql("SHOW DATABASES LIKE 'load%'").rows()


def test_python_passes_no_statement_on_a_command_line(project, module, monkeypatch):
    project.write("orders.csv", ORDERS)
    # One argument can have 128 KiB.
    long_text = "é\n" * 100_000
    with module.connect(data_dir=project.path / "data") as connection:
        monkeypatch.chdir(project.path)
        assert connection.sql(f"SELECT 'table', length('{long_text}')").fetchall() == [("table", 200_000)]
        assert connection.sql(f"SELECT count('{long_text}') FROM 'orders.csv'").fetchall() == [(2,)]


def test_an_output_file_has_the_format_of_its_name_or_is_refused(project):
    project.run("sql", "-e", "SELECT 1 AS a", "-o", "a.csv.gz")
    assert gzip.decompress((project.path / "a.csv.gz").read_bytes()) == b"a\n1\n"
    assert "--format" in project.error("sql", "-e", "CREATE TABLE t (n INT)", "-o", "a.xlsx")
    assert not (project.path / "a.xlsx").exists() and project.sql("SHOW TABLES") == []


def test_create_table_as_names_a_nested_field_after_its_key(project):
    project.sql("CREATE TABLE docs (customer VARIANT)")
    project.sql("CREATE TABLE emails AS SELECT customer.email FROM docs")
    assert [name for (name, *_) in project.sql("DESCRIBE emails")] == ["email"]
