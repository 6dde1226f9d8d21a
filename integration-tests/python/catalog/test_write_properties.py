"""Iceberg table properties that restrict what Stevedore may write: metrics modes and encryption."""

import pytest
from pyiceberg.exceptions import RESTError

from catalog import test_catalog_engines
from catalog.test_catalog_engines import SCHEMA, create_table

db = test_catalog_engines.db
PREFIX = "write.metadata.metrics."
ID, CITY, SOURCE_LOAD, SOURCE_NAME = 1, 2, 2147483452, 2147483453


def set_modes(db, modes):
    with db.table().transaction() as change:
        change.set_properties({PREFIX + key: mode for key, mode in modes.items()})


def only_file(db):
    [task] = db.table().scan().plan_files()
    return task.file


def measured(db):
    """The field ids that have counts, and those that have bounds."""
    file = only_file(db)
    counts = [file.column_sizes, file.value_counts, file.null_value_counts, file.nan_value_counts]
    return tuple({id for ids in maps for id in ids or ()} for maps in (counts, [file.lower_bounds, file.upper_bounds]))


@pytest.mark.parametrize(
    ("modes", "counted", "bounded"),
    [
        ({"default": "None"}, set(), set()),
        ({"default": "counts"}, {ID, CITY}, set()),
        ({"default": "none", "column.id": "full", "column.city": "truncate(0)"}, {ID}, {ID}),
        ({"column.city": "none"}, {ID}, {ID, SOURCE_LOAD, SOURCE_NAME}),
        ({"max-inferred-column-defaults": "1"}, {ID}, {ID, SOURCE_LOAD, SOURCE_NAME}),
        ({"max-inferred-column-defaults": "1", "default": "counts"}, {ID, CITY}, set()),
    ],
)
def test_manifests_have_only_the_allowed_metrics(db, modes, counted, bounded):
    create_table(db)
    set_modes(db, modes)
    db.copy(1, 2)
    assert measured(db) == (counted, bounded)
    db.rows("UPDATE t SET city = NULL WHERE id = 2")
    db.copy(3)
    db.rows("OPTIMIZE TABLE t")
    assert measured(db) == (counted, bounded)

    assert db.rows("SELECT min(id), max(id), count(city) FROM t") == [[1, 3, 2]]
    assert db.rows("SELECT id FROM t WHERE city IS NULL") == [[2]]
    [[file]] = db.rows("SELECT source$file FROM t WHERE id = 3")
    assert db.rows(f"SELECT id FROM t WHERE source$file = '{file}'") == [[3]]
    db.rows(f"REVERT FILE '{file}' IN t")
    db.check([[1, "c1"], [2, None]])


@pytest.mark.parametrize(
    ("mode", "length", "bounds"),
    [
        ("truncate(2)", 100, ["ää", "äå"]),
        ("truncate(50)", 100, ["ä" * 50, "ä" * 49 + "å"]),
        ("full", 100, ["ä" * 100] * 2),
        ("full", 1000, []),
    ],
    ids=["short", "long", "full", "never-truncated"],
)
def test_the_length_of_bounds(db, mode, length, bounds):
    db.rows("CREATE TABLE t (flat VARCHAR, nested TUPLE(text VARCHAR, n INT))")
    set_modes(db, {"column.flat": mode, "column.nested.text": mode})
    text = "ä" * length
    db.rows(f"INSERT INTO t VALUES ('{text}', ('{text}', 1))")
    file = only_file(db)
    for id in (1, 3):
        assert [of[id].decode() for of in (file.lower_bounds, file.upper_bounds) if of and id in of] == bounds


def test_a_rewrite_applies_new_modes_and_changes_no_row(db):
    create_table(db, 1, 2)
    db.rows("CREATE STREAM changed ON TABLE t APPEND_ONLY = FALSE")
    set_modes(db, {"default": "truncate(1)"})
    sources = "SELECT *, source$file, source$row, source$updated FROM t"
    file, rows = only_file(db), db.rows(sources)
    report = [["rewrite files", 1, file.file_size_in_bytes]]
    assert db.rows("OPTIMIZE TABLE t REWRITE DRY RUN") == report
    assert only_file(db).file_path == file.file_path
    assert db.rows("OPTIMIZE TABLE t REWRITE") == report
    assert [len(only_file(db).lower_bounds[id]) for id in (CITY, SOURCE_NAME)] == [1, 1]
    assert db.rows(f"{sources} WHERE source$file = '{rows[0][2]}'") == rows
    assert db.consume("changed") == []


def test_a_mode_follows_its_column(db):
    create_table(db)
    set_modes(db, {"column.city": "none"})
    db.rows("ALTER TABLE t RENAME COLUMN city TO town")
    db.rows("INSERT INTO t VALUES (1, 'secret')")
    assert measured(db) == ({ID}, {ID})
    db.rows("ALTER TABLE t DROP COLUMN town")
    assert not [key for key in db.table().properties if key.startswith(PREFIX)]


def test_encryption_is_refused_by_name(db):
    with pytest.raises(RESTError, match=r"encryption\.key-id"):
        db.catalog.create_table((db.name, "t"), SCHEMA, properties={"encryption.key-id": "k"})
    create_table(db)
    with pytest.raises(RESTError, match=r"encryption\.data-key-length"), db.table().transaction() as change:
        change.set_properties({"encryption.data-key-length": "32"})
