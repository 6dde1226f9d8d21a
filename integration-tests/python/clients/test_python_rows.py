"""Loads of dicts and unnamed frames through the Python module."""

import datetime
import io
import uuid
from decimal import Decimal

import numpy
import pandas
import pyarrow
import pytest

# The main process of pytest-xdist cannot import StevedoreWarning, and would fail to report one.
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")

NOON = datetime.datetime(2026, 3, 14, 12, tzinfo=datetime.timezone.utc)


def test_dicts_keep_their_values(mine, load):
    first = {"id": 1, "zip": "007", "price": Decimal("1.5"), "at": NOON, "day": NOON.date(), "raw": b"\xff"}
    first |= {"huge": 2**64, "tags": ["a"], "place": {"name": "x", "open": True}}
    assert load([first]).rows == 1
    second = first | {"id": 2, "price": Decimal("12345.5")}
    assert load((second,)).rows == 1
    nested = {"tags": '["a"]', "place__name": "x", "place__open": True}
    expected = [{key: value for key, value in row.items() if key != "place"} | nested for row in (first, second)]
    assert mine.sql("SELECT * FROM t ORDER BY id").rows() == expected


def test_a_frame_of_many_row_groups_loads_as_one_file_in_its_order(mine, load):
    ids = numpy.arange(1_200_000)
    frame = pandas.DataFrame({"id": ids, "name": pandas.Series(ids % 7).astype(str).where(ids % 3 > 0)})
    frame = frame.assign(**{f"flag_{number}": ids % 2 == 0 for number in range(15)})
    assert load(frame).rows == len(frame)
    assert mine.sql("SELECT count(DISTINCT source$file), max(source$row - id) FROM t").fetchone() == (1, 1)
    summary = "SELECT sum(id), count(name), sum(name::INT), count_if(flag_14) FROM t"
    assert mine.sql(summary).fetchone() == (ids.sum(), 800_000, (ids % 7)[ids % 3 > 0].sum(), 600_000)


def test_the_last_row_of_a_generator_can_add_keys_and_widen_types(mine, load):
    def rows():
        yield from ({"id": id, "amount": 1, "place": {"name": "x"}, "tags": []} for id in range(10_000))
        yield {"late": "yes", "amount": 2.5, "id": 10_000, "place": {"floor": 3}, "tags": [7]}

    assert load(rows()).rows == 10_001
    assert mine.sql("SELECT * FROM t WHERE id IN (0, 10000) ORDER BY id").rows() == [
        {"id": 0, "amount": 1.0, "place__name": "x", "place__floor": None, "tags": "[]", "late": None},
        {"id": 10_000, "amount": 2.5, "place__name": None, "place__floor": 3, "tags": "[7]", "late": "yes"},
    ]


def test_a_generator_may_reuse_its_dict(mine, load):
    def rows():
        row = {"ids": []}
        for id in range(2):
            row["ids"].append(id)
            yield row

    load(rows())
    assert sorted(mine.sql("SELECT ids FROM t").fetchall()) == [("[0,1]",), ("[0]",)]


def test_values_of_other_libraries_are_converted(mine, load):
    id = uuid.uuid4()
    tokyo = pandas.Timestamp(NOON).tz_convert("Asia/Tokyo")
    load([{"id": id, "n": numpy.int32(1), "at": tokyo}, {"id": None, "n": pandas.NA, "at": pandas.NaT}])
    assert mine.sql("SELECT * FROM t ORDER BY n NULLS LAST").fetchall() == [(str(id), 1, NOON), (None, None, None)]


@pytest.mark.parametrize(
    ("values", "message", "line"),
    [
        ([Decimal(1), 0.1], "mixes Decimal and float", 2),
        ([Decimal("NaN")], "no DECIMAL can hold", 1),
        ([object()], "type object", 1),
        ([pandas.DateOffset(months=1)], "type DateOffset", 1),
    ],
)
def test_a_value_that_would_change_fails_the_load(module, mine, load, values, message, line):
    with pytest.raises(module.StevedoreError, match=message) as refused:
        load([{"v": value} for value in values])
    assert (refused.value.kind, refused.value.line) == ("invalid_input", line)
    assert mine.sql("SHOW TABLES").rows() == []


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([1, "two"], ["1", "two"]),
        ([1, True], ["1", "true"]),
        ([NOON.date(), NOON], [NOON.replace(hour=0), NOON]),
        ([NOON, NOON.replace(tzinfo=None)], [NOON, NOON]),
        ([{"a": [1]}, None, {"a": [[]]}], ["[1]", None, "[[]]"]),
        ([{1: 2}], ['{"1":2}']),
        ([{}, {"a": 1}], [None, 1]),
        ([2**60 + 1, 0.5], [2**60 + 1, 0.5]),
    ],
)
def test_mixed_values_get_a_column_that_holds_them_all(mine, load, values, expected):
    load([{"id": id, "v": value} for id, value in enumerate(values)])
    assert mine.sql("SELECT * FROM t ORDER BY id").fetchall() == list(enumerate(expected))


def test_a_failing_generator_loads_nothing(mine, load):
    def rows():
        yield from ({"id": id} for id in range(10_000))
        raise ConnectionError("the API is down")

    with pytest.raises(ConnectionError):
        load(rows())
    assert mine.sql("SHOW TABLES").rows() == []


