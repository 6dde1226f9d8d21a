"""How dicts differ from a JSON file, with which the matrix compares them. See also test_python_rows.py."""

import datetime
import json
import tracemalloc
import uuid
from decimal import Decimal

import numpy
import pandas
import pytest

# The main process of pytest-xdist cannot import StevedoreWarning, and would fail to report one.
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")

NOON = datetime.datetime(2026, 3, 14, 12, tzinfo=datetime.timezone.utc)
TYPED = {"rate": Decimal("0.123456"), "whole": Decimal(5), "at": NOON, "day": NOON.date(), "raw": b"\xff"}
TYPES = {"rate": "DECIMAL(18, 6)", "whole": "DECIMAL(38, 0)", "at": "TIMESTAMP", "day": "DATE", "raw": "BINARY"}


def types(mine):
    return {row["Field"]: row["Type"] for row in mine.sql("DESC TABLE t").rows()}


@pytest.mark.parametrize("earlier", [[], [{"id": 0}], [{"id": 0} | dict.fromkeys(TYPED)], [{"id": 0} | TYPED]])
def test_values_that_json_lacks_keep_their_types(mine, load, earlier):
    for row in [*earlier, {"id": 1} | TYPED]:
        load([row])
    assert types(mine) == {"id": "BIGINT"} | TYPES
    assert mine.sql("SELECT * FROM t WHERE id = 1").rows() == [{"id": 1} | TYPED]


def test_text_and_variant_columns_get_plain_json(mine, load):
    price = Decimal("1.50")
    row = {"text": price, "any": price, "nested": {"price": price, "raw": b"\xff", "at": NOON, 7: "é"}}
    load([row], types={"text": "VARCHAR", "any": "VARIANT", "nested": "VARIANT"})
    mine.sql("ALTER TABLE t MODIFY COLUMN text ALIASES ('label')")
    load([{"Label": price, "any": price, "nested": row["nested"]}])
    nested = '{"price":1.50,"raw":"ff","at":"2026-03-14T12:00:00+00:00","7":"é"}'
    assert mine.sql("SELECT * FROM t").fetchall() == [("1.50", "1.50", nested)] * 2

    mine.sql("CREATE TABLE whole (record VARIANT)")
    load([{"price": price}], "whole")
    assert json.loads(mine.sql("SELECT record FROM whole").fetchone()[0]) == {"price": 1.5}


def test_other_values_load_as_in_a_frame(mine, load):
    rows = [
        {"id": uuid.uuid4(), "n": numpy.int32(1), "at": pandas.Timestamp(NOON), "time": NOON.time(), "took": took}
        for took in (datetime.timedelta(0), datetime.timedelta(1, 60.5), datetime.timedelta(seconds=-10))
    ]
    rows.append({"n": pandas.NA, "at": pandas.NaT})
    texts = [row | {"id": str(row["id"]), "time": str(row["time"])} for row in rows[:-1]]
    load(pandas.DataFrame([*texts, rows[-1]]), "first")
    load(rows, "second")
    first, second = (mine.sql(f"SELECT * FROM {table} ORDER BY took").rows() for table in ("first", "second"))
    assert first == second


@pytest.mark.parametrize(
    ("values", "message"),
    [
        (["n/a", Decimal(1)], "'v' mixes str and Decimal"),
        ([b"a", "b"], "'v' mixes bytes and str"),
        ([Decimal("1e30"), Decimal("1e-10")], "'v' needs more than 38 digits"),
        ([1, [object()]], "'v' cannot be written as JSON: it has a value of type object"),
        ([1, {(1, 2): 3}], "'v' cannot be written as JSON: keys must be"),
    ],
)
def test_a_value_that_cannot_be_written_names_its_row(module, mine, load, values, message):
    with pytest.raises(module.StevedoreError, match=message) as refused:
        load([{"v": value} for value in values])
    assert (refused.value.kind, refused.value.line) == ("invalid_input", 2)
    assert mine.sql("SHOW TABLES").rows() == []


def test_a_keyed_table_follows_the_flattened_columns_of_its_changes(mine, load):
    load([{"id": 1, "body": {"a": 1}}], key="id")
    load([{"id": 1, "body": {"a": 3, "b": 2}}])
    assert mine.sql("SELECT body__a, body__b FROM t").fetchall() == [(3, 2)]


def test_a_table_remembers_that_it_flattens(module, mine, load):
    load([{"id": 1, "user": {"login": "ada"}}])
    load([{"id": 2, "user": {"login": "bob"}}])
    assert mine.sql("SELECT * FROM t ORDER BY id").fetchall() == [(1, "ada"), (2, "bob")]
    with pytest.raises(module.StevedoreError, match="flatten=True applies to NDJSON, JSON and XML"):
        load(pandas.DataFrame({"user": [{"login": "cy"}]}), "frames", flatten=True)


