"""Each file gets the warnings for what its reader discarded, and ON_WARNING acts on them."""

import gzip
import io
import json
import zipfile

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from stevedore_server import run
from support.mocks.fake_bucket import FakeBucket
from support.mocks.slow_s3 import BUCKET
from support.pipe_fixture import LocalPipe

CSV = "TYPE = CSV PARSE_HEADER = TRUE MISSING_FIELD_AS = NULL"
NDJSON = "TYPE = NDJSON MISSING_FIELD_AS = NULL"
PARQUET = "TYPE = PARQUET MISSING_FIELD_AS = FIELD_DEFAULT"
JSON = "TYPE = JSON RECORD_PATH = 'added'"
XML = "TYPE = XML ROW_TAG = 'sale'"
XLSX = "TYPE = XLSX PARSE_HEADER = TRUE"
POLLING = "AUTO_INGEST = TRUE LIST_INTERVAL = 200 MILLISECOND MAX_DELAY = 0"
GOOD, ROW, SALE = "id,v\n1,a\n", {"id": 1, "v": "a"}, "<sale><id>1</id><v>a</v></sale>"


def parquet(row):
    pq.write_table(pa.Table.from_pylist([row]), out := io.BytesIO())
    return out.getvalue()


def csv(row):
    return ",".join(row) + "\n" + ",".join(map(str, row.values())) + "\n"


def two_sheets():
    book = openpyxl.Workbook()
    for sheet in book.active, book.create_sheet("Refunds"):
        sheet.append(["id", "v"])
        sheet.append([1, "a"])
    book.save(out := io.BytesIO())
    return out.getvalue()


def archive(*names):
    with zipfile.ZipFile(out := io.BytesIO(), "w") as members:
        for name in names:
            members.writestr(name, GOOD)
    return out.getvalue()


def warnings(loads, condition="TRUE"):
    database = loads.table.split(".")[0]
    condition += f" AND database = '{database}'"
    return loads.sql(f"SELECT file, code FROM system.load_warnings WHERE {condition} ORDER BY file, code")


def copy(loads, options, file_format=CSV):
    return loads.sql(loads.copy(f"FILE_FORMAT = ({file_format}) {options}"))


@pytest.fixture(autouse=True)
def table(loads):
    loads.create("id INT, v VARCHAR")


BAD_FILES = {
    "new column": (CSV, "id,v,tax\n1,a,2\n", "unmatched_fields", "tax"),
    "header only": (CSV, "id,v\n", "empty_file", "no records"),
    "no bytes": (PARQUET, "", "empty_file", "0 bytes"),
    "cut CSV": (CSV, GOOD + "2", "incomplete_file", "truncated"),
    "cut NDJSON": (NDJSON, '{"id":1}\n{"id":', "incomplete_file", "truncated"),
    "cut gzip": (CSV, gzip.compress(GOOD.encode())[:-4], "incomplete_file", "gzip"),
    "second array": (JSON, json.dumps({"added": [ROW] * 20_000, "modified": [ROW]}), "unread_records", "modified"),
    "nested array": (JSON, json.dumps({"old": {"rows": [ROW]}, "added": [ROW]}), "unread_records", "old"),
    "second element": (XML, f"<all>{SALE * 9000}{SALE.replace('sale', 'refund')}</all>", "unread_records", "<refund>"),
    "other list": (XML, f"<all>{SALE}<fees><fee n='1'/><fee n='2'/></fees></all>", "unread_records", "<fees>"),
    "parent's attribute": (XML, f"<all><day quoted='May 1'>{SALE}</day></all>", "parent_attributes", "quoted of <day>"),
    "parent's element": (XML, f"<all>{f'<day><on>1</on>{SALE}</day>' * 2}</all>", "parent_attributes", "<on>"),
    "second sheet": (XLSX, two_sheets(), "unread_parts", "Refunds"),
    "comment": (f"{CSV} COMMENT_PREFIX = '#'", GOOD + "#2,b\n", "skipped_rows", "#2,b"),
}


