"""`stevedore load` with the files of AWS DMS."""

import io
import zipfile
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from support.change_files import dms_file
from support.load_fixture import Loads, hinted_flags

FLAGS = ["--key", "id", "--format-options", "CHANGE_FORMAT = DMS"]
every_type = pytest.mark.parametrize("extension", ["csv", "parquet"])


def full_load(extension: str, hour: int, *keys: int) -> str | bytes:
    content: str | bytes = dms_file(extension, hour, [{"id": key} for key in keys])
    return content


def ids(loads: Loads) -> list[int]:
    return [key for (key,) in loads.sql("SELECT id FROM t ORDER BY id")]


@every_type
def test_an_uploaded_full_load_removes_the_keys_that_it_lacks(loads: Loads, tmp_path: Path, extension: str) -> None:
    loads.folder = tmp_path / "uploaded"
    loads.write({f"LOAD00000001.{extension}": full_load(extension, 1, 1, 2)})
    loads.loaded(*FLAGS)
    loads.write({f"LOAD00000001.{extension}": full_load(extension, 2, 2, 3)})
    loads.write({f"LOAD00000002.{extension}": full_load(extension, 3, 4)})
    loads.loaded("--on-change", "append")
    assert ids(loads) == [2, 3, 4]


def test_uploaded_changes_are_late_only_if_their_own_names_follow_the_full_load(loads: Loads, tmp_path: Path) -> None:
    loads.folder = tmp_path / "uploaded"
    for key, name in enumerate(["1.csv", "2.csv", "late.csv"]):
        loads.write({name: dms_file("csv", 1, [{"Op": "U", "id": key}])})
    loads.write({"LOAD00000001.csv": full_load("csv", 2, 7)})
    assert "are ignored (1, the first in 'late.csv')" in loads.loaded(*FLAGS)


@pytest.mark.parametrize("directory", ["", "long/" * 40], ids=["top", "deep"])
def test_a_full_load_may_start_in_any_archive_member(loads: Loads, directory: str) -> None:
    with zipfile.ZipFile(loads.folder / "export.zip", "w") as archive:
        archive.writestr(directory + "LOAD00000003.csv", full_load("csv", 1, 1))
        archive.writestr(directory + "LOAD00000001.csv", full_load("csv", 2, 2, 3))
        archive.writestr(directory + "LOAD00000002.csv", full_load("csv", 3, 4))
    loads.loaded(*FLAGS)
    assert ids(loads) == [2, 3, 4]
    assert loads.sql("SELECT id FROM t_changes WHERE _resync IS NOT NULL") == [(2,)]


@every_type
def test_the_first_load_suggests_the_format_and_later_loads_detect_it(loads: Loads, extension: str) -> None:
    loads.write({f"LOAD00000001.{extension}": full_load(extension, 1, 1, 2)})
    notes = loads.loaded("--dry-run").splitlines()
    (note,) = [line for line in notes if "DMS change files" in line]
    loads.loaded("--key", "id", *hinted_flags(note))
    loads.write({f"2.{extension}": dms_file(extension, 2, [{"Op": "D", "id": 1}])})
    loads.loaded()
    assert ids(loads) == [2]
    loads.write({"unwrapped.csv": "id,_sequence,_deleted,_resync\n7,9,false,\n"})
    loads.loaded(path="unwrapped.csv")
    assert ids(loads) == [2, 7]


@every_type
def test_an_empty_full_load_is_reported_with_its_remedy(loads: Loads, extension: str) -> None:
    name = f"LOAD00000001.{extension}"
    loads.write({name: full_load(extension, 1, 1, 2)})
    loads.loaded(*FLAGS)
    empty = io.BytesIO()
    if extension == "csv":
        empty.write((loads.folder / name).read_bytes().splitlines(keepends=True)[0])
    else:
        pq.write_table(pq.read_schema(loads.folder / name).empty_table(), empty)
    loads.write({f"quiet_day.{extension}": empty.getvalue()})
    assert "full load" not in loads.loaded()
    loads.write({name: empty.getvalue()})
    assert "keeps any earlier rows" in loads.loaded("--on-change", "append")
    assert ("stale_keyed_table",) in loads.sql("SELECT code FROM system.problems WHERE name LIKE '%t_changes'")
    loads.sql("INSERT INTO t_changes (id, _sequence, _deleted, _resync) VALUES (0, '', TRUE, '2026-03-03 00:00:00')")
    loads.sql("ALTER TABLE t REFRESH")
    assert ids(loads) == []