def test_other_iterables_are_files_or_say_what_to_pass(module, load, tmp_path):
    for name in "ab":
        (tmp_path / f"{name}.csv").write_text(f"id,v\n1,{name}\n")
    assert load(tmp_path.glob("*.csv")).files == 2
    assert load({str(tmp_path / "a.csv"): "a note"}).skipped_files == {"already_loaded": 1}
    with pytest.raises(TypeError, match=r"pass \[row\]"):
        load({"id": 1})
    with pytest.raises(TypeError, match="cannot load a tuple"):
        load([(1, "a")])
    with pytest.raises(module.StevedoreError, match="row 2: expected a dict"):
        load([{"id": 1}, "a.csv"])
    with pytest.raises(module.StevedoreError, match="no files or rows") as empty:
        load(iter([]))
    assert (empty.value.code, empty.value.kind) == ("load_failed", "invalid_input")


def test_named_dicts_load_once_and_can_be_corrected(mine, load):
    assert [load([{"id": 1}], name="monday").rows for _ in range(2)] == [1, 0]
    assert load([{"id": 2}], name="monday", on_change="replace").replaced_rows == 1
    assert mine.sql("SELECT id FROM t").fetchall() == [(2,)]


def test_a_result_can_be_loaded(mine, load):
    assert load(mine.sql("SELECT number AS id FROM numbers(3)")).rows == 3


def test_an_unnamed_frame_is_no_copy_of_an_equal_one(mine, load):
    for state in ("open", "closed", "open"):
        loaded = load(pyarrow.table({"id": [1], "state": [state]}), key="id")
        assert "duplicate_content" not in [warning.code for warning in loaded.warnings]
    assert mine.sql("SELECT state FROM t").fetchall() == [("open",)]


def test_a_named_copy_is_refused(module, load):
    load([{"id": 1}], name="monday")
    with pytest.raises(module.StevedoreError, match="duplicate_content"):
        load([{"id": 1}], name="tuesday")


def test_an_unnamed_frame_wins_over_earlier_files_and_loses_to_the_next_one(mine, load, tmp_path):
    for day in (1, 2):
        file = tmp_path / f"tickets-{day}.csv"
        file.write_text(f"id,state\n1,day {day}\n")
        load(file, key="id")
        assert mine.sql("SELECT state FROM t").fetchall() == [(f"day {day}",)]
        for state in ("closed", "open"):
            assert not load([{"id": 1, "state": state}]).warnings
            assert mine.sql("SELECT state FROM t").fetchall() == [(state,)]


def test_an_unnamed_frame_loses_to_the_next_file_of_a_subdirectory(mine, load, tmp_path):
    folder = tmp_path / "tickets"
    (folder / "year=2026").mkdir(parents=True)
    for month in (1, 2):
        (folder / f"year=2026/0{month}.csv").write_text(f"id,state\n1,month {month}\n")
        load(folder, key="id")
        assert mine.sql("SELECT state FROM t").fetchall() == [(f"month {month}",)]
        load([{"id": 1, "state": "closed", "year": 2027}])
        assert mine.sql("SELECT state, year FROM t").fetchall() == [("closed", 2027)]


def test_messages_name_arguments_and_keep_values(module, mine, load, tmp_path):
    mine.sql("CREATE TABLE t (id INT, day DATE)")
    file = tmp_path / "a --force.csv"
    for row, expected in [
        ("x --force,2026-01-31", "a --force.csv', line 3: invalid value 'x --force'"),
        ("2,31/01/2026", "add format_options='DATE_ORDER = DMY'"),
    ]:
        file.write_text(f"id,day\n1,2026-01-31\n{row}\n")
        with pytest.raises(module.StevedoreError, match=expected):
            load(file, format_options="DATE_ORDER = YMD")
    with pytest.raises(module.StevedoreError, match="force=True loads .* contradicts on_change='skip'"):
        load(file, force=True, on_change="skip")


def test_an_error_of_a_load_names_no_flag(module, mine, load):
    mine.sql("CREATE TABLE t (id BIGINT)")
    with pytest.raises(module.StevedoreError) as refused:
        load([{"id": 2, "extra": "x"}])
    assert " --" not in str(refused.value)


def test_a_data_frame_keeps_large_integers_beside_nulls(mine):
    large = 2**60 + 1
    rows = f"VALUES ({large}, 1, [{large}, NULL]), (NULL, NULL, NULL)"
    frame = mine.sql(f"SELECT * FROM ({rows}) v(large, small, list)").df()
    assert (frame["large"][0], frame["list"][0], frame["small"].dtype) == (large, [large, None], "float64")


def test_habits_of_pandas_and_duckdb_get_a_hint(module, mine, load):
    orders = pyarrow.table({"id": [1]})
    for guess, hint in [
        (lambda: load(orders, if_exists="replace"), "replace=True"),
        (lambda: module.sql("SELECT 1", data_dir="data"), "connect"),
        (lambda: load({"a": orders}), "each into its table"),
        (lambda: load(iter([orders])), "concat"),
        (lambda: load(io.StringIO("id")), "its path"),
        (lambda: mine.sql("SELECT 1").to_arrow(), r"write \.arrow\(\)"),
        (lambda: mine.sql("SELECT 1").to_csv("a.csv"), r"df\(\).to_csv"),
    ]:
        with pytest.raises((TypeError, AttributeError), match=hint):
            guess()
    with pytest.raises(module.StevedoreError, match=r"load\(orders, into='orders'\)"):
        mine.sql("SELECT * FROM orders")