@pytest.mark.parametrize(("file_format", "content", "code", "cause"), BAD_FILES.values(), ids=BAD_FILES)
def test_a_bad_file_is_stopped_with_its_cause(loads, file_format, content, code, cause):
    loads.write({"bad": content})
    # These stop a file only if their code is named.
    named = f"({code})" if code == "empty_file" or file_format == JSON else ""
    error = loads.copy_error(file_format, f"ON_ERROR = CONTINUE ON_WARNING = ABORT {named}")
    assert "'bad'" in error and code in error
    assert cause in copy(loads, f"ON_WARNING = SKIP_FILE {named} VALIDATION_MODE = RETURN_ERRORS", file_format)[-1][-1]
    [result] = copy(loads, f"ON_ERROR = CONTINUE ON_WARNING = SKIP_FILE ({code}) PURGE = TRUE", file_format)
    assert cause in result[3] and loads.rows() == []
    assert bool(loads.copied(file_format, "ON_ERROR = CONTINUE ON_WARNING = CONTINUE")) == (code != "empty_file")
    assert ("bad", code) in warnings(loads)


@pytest.mark.parametrize(("kind", "encode"), [("CSV PARSE_HEADER = TRUE", csv), ("PARQUET", parquet)])
def test_a_lost_column_needs_missing_field_as(loads, kind, encode):
    loads.write({"a": encode({"id": 1})})
    assert "lacks 'v'" in loads.copy_error(f"TYPE = {kind}")
    assert loads.copied(f"TYPE = {kind} MISSING_FIELD_AS = FIELD_DEFAULT", "ON_WARNING = ABORT") == [(1, None)]


GOOD_FILES = {
    "no last line break": (CSV, GOOD.strip()),
    "footer": (f"{CSV} SKIP_FOOTER = 1", GOOD + "Total,1\n"),
    "optional field": (NDJSON, '{"id":1}'),
    "JSON envelope": (JSON, json.dumps({"errors": [], "page": {"text": '"[{', "tags": ["x"]}, "added": [ROW]})),
    "XML envelope": (XML, f"<all version='1'><head><by>x</by></head><sales>{SALE}</sales></all>"),
    "chosen sheet": (f"{XLSX} SHEET = 'Refunds'", two_sheets()),
    "chosen member": (f"{CSV} MEMBER_PATTERN = 'a.csv'", archive("a.csv", "b.csv")),
    "side file": (CSV, archive("a.csv", "README.md")),
}


@pytest.mark.parametrize(("file_format", "content"), GOOD_FILES.values(), ids=GOOD_FILES)
def test_a_good_file_has_no_warning(loads, file_format, content):
    loads.write({"good": content, "_SUCCESS": ""})
    for _ in range(2):
        assert len(loads.copied(file_format, "ON_WARNING = ABORT")) == 1


@pytest.mark.parametrize(("file_format", "encode"), [(CSV, csv), (NDJSON, json.dumps), (PARQUET, parquet)])
def test_small_files_have_their_own_warnings(loads, file_format, encode):
    renamed = [*range(7, 15), 20]
    loads.write({f"{n:02}": encode({"id": n, "w" if n in renamed else "v": "a"}) for n in range(40)})
    assert len(loads.copied(file_format, "ON_WARNING = CONTINUE")) == 40
    assert warnings(loads) == [("07", "probable_rename"), ("07", "unmatched_fields")]
    assert warnings(loads, "message LIKE '%(in 9 files, most recently ''20'')'") == warnings(loads)


def test_nested_fields_count_and_columns_with_a_source_do_not(loads):
    loads.create("p TUPLE(x INT), day INT, seen INT DEFAULT 1")
    loads.write({"day=1/a": '{"p":{"x":1}}', "day=1/b": '{"p":{"x":1,"y":2}}', "day=2/a": '{"p":{"x":2}}'})
    copy(loads, "ON_WARNING = CONTINUE", NDJSON)
    assert set(warnings(loads)) == {("day=1/b", "unmatched_fields")}


def test_a_nested_field_is_missing_if_the_whole_file_lacks_it(loads):
    loads.create("p ARRAY(TUPLE(x INT, y INT))")
    rows = [[{"x": n}] if n == 7 else [{"x": n}, {"x": n, "y": 1}] for n in range(12)]
    loads.write({str(n): parquet({"p": row}) for n, row in enumerate(rows)})
    error = loads.copy_error("TYPE = PARQUET")
    assert "file '7'" in error and "p.y" in error
    assert len(copy(loads, "", PARQUET)) == 12
    assert warnings(loads, "code = 'missing_nested_fields'") == [("7", "missing_nested_fields")]