def test_format_options_apply(mine, load):
    load([{"day": "03/04/2026"}], format_options="DATE_ORDER = DMY")
    assert mine.sql("SELECT day FROM t").fetchall() == [(datetime.date(2026, 4, 3),)]


def test_pages_may_be_empty_and_lack_keys(module, mine, load):
    pages = [[], [{"id": 1, "draft": True}], ({"id": 2},), []]
    assert load(iter(pages)).rows == 2
    assert not load([[{"id": 3}]]).warnings
    assert mine.sql("SELECT * FROM t ORDER BY id").fetchall() == [(1, True), (2, None), (3, None)]
    with pytest.raises(module.StevedoreError, match="probable_rename"):
        load([{"id": 4, "is_draft": True}])


@pytest.mark.parametrize("option", ["", "ENABLE_SCHEMA_EVOLUTION = TRUE"])
def test_a_required_key_is_not_optional(module, mine, load, option):
    mine.sql(f"CREATE TABLE t (id BIGINT NOT NULL, note VARCHAR) {option}")
    with pytest.raises(module.StevedoreError, match="NULL is not allowed.*id BIGINT NOT NULL"):
        load([{"note": "x"}])


def test_the_error_about_an_unknown_key_names_its_remedy(module, mine, load):
    mine.sql("CREATE TABLE t (body TUPLE(kind VARCHAR))")
    load([{"body": {"kind": "open"}}])
    push = [{"body": {"kind": "push", "branch": "main"}}]
    with pytest.raises(module.StevedoreError, match="evolve=True"):
        load(push)
    load(push, evolve=True)
    assert mine.sql("SELECT count(body.branch) FROM t").fetchall() == [(1,)]


def test_only_a_name_makes_a_load_idempotent(module, load):
    rows = [{"id": 1, "price": Decimal("1.50")}]
    assert [load(rows).rows for _ in range(2)] == [1, 1]
    assert [load(rows, name="monday").rows for _ in range(2)] == [1, 0]
    with pytest.raises(module.StevedoreError, match="duplicate_content"):
        load(rows, name="tuesday")
    assert load([{"id": 2}], name="monday", on_change="replace").replaced_rows == 1


def test_an_idempotency_key_matches_after_the_table_is_created(load, database):
    jobs = {load([{"id": 1}], name="monday", idempotency_key=database).job_id for _ in range(2)}
    assert len(jobs) == 1


def test_a_name_is_known_for_rows_of_several_batches(mine, load):
    rows = [{"id": id, "tags": ["a"], "place": {"name": "x"}} | TYPED for id in range(10_000)]
    load(rows, name="monday")
    assert load(rows, name="monday").skipped_files == {"already_loaded": 1}
    assert load(rows[:1], name="tuesday").rows == 1
    assert mine.sql("SELECT DISTINCT rate, raw FROM t").fetchall() == [(TYPED["rate"], TYPED["raw"])]


@pytest.mark.parametrize("shorthand", [{"strict": True}, {"edition": 2}], ids=["strict", "edition_2"])
def test_the_shorthands_are_accepted(mine, load, shorthand):
    for row in ({"id": 1, "user": {"login": "ada"}}, {"id": 2}):
        load([row], **shorthand)
    assert mine.sql("SELECT id, user__login FROM t ORDER BY id").fetchall() == [(1, "ada"), (2, None)]


def test_rows_that_only_json_can_hold_have_an_identity(module, load):
    rows = [{"id": 1, "v": {"a": 1}}, {"id": 2, "v": [{}]}]
    assert [load(rows, name="monday").rows for _ in range(2)] == [2, 0]
    with pytest.raises(module.StevedoreError, match="changed"):
        load([*rows, {"id": 3}], name="monday")


@pytest.mark.parametrize("name", [None, "monday"])
def test_memory_does_not_grow_with_the_rows(load, name):
    rows = ({"id": id, "by_user": {f"user {id}": f"{id:>4000}"}} for id in range(10_000))
    tracemalloc.start()
    try:
        assert load(rows, name=name).rows == 10_000
        assert tracemalloc.get_traced_memory()[1] < 10_000_000
    finally:
        tracemalloc.stop()


def test_the_missing_values_of_a_frame_stay_missing_in_its_records(mine, load):
    load([{"mass": 3.5, "sex": "f"}, {"mass": float("nan"), "sex": float("nan")}], "t")
    assert mine.sql("SELECT sum(mass), count(mass), count(sex) FROM t").fetchall() == [(3.5, 1, 1)]
