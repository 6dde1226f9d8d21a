"""Fields that are added, dropped or written differently give the right value, a warning or an error."""

from datetime import datetime, timezone

import pytest

from formats.test_excel import workbook
from formats.test_rescued_data import HEADED, RAGGED, WRITERS
from support.data.archive_files import zip_of


@pytest.mark.parametrize(
    ("kind", "text"), [("NDJSON", 'null\n{"id":1}\nnull\n{"id":2}\n'), ("JSON", '[null, {"id":1}, null, {"id":2}]')]
)
def test_null_records_are_skipped_on_request(loads, kind, text):
    loads.write({"a.json": text})
    loads.loaded("--format-options", "SKIP_NULL_RECORDS = TRUE")
    assert loads.rows() == [(1,), (2,)]
    loads.create("id INT")
    loads.follow_copy_hint(f"TYPE = {kind}")
    query = f"SELECT * FROM {loads.location} (FILE_FORMAT => (TYPE = {kind} SKIP_NULL_RECORDS = TRUE))"
    assert loads.rows() == loads.sql(query) == [(1,), (2,)]


def test_field_count_guards_positions(loads):
    loads.write({"a.csv": "1,Oslo,12.00\n2,13.00\n3,x,Rome,14.00\n"})
    loads.create("id INT, city VARCHAR")
    select, options = f"SELECT $1, $2 FROM {loads.location}", "(TYPE = CSV FIELD_COUNT = 3)"
    loads.sql(f"COPY INTO t FROM ({select}) FILE_FORMAT = {options} ON_ERROR = CONTINUE")
    assert loads.rows() == [(1, "Oslo")]
    assert "line 2: expected 3 columns, found 2" in loads.error(f"{select} (FILE_FORMAT => {options})")
    assert "the header has 3 fields" in loads.error(f"{select} (FILE_FORMAT => (TYPE = {HEADED} FIELD_COUNT = 4))")


@pytest.mark.parametrize("kind", [HEADED, "CSV SKIP_HEADER = 1"])
def test_dropped_fields_are_a_warning_unless_they_are_empty(loads, kind):
    loads.create("a VARCHAR, b INT")
    arguments = f"TYPE = {kind} {RAGGED}", "ON_WARNING = ABORT (extra_fields)"
    loads.write({"a.csv": "a,b\nx,1,,,\r\ny\n"})
    assert loads.copied(*arguments) == [("x", 1), ("y", None)]
    loads.write({"b.csv": "a,b\nAlfa,21,66\n"})
    assert "extra_fields" in loads.copy_error(*arguments)


def test_timestamps_do_not_pass_as_integers(loads):
    loads.write({"a.parquet": WRITERS["PARQUET"]([{"at": datetime(2024, 5, 1, tzinfo=timezone.utc)}])})
    loads.create("at BIGINT")
    assert "DATE or TIMESTAMP" in loads.failed()
    assert "DATE or TIMESTAMP" in loads.copy_error("TYPE = PARQUET")
    loads.sql(f"COPY INTO t FROM (SELECT at::BIGINT / 1000 FROM {loads.location}) LOSSLESS = TRUE")
    assert loads.rows() == [(1714521600000,)]


def test_a_date_cell_without_its_format_is_not_in_1970(loads):
    loads.write({"a.xlsx": workbook(A=[["at"], [45414.5], [1714521600]])})
    loads.create("at TIMESTAMP")
    kind = "TYPE = XLSX PARSE_HEADER = TRUE"
    for statement in [
        loads.copy(f"FILE_FORMAT = ({kind})"),
        f"COPY INTO t FROM (SELECT at FROM {loads.location} WHERE at <> '') FILE_FORMAT = ({kind})",
        f"INSERT INTO t SELECT at FROM {loads.location}",
        f"SELECT at::TIMESTAMP FROM {loads.location}",
    ]:
        assert "a number, not a date" in loads.error(statement)
    assert [at.year for (at,) in loads.copied(kind, "ON_ERROR = CONTINUE")] == [2024]
    assert loads.copied(f"{kind} EPOCH_UNIT = SECONDS", "FORCE = TRUE")[0][0].year == 1970


def test_codes_in_directories_keep_their_zeros(loads):
    loads.write({"month=01/account=0123/a.csv": "id,v\n1,2\n"})
    loads.loaded()
    assert loads.rows() == [(1, 2, 1, "0123")]
    loads.create("id INT, v INT, month INT, account INT")
    assert "account=0123" in loads.copy_error("TYPE = CSV", "LOSSLESS = TRUE")
    loads.loaded()
    assert loads.rows() == [(1, 2, 1, 123)]


def test_a_padded_day_of_the_year_loads_into_an_integer_column(loads):
    loads.write({"doy=002/a.csv": "id,v\n1,2\n"})
    loads.create("id INT, v INT, doy INT")
    loads.loaded()
    assert loads.rows() == [(1, 2, 2)]


def test_directories_in_an_archive_are_named(loads):
    loads.write({"a.zip": zip_of({"v=2/country=SE/a.csv": "id,v\n1,2\n"})})
    assert "unpack it to load: country" in loads.failed()


def test_a_star_reports_the_fields_beyond_its_columns(loads):
    loads.write({"a.csv": "1,2\n", "b.csv": "3,4,5\n"})
    loads.sql(f"CREATE TABLE t AS SELECT * FROM {loads.location} (FILE_FORMAT => (TYPE = CSV))")
    [(file, code)] = loads.sql("SELECT file, code FROM system.load_warnings WHERE database = current_database()")
    assert (file.endswith("b.csv"), code) == (True, "extra_fields")
