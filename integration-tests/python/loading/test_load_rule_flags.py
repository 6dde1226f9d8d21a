"""The flags of `stevedore load` for rescued data, unrelated files and deliveries."""


def test_a_new_table_gets_the_rescued_data_column(loads):
    loads.write({"a.csv": "id,name\n1,x\n", "b.csv": "id,name,color\n2,y,red\n"})
    for path in ("a.csv", "b.csv"):
        loads.loaded("--rescued-data-column", "rest", path=path)
    assert loads.sql("SELECT id, rest['color']::VARCHAR FROM t ORDER BY id") == [(1, None), (2, "red")]


def test_an_unrelated_file_needs_the_flag(loads):
    loads.sql("CREATE TABLE t (id INT) ENABLE_SCHEMA_EVOLUTION = TRUE")
    loads.sql("INSERT INTO t VALUES (1)")
    loads.write({"a.csv": "size,color\n2,red\n"})
    flags = ["--header", "--format-options", "MISSING_FIELD_AS = NULL"]
    loads.failed(*flags)
    loads.loaded(*flags, "--allow-unrelated-files")
    assert list(loads.types()) == ["id", "size", "color"]


def test_skip_delivery_is_refused(loads):
    assert "COPY INTO or a pipe" in loads.refused("--on-error", "skip_delivery")