@pytest.mark.parametrize(("kind", "indent"), [("NDJSON", None), ("JSON", 2)])
def test_a_file_must_have_one_of_the_selected_paths(loads, kind, indent):
    records = {"error": {"error": 'no "id"', "data": None}, "null": {"id": None}, "sparse": {"data": {"v": "a"}}}
    loads.write({name: json.dumps(record, indent=indent) for name, record in records.items()})
    source = f"(SELECT $1:id, $1:data:v FROM {loads.location})"
    result = loads.sql(f"COPY INTO t FROM {source} FILE_FORMAT = (TYPE = {kind}) ON_WARNING = SKIP_FILE")
    assert [row[:2] for row in result] == [("error", 0), ("null", 1), ("sparse", 1)]
    assert ("error", "missing_columns") in warnings(loads)


@pytest.mark.parametrize("on_error", ["ABORT", "ABORT_2", "SKIP_FILE", "CONTINUE REJECTS = rejects"])
def test_a_skipped_file_replaces_nothing_and_loads_later(loads, on_error):
    options = f"ON_ERROR = {on_error} ON_WARNING = SKIP_FILE ON_CHANGE = REPLACE"
    loads.write({"a": GOOD})
    copy(loads, options)
    loads.write({"a": "id,v,w\n2,a,x\n", "b": "id,v,w\n3,a,x\n", "c": "id,v\n4,a\n"})
    assert [row[:3] for row in copy(loads, options)] == [("a", 0, 1), ("b", 0, 1), ("c", 1, 0)]
    assert loads.rows() == [(1, "a"), (4, "a")]
    loads.sql("ALTER TABLE t ADD COLUMN w VARCHAR")
    assert [row[0] for row in loads.copied(CSV, options)] == [2, 3, 4]


def test_bad_rows_still_follow_on_error(loads):
    loads.write({"a": GOOD + "x,b\n"})
    assert "line 3" in loads.copy_error(CSV, "ON_WARNING = SKIP_FILE")
    assert loads.copied(CSV, "ON_WARNING = SKIP_FILE ON_ERROR = CONTINUE") == [(1, "a")]


def test_a_skipped_file_adds_no_column(loads):
    loads.sql("ALTER TABLE t SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = TRUE)")
    loads.write({"a": GOOD, "b": "id,v,added\n3,a,x\n", "c": "id,renamed\n2,a\n"})
    assert loads.copied(CSV, "ON_WARNING = SKIP_FILE") == [(1, "a", None), (3, "a", "x")]


def test_notes_of_the_listing_abort(loads):
    assert "no file matches" in loads.copy_error(CSV, "ON_WARNING = ABORT (no_matching_file)")
    assert "unmatched_fields" in loads.copy_error(CSV, "ON_WARNING = ABORT (unmatched)")
    loads.write({"a": GOOD})
    copy(loads, "")
    loads.write({"a": GOOD + "2,a\n", "b": "id,v\n3,a\n"})
    for mode in "", "VALIDATION_MODE = RETURN_ERRORS":
        error = loads.copy_error(CSV, mode)
        assert "'a'" in error and "changed since" in error
    assert len(loads.rows()) == 1
    assert len(loads.copied(CSV, "ON_WARNING = ABORT ON_CHANGE = SKIP")) == 2
    loads.write({"c": ""})
    assert "empty_file" in loads.copy_error(CSV, "ON_WARNING = ABORT (empty_file) ON_CHANGE = SKIP")


