"""The console's list of rejected rows. Expected marks are written as «…»."""

import io
import itertools

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from support.console_fixture import Console

numbers = itertools.count(1)

KEEP = "ON_ERROR = CONTINUE REJECTS = {table}_rejects"


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    with Console(tmp_path_factory.mktemp("console"), accounts=True) as console:
        yield console


class Load:
    def __init__(self, console, files, file_format="CSV", columns="s VARCHAR, n INT NOT NULL"):
        self.api, self.table = console.api, f"t{next(numbers)}"
        self.stage = console.stage(files, f"FILE_FORMAT = (TYPE = {file_format})")
        console.sql(f"CREATE TABLE {self.table} ({columns})")

    def run(self, options=KEEP, source="@{stage}"):
        sql = f"COPY INTO {{table}} FROM {source} {options}".format(table=self.table, stage=self.stage)
        self.api.request("POST", "statements", json={"sql": sql})
        [load] = self.api.get("loads", database="default", table=self.table)["loads"]
        self.path = f"loads/{load['id']}/rejected-rows"
        return self

    def page(self, **query):
        return self.api.get(self.path, **query)

    def rows(self, **query):
        return [row for page in self.api.pages(self.path, **query) for row in page["rows"]]

    def records(self):
        return [marked(row["raw_record"], row["bad_value"]) for row in self.rows()]


def marked(text, span):
    if span is None:
        return text
    data, start, end = text.encode(), span["start"], span["end"]
    return f"{data[:start].decode()}«{data[start:end].decode()}»{data[end:].decode()}"


def parquet(**columns):
    file = io.BytesIO()
    pq.write_table(pa.table(columns), file)
    return file.getvalue()


@pytest.mark.parametrize(
    ("file_format", "template", "records"),
    [
        (
            "CSV",
            "{}",
            ["x,«x»", '"é,\n",«"a""\nb"»', ",«»", "a,1,«2,3»", "a«»", '«"a"b»,1', f"a,«{'é' * 150}»", 'a,«"1»'],
        ),
        ("CSV PARSE_HEADER = TRUE FIELD_DELIMITER = ';'", "n;s\n{}", ["«x»;xx", "x;x", "«»;a", " x;x", "«\tx»;x"]),
        ("TSV", "{}", ["a\\tb\t«a\\tb»", "\\N\t«\\N»"]),
        ("FIXED_WIDTH FIELD_WIDTHS = (2, 2) FIELD_GAP = 1", "{}", ["é  «é»", "«abc»1"]),
        (
            "NDJSON ERROR_ON_UNKNOWN_FIELD = TRUE",
            "{}",
            ['{"s":"x","n":«"x"»}', '{"s":null,"n":«null»}', '{"s":"z","n":1,«"z"»:1}', ' {"s":"é",«?»}', '{"s":"n"}'],
        ),
        ("JSON", "[\n  {}]", ['{"s": "x",\n "n": «?»}']),
        ("XML", "<all>{}</all>", ["<o><s>xx</s><n>«x»</n></o>"]),
    ],
    ids=["csv", "header", "tsv", "fixed_width", "ndjson", "json", "xml"],
)
def test_bad_values_are_marked_in_text_formats(console, file_format, template, records):
    content = template.format("\n".join(records)).replace("«", "").replace("»", "")
    assert Load(console, {"a": content}, file_format).run().records() == records


def test_bad_values_are_marked_in_parquet(console):
    content = parquet(s=["x", "x"], n=[1e30, 1], a=[[], ["1", "x", "x"]])
    load = Load(console, {"a": content}, "PARQUET", "s VARCHAR, n INT, a ARRAY(INT)").run()
    assert load.records() == ['{"s":"x","n":«1.0e30»,"a":[]}', '{"s":"x","n":1.0,"a":["1",«"x"»,"x"]}']


def test_marks_follow_a_transform(console):
    load = Load(console, {"a": b"x,x\n1,\xff\n"}).run(source="(SELECT upper($2), $1 FROM @{stage})")
    assert load.records() == ["«x»,x", "1,«\\xFF»"]


def test_pages_have_each_error_once(console):
    record = '{"a": ["x", "y", "z"]}\n'
    files = {"it's\\a": record, "j.gz": b"\x1f\x8b damaged", "k": record.replace("z", "w")}
    load = Load(console, files, "NDJSON", "n INT")
    rows = load.run(source="(SELECT f.value FROM @{stage}, LATERAL FLATTEN(input => $1:a) f)").rows()
    assert [(row["file"], row["row"]) for row in rows] == [("it's\\a", 1)] * 3 + [("j.gz", None)] + [("k", 1)] * 3
    assert load.rows(limit=1) == rows
    assert load.rows(file="it's\\a", limit=2) == rows[:3]
    assert console.api.error("GET", load.path, page_token="nonsense")["status"] == 400


def test_the_table_is_found_until_it_is_dropped(console):
    load = Load(console, {"a": "x,x\n"}).run()
    Load(console, {"other": "y,y\n"}).run(KEEP.format(table=load.table))
    console.sql(f'ALTER TABLE {load.table}_rejects RENAME TO "Bad rows"')
    console.sql('ALTER TABLE "Bad rows" RENAME COLUMN raw_record TO "The record"')
    page = load.page()
    assert (page["source"], page["table"]) == ("rejects_table", {"database": "default", "name": "Bad rows"})
    assert load.records() == ["x,«x»"]
    console.sql('ALTER TABLE "Bad rows" DROP COLUMN line')
    assert load.page()["reason"] == "table_altered"
    console.sql('DROP TABLE "Bad rows"')
    assert (load.page()["reason"], load.records()) == ("table_dropped", [None])


def test_first_errors_replace_a_rejects_table(console):
    load = Load(console, {"a": "a,1\né,é\nb,y\n", "b": "a,1\n", "c": "a\n"}).run("ON_ERROR = CONTINUE")
    page = load.page()
    assert (page["source"], page["reason"], page["table"]) == ("first_errors", "no_rejects_table", None)
    first, second = load.rows(limit=1)
    assert (first["file"], first["line"], first["column"], first["error_code"]) == ("a", 2, "n", "invalid_value")
    assert marked(first["message"], first["message_value"]).startswith("invalid value '«é»' for")
    assert load.page(file="c", limit=1)["rows"] == [second]


def test_an_aborted_load_shows_its_error(console):
    load = Load(console, {"a": parquet(n=["1", "x", "y"])}, "PARQUET", "n INT")
    page = load.run("ON_ERROR = ABORT_2 REJECTS = {table}_rejects").page()
    assert page["reason"] == "not_committed"
    assert [(row["line"], row["row"]) for row in page["rows"]] == [(None, 3)]


def test_records_need_select_on_the_rejects_table(console):
    other = Load(console, {"a": "x,x\n"}).run()
    load = Load(console, {"a": "secret,x\n"})
    load.api = console.user("INSERT ON default.*", f"READ ON STAGE {load.stage}")
    page = load.run(KEEP.format(table=other.table)).page()
    assert (page["reason"], page["table"], len(page["rows"])) == ("no_privilege", None, 1)
    assert "secret" not in str(page)
    console.sql(f"GRANT SELECT ON default.{other.table}_rejects TO USER {load.api.user}")
    assert load.records() == ["secret,«x»"]
    assert load.api.error("GET", other.path)["status"] == 404
