"""`stevedore load` and format detection on feeds whose files drift."""

import json

import openpyxl
import pytest

from stevedore_server import Server, run


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with Server(tmp_path_factory.mktemp("drift") / "data", allow_fs=[tmp_path_factory.getbasetemp()]) as started:
        yield started


class Feed:
    """One directory and one table, which SQL calls {url} and {t}."""

    def __init__(self, server, directory):
        self.server = server
        self.directory = directory

    def put(self, name, text, encoding="utf-8"):
        (self.directory / name).write_bytes(text.encode(encoding))

    def load(self, *flags, succeeds=True):
        done = self.server.load(self.directory, "--into", self.directory.name, *flags)
        assert (done.returncode == 0) == succeeds, done.stderr
        return done.stdout + done.stderr

    def sql(self, text):
        with self.server.connect() as connection:
            rows = run(connection, text.format(t=self.directory.name, url=f"'fs://{self.directory}/'"))
        return [tuple(row.values()) for row in rows]


@pytest.fixture
def feed(server, tmp_path):
    return Feed(server, tmp_path)


def test_a_copy_needs_nothing_that_the_first_load_detected(feed):
    feed.put("1.csv", "id;amount\n1;1.250,50\n")
    feed.load()
    feed.put("2.csv", "amount;id;units\n1.250;2;9\n")
    feed.sql("COPY INTO {t} FROM {url}")
    assert feed.sql("SELECT amount, units FROM {t} ORDER BY id") == [(1250.5, None), (1250.0, 9)]
    assert "ABORT" in feed.load("--dry-run")


def test_a_renamed_key_is_never_invented(feed):
    feed.put("1.csv", "order_id,amount\n1,5\n2,6\n")
    feed.load("--key", "order_id")
    feed.put("2.csv", "Order ID,amount\n1,50\n2,60\n")
    assert "'order_id' now also loads the renamed field 'Order ID'" in feed.load()
    assert feed.sql("SELECT * FROM {t} ORDER BY 1") == [(1, 50), (2, 60)]


def test_a_declared_table_stops_at_a_new_field(feed):
    feed.sql("CREATE TABLE {t} (id INT)")
    feed.put("1.csv", "id,n\n1,2\n")
    assert "ADD COLUMN IF NOT EXISTS n BIGINT" in feed.load(succeeds=False)
    assert "warning[unmatched_fields]: " in feed.load("--on-warning", "abort except (unmatched_fields)")


def test_under_strict_a_file_without_a_header_needs_a_flag(feed):
    feed.sql("CREATE TABLE {t} (id INT, n INT) STRICT = TRUE")
    feed.put("1.csv", "1,2\n3,4\n")
    assert "--header=no" in feed.load(succeeds=False)
    feed.load("--header=no")
    assert feed.sql("SELECT sum(n) FROM {t}") == [(6,)]


def test_a_padded_header_is_not_a_row(feed):
    feed.put("1.csv", "site,day,n,,,,,\n" + "".join(f"mill,2026-03-0{n},{n},,,,,\n" for n in range(1, 6)))
    feed.load()
    assert feed.sql("SELECT count(*), sum(n) FROM {t}") == [(5, 15)]


def test_one_legacy_byte_needs_the_encoding(feed):
    feed.put("1.csv", "id,site\n" + "".join(f"{n},Mill Road\n" for n in range(99)) + "99,\xa0K Depot\n", "cp1252")
    option = "ENCODING = 'windows-1252'"
    assert option in feed.load(succeeds=False)
    feed.load("--format-options", option)
    assert feed.sql("SELECT site FROM {t} WHERE id = 99") == [("\xa0K Depot",)]


def test_files_with_one_shared_column_ask_for_a_header(feed):
    feed.put("1.csv", "code,name,area\nAB,Mill,North\nCD,Dock,South\n")
    feed.put("2.csv", "code,title,zone,staff\nAB,Mill,North,4\nCD,Dock,South,9\n")
    assert "--header" in feed.load(succeeds=False)
    assert "mostly differ" in feed.load("--header", succeeds=False)
    feed.load("--header", "--on-warning", "abort except (files_differ, missing_columns)")
    assert feed.sql("SELECT count(code) FROM {t}") == [(4,)]


def test_a_row_may_start_like_the_trailer(feed):
    feed.put("1.csv", "kind,n,amount\nA,1,2.5\nT,5,17.5\nT,2\n")
    feed.load("--format-options", "FOOTER_PATTERN = '^T,'")
    assert feed.sql("SELECT sum(amount) FROM {t}") == [(20.0,)]


def test_remarks_beside_a_table_are_not_its_header(feed):
    book = openpyxl.Workbook()
    for row in [("site", "n"), ("a", 1), ("b", 2), ("c", "none", None, "ask", "again"), ("d", 4), ("e", 5)]:
        book.active.append(row)
    book.save(feed.directory / "1.xlsx")
    feed.load()
    assert feed.sql("SELECT count(site) FROM {t}") == [(5,)]


def test_a_value_after_many_records_is_named(feed):
    feed.put("1.json", json.dumps({"readings": [{"n": n, "unit": "kelvin"} for n in range(15_000)], "station": "x"}))
    assert "station" in feed.load()


def test_a_late_file_that_makes_a_column_text_is_noted(feed):
    for day in range(10, 22):
        feed.put(f"{day}.csv", f"ward,votes\nnorth,{day}\nsouth," + ('"1,176"' if day == 20 else "999") + "\n")
    assert "THOUSANDS_SEPARATOR" in feed.load()


@pytest.mark.parametrize("kind", ["csv", "xlsx"])
def test_a_copy_holds_a_file_with_a_total(feed, kind):
    book = openpyxl.Workbook()
    for row in [("site", "n"), ("a", 1), ("b", 2), ("c", 4), ("Total", 7)]:
        book.active.append(row)
    book.save(feed.directory / "1.xlsx")
    for number in range(20):
        feed.put(f"{number}.csv", f"site,n\na,1\nb,2\nc,{number}\n" + ("Total,7\n" if number == 4 else ""))
    feed.sql("CREATE TABLE {t} (site VARCHAR, n INT)")
    options = f"PATTERN = '.*{kind}' FILE_FORMAT = (TYPE = {kind}) ON_ERROR = SKIP_FILE RETURN_FAILED_ONLY = TRUE"
    [(_, rows, _, error, _)] = feed.sql("COPY INTO {t} FROM {url} " + options)
    assert rows == 0
    assert "may be a total" in error


def test_a_first_load_warns_if_its_files_differ(feed):
    feed.put("1.csv", "id,a,amount\n1,1,5\n")
    feed.put("2.csv", "id,a,total\n2,2,6\n")
    assert "warning[missing_columns]: the file lacks" in feed.load()