@pytest.mark.parametrize("store", ["fs", "s3"])
def test_a_copy_is_skipped_while_its_original_is_loaded(loads, store):
    stage = loads.folder.name
    with FakeBucket() as bucket:
        keys = f"ENDPOINT_URL = '{bucket.endpoint}' ACCESS_KEY_ID = 'k' SECRET_ACCESS_KEY = 's' REGION = 'us-east-1'"
        url = loads.location if store == "fs" else f"'s3://{BUCKET}/' CONNECTION = ({keys})"
        loads.sql(f"CREATE STAGE {stage} URL = {url} FILE_FORMAT = ({CSV}) COPY_OPTIONS = (ON_WARNING = SKIP_FILE)")
        for name, content in {"a": GOOD, "b": GOOD, "c": "id,v\n2,a\n"}.items():
            loads.write({name: content})
            bucket.put(name, content.encode())

        def loaded(options=""):
            return {row[0]: row[1] for row in loads.sql(f"COPY INTO t FROM @{stage} {options}")}

        assert list(loaded("VALIDATION_MODE = RETURN_ERRORS")) == ["b"]
        assert loaded() == {"a": 1, "b": 0, "c": 1}
        assert loaded() == {"b": 0}
        assert "the same content as 'a'" in loads.error(f"COPY INTO t FROM @{stage} ON_WARNING = ABORT")
        loads.sql("REVERT FILE 'a' IN t")
        assert loaded() == {"b": 0}
        loads.sql("REVERT FILE 'a' IN t FORGET")
        assert loaded("FILES = ('b')") == {"b": 1}
        loads.sql("TRUNCATE TABLE t")
        assert loaded() == {"a": 1, "b": 0, "c": 1}
        assert loaded("FORCE = TRUE") == {"a": 1, "b": 1, "c": 1}


def test_a_purged_file_that_is_sent_again_is_a_copy(loads):
    for _ in range(2):
        loads.write({"a": GOOD})
        assert loads.copied(CSV, "ON_WARNING = SKIP_FILE PURGE = TRUE") == [(1, "a")]


@pytest.mark.parametrize("action", ["CONTINUE", "SKIP_FILE", "ABORT"])
def test_a_rotated_file_is_a_copy_unless_its_original_is_replaced(loads, action):
    options = f"ON_WARNING = {action} ON_ERROR = SKIP_FILE ON_CHANGE = REPLACE"

    def load(**ids):
        loads.write({name: f"id,v\n{value},a\n" for name, value in ids.items()})
        return [row[0] for row in loads.copied(CSV, options)]

    assert load(a=1) == [1]
    assert load(a=22, b=1) == [1, 22]
    assert ("b", "duplicate_content") not in warnings(loads)
    if action == "ABORT":
        with pytest.raises(Exception, match="'a', which was not replaced"):
            load(a="invalid", b=22, c=1)
    else:
        assert load(a="invalid", b=22, c=1) == ([1, 22, 22] if action == "CONTINUE" else [1, 22])
    assert ("b", "duplicate_content") in warnings(loads)
    assert load(a=333) == [1, 22, 333]


def test_a_pipe_holds_a_copy_but_not_an_empty_file(loads, connection):
    pipe = LocalPipe(lambda sql: run(connection, sql), loads.folder)
    pipe.write("a", 1)
    pipe.create(POLLING)
    pipe.expect(1)
    pipe.write("copy", 1)
    pipe.write("empty")
    pipe.wait(lambda: ("copy", "duplicate_content") in warnings(loads))
    pipe.wait_for_files({"copy": "failed"})
    assert pipe.ids() == [1]


def test_abort_stops_a_pipe_until_the_file_is_fixed(loads, connection):
    pipe = LocalPipe(lambda sql: run(connection, sql), loads.folder)
    pipe.write("a", 1)
    pipe.write("empty")
    pipe.create(POLLING, "ON_WARNING = ABORT (empty_file)")
    pipe.wait(lambda: "empty_file" in (pipe.status()["state_reason"] or ""))
    assert pipe.ids() == []
    pipe.write("empty", 2)
    pipe.expect(1, 2)


def test_load_aborts_for_a_possible_total_and_for_a_copy(loads):
    loads.create("item VARCHAR, amount INT")
    rows = "item,amount\na,1\nb,2\nc,3\n"
    loads.write({"total.csv": rows + "Total,9\n", "a.csv": rows, "b.csv": rows})
    assert "possible_total" in loads.failed(path="total.csv")
    loads.loaded(path="a.csv")
    assert "duplicate_content" in loads.failed(path="b.csv")


