"""Which files `stevedore load` reads: empty parts, manifests, exclusions, and files of different kinds."""

import gzip
import json
import re
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet
import pytest

from support.data.archive_files import zip_of
from support.load_fixture import Loads, hinted_flags

PARTS = {"0000_part_00": "1|axle\n", "0001_part_00": "2|cog\n", "0002_part_00": ""}
ROWS = [(1, "axle"), (2, "cog")]


@pytest.fixture(params=["in place", "uploaded"])
def local(request: pytest.FixtureRequest, loads: Loads, tmp_path: Path) -> Loads:
    if request.param == "uploaded":
        loads.folder = tmp_path
    return loads


def manifest(*names: str, **fields: Any) -> str:
    return json.dumps({"entries": [{"url": f"s3://exports/parts/{name}", **fields} for name in names]}, indent=2)


def test_the_first_parts_may_all_be_empty(loads: Loads) -> None:
    loads.write({f"{n}.gz": gzip.compress(b"\n" * (n % 2)) for n in range(6)} | {"7.gz": gzip.compress(b'{"id":1}\n')})
    loads.loaded()
    assert loads.rows() == [(1,)]


def test_a_manifest_beside_its_parts_is_skipped(local: Loads) -> None:
    local.write(PARTS | {"manifest": manifest(*PARTS)})
    # The table cuts long paths, so the files are identified by size.
    assert set(re.findall(r"([1-9]\d*) │", local.load("--dry-run").stdout)) == {"6", "7"}
    assert "skipped as a Redshift manifest" in local.loaded()
    local.loaded()
    assert local.rows() == ROWS


def test_a_manifest_after_many_parquet_parts_is_skipped(loads: Loads) -> None:
    loads.create("id INT")
    for n in range(5):
        pyarrow.parquet.write_table(pa.table({"id": [n]}), loads.folder / f"000{n}_part_00.parquet")
    loads.write({"manifest": manifest("0000_part_00.parquet")})
    loads.loaded()
    assert len(loads.rows()) == 5


def test_data_that_is_named_like_a_manifest_is_loaded(loads: Loads) -> None:
    loads.write({"a_manifest": "1,axle\n", "b_manifest": "2,cog\n"})
    loads.loaded()
    assert loads.rows() == ROWS


def test_a_manifest_named_alone_selects_its_entries(local: Loads) -> None:
    local.write(PARTS | {"0003_part_00": "3|stale\n", "manifest": manifest(*PARTS, "gone")})
    assert "not found: 'gone'" in local.loaded(path="manifest")
    assert local.rows() == ROWS


def test_a_manifest_on_the_server_is_checked_against_its_files(loads: Loads) -> None:
    def load(text: str) -> str:
        loads.write(PARTS | {"manifest": text})
        return loads.server.load(f"fs://{loads.folder}/manifest", "--into", loads.table).stderr

    assert "'gone' does not exist" in load(manifest(*PARTS, "gone", mandatory=True))
    assert "has 7 bytes, but its content_length is 9" in load(manifest(*PARTS, meta={"content_length": 9}))
    assert "'../x' is not a file in" in load(manifest(*PARTS, "../x"))
    load(manifest("0001_part_00"))
    assert loads.rows() == ROWS[1:]


def test_exclusions_and_lock_files(local: Loads) -> None:
    local.write({"a.csv": "1,axle\n", "bold/b.csv": "2,cog\n", "old/b.csv": "3,rim\n", "~$a.xlsx": b"\3Ada\0"})
    assert "1 file skipped by --exclude" in local.loaded("--exclude", "old/*")
    assert local.rows() == ROWS


def test_dms_change_files_are_told_from_the_full_load(local: Loads) -> None:
    local.write({f"2025010{n}-08300{n}.csv": "U,1,rim\nD,2,cog\n" for n in range(6)})
    local.write({"LOAD00000001.csv": "1,axle\n2,cog\n"})
    error = local.follow_load_hint()
    assert "has 3 fields" in error and "LOAD00000001.csv' has 2" in error and "AWS DMS" in error
    assert local.rows() == ROWS


def test_fields_that_a_late_file_gained_are_kept(loads: Loads) -> None:
    loads.write({f"{n:02}.log": f"{n},GET,200\n" for n in range(70)} | {"70.log": "70,PUT,201,eu\n"})
    loads.loaded(*hinted_flags(loads.failed().split("; otherwise")[0]))
    assert loads.rows() == [(n, "GET", 200, None) for n in range(70)] + [(70, "PUT", 201, "eu")]


def test_an_archive_of_two_tables_gets_a_member_pattern(local: Loads) -> None:
    members = {"parts-1.csv": "id,part\n1,axle\n", "parts-2.csv": "id,part\n2,cog\n", "sites.csv": "site;n\nUlm;4\n"}
    local.write({"a.zip": zip_of(members)})
    assert "MEMBER_PATTERN" in local.follow_load_hint()
    assert local.rows() == ROWS


def test_options_without_a_type_leave_it_to_detection(loads: Loads) -> None:
    loads.write({"page": '{"Records":[{"id":1,"part":"?"},{"id":2,"part":"cog"}]}'})
    loads.loaded("--format-options", "NULL_IF = ('cog')", "--format-options", "(NULL_IF = ('?'))")
    assert loads.rows() == [(1, None), (2, "cog")]


def test_a_table_with_a_column_for_the_array_gets_whole_documents(loads: Loads) -> None:
    loads.create("records VARIANT, page INT")
    loads.write({"a.json": '{"Records":[{"id":1},{"id":2}]}'})
    loads.loaded()
    assert loads.sql("SELECT records[1]:id::INT FROM t") == [(2,)]