@pytest.mark.parametrize("is_uploaded_first", [False, True])
def test_uploads_are_compared_with_files_in_place(loads, tmp_path, is_uploaded_first):
    first, second = (tmp_path, loads.folder) if is_uploaded_first else (loads.folder, tmp_path)
    loads.folder = first
    loads.write({"a.csv": GOOD})
    loads.loaded(path="a.csv")
    loads.folder = second
    loads.write({"copy.csv": GOOD, "other.csv": "id,v\n2,b\n"})
    assert "held for duplicate_content" in loads.failed(path="copy.csv")
    loads.loaded(path="other.csv")
    assert loads.rows() == [(1, "a"), (2, "b")]


@pytest.mark.parametrize(
    ("code", "value", "option"),
    [("ambiguous_dates", "01/02/2025", "DATE_ORDER = DMY"), ("ambiguous_numbers", "1.840", "DECIMAL_SEPARATOR = ','")],
)
def test_load_stops_for_a_warning_of_detection_or_stores_it(loads, code, value, option):
    loads.sql("DROP TABLE t")
    loads.write({"a.csv": f"id;v\n1;{value}\n2;{value}\n"})
    for mode in "abort", f"skip_file({code})":
        assert code in loads.refused("--on-warning", mode)
    if code == "ambiguous_numbers":
        # The reader refuses these values too.
        assert option in loads.failed("--on-warning", "abort(empty_file)")
    else:
        loads.loaded("--on-warning", "abort(empty_file)")
        assert [stored for _, stored in warnings(loads)] == [code]
        loads.sql("DROP TABLE t")
    loads.loaded("--on-warning", "abort", "--format-options", option)


def test_load_stops_for_a_changed_upload(loads, tmp_path):
    loads.folder = tmp_path
    loads.write({"a.csv": GOOD})
    loads.loaded()
    loads.write({"a.csv": GOOD + "2,a\n"})
    assert "has changed" in loads.failed()
    assert "skipped, although changed" in loads.loaded("--on-change", "skip")
    assert len(loads.rows()) == 1


def test_a_file_with_fewer_rows_than_its_footer_states_destroys_nothing(loads):
    footer, options = f"{CSV} SKIP_FOOTER = 1", "ON_CHANGE = REPLACE PURGE = TRUE"
    loads.write({"a": GOOD + "2,a\nTRAILER,2\n"})
    loads.copied(footer)
    loads.write({"a": GOOD + "TRAILER,5\n"})
    assert "held for incomplete_file" in loads.copy_error(footer, options)
    options += " ON_WARNING = CONTINUE"
    assert "replaces nothing" in loads.copy_error(footer, options)
    assert len(loads.copied(footer, options.replace("CONTINUE", "SKIP_FILE"))) == 2
    loads.sql("REVERT FILE 'a' IN t")
    assert len(loads.copied(footer, options)) == 1
    assert (loads.folder / "a").exists()
    assert "incomplete" in str(loads.sql(f"VERIFY t FROM {loads.location}"))


def test_a_short_new_version_is_skipped_alone(loads):
    footer, options = f"{CSV} SKIP_FOOTER = 1", "ON_CHANGE = REPLACE ON_ERROR = SKIP_FILE"
    loads.write({"a": GOOD + "2,a\nTRAILER,2\n", "b": "id,v\n3,a\nTRAILER,1\n"})
    loads.copied(footer)
    loads.write({"a": GOOD + "TRAILER,5\n", "b": "id,v\n44,a\nTRAILER,1\n"})
    for _ in range(2):
        assert "differs from the number of rows" in copy(loads, options, footer)[0][3]
        assert [row[0] for row in loads.rows()] == [1, 2, 44]
    assert ("a", "incomplete_file") in warnings(loads)


def test_a_file_may_have_only_null_records(loads):
    file_format = f"{NDJSON} SKIP_NULL_RECORDS = TRUE"
    loads.write({"a": "null\nnull\n", "b": '{"id": 1}\n'})
    assert loads.copied(file_format, "ON_WARNING = ABORT") == [(1, None)]


def test_load_stops_for_another_date_order(loads):
    loads.create("id INT, day DATE")
    loads.write({"a.csv": "id,day\n1,31/01/2025\n", "b.csv": "id,day\n2,01/31/2025\n"})
    loads.loaded(path="a.csv")
    assert "files_differ" in loads.failed(path="b.csv")
