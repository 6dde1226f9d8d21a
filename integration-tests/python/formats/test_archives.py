"""Compressed files and archives, as other programs write them."""

import bz2
import gzip
import io
import random
import tarfile
import zipfile
import zlib
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from support.data.archive_files import hadoop, tar_of, zip_of
from support.load_fixture import Loads

CSV = "TYPE = CSV PARSE_HEADER = TRUE"
COLUMNS = "id INT, item VARCHAR"
BOLT, NUT = b"id,item\n1,bolt", b"id,item\n2,nut\n"
ROWS = [(1, "bolt"), (2, "nut")]


def lz4(data: bytes) -> bytes:
    return bytes(pa.compress(data, "lz4"))


def noise(rows: int) -> bytes:
    generator = random.Random(1)
    return b"id,item\n" + "".join(f"{n},x{generator.randbytes(500).hex()}\n" for n in range(rows)).encode()


def test_codecs_are_identified_by_content(loads: Loads) -> None:
    codecs = {
        "gzip": gzip.compress,
        "bz2.gz": bz2.compress,
        "plain.gz": bytes,
        "hadoop.deflate": zlib.compress,
        "twice.gz": lambda data: gzip.compress(gzip.compress(data)),
        "frame": lz4,
        "a.snappy": lambda data: hadoop(data, "snappy"),
        "snappy": lambda data: hadoop(data, "snappy"),
        "a.lz4": lambda data: hadoop(data, "lz4_raw"),
        "lz4": lambda data: hadoop(data, "lz4_raw"),
    }
    loads.write({name: encode(b"id,item\n%d,nut\n" % n) for n, (name, encode) in enumerate(codecs.items())})
    rows = [(n, "nut") for n in range(len(codecs))]
    loads.loaded()
    assert loads.rows() == rows
    loads.create(COLUMNS)
    assert "but COMPRESSION is GZIP" in loads.follow_copy_hint(f"{CSV} COMPRESSION = GZIP")
    assert loads.rows() == rows


def test_empty_parts_are_empty_files(loads: Loads) -> None:
    empty = {"a.gz": gzip.compress(b""), "b.snappy": bytes(4), "c.zip": zip_of({})}
    empty |= {"d.tgz": gzip.compress(tar_of({})), "e.gz": b""}
    loads.write(empty | {"f.json": "\n", "g.json.gz": gzip.compress(b'{"id": 1}\n')})
    loads.loaded()
    assert loads.rows() == [(1,)]
    loads.create("id INT")
    assert loads.copied("TYPE = JSON") == [(1,)]


def test_content_beyond_the_first_request_is_detected(loads: Loads) -> None:
    text = noise(700)
    loads.write({"a": bz2.compress(text), "b": hadoop(text, "snappy"), "c": hadoop(text, "lz4_raw"), "d": lz4(text)})
    loads.write({"e": zip_of({"guide.pdf": text, "a.csv": text})})
    fields = loads.sql(f"SELECT field_count FROM infer_format(location => {loads.location}, max_file_count => 5)")
    assert fields == [(2,)] * 5
    loads.create(COLUMNS)
    loads.sql(loads.copy(f"FILE_FORMAT = ({CSV})"))
    assert loads.sql("SELECT count(*), count(DISTINCT item) FROM t") == [(3500, 700)]


@pytest.mark.parametrize("codec", ["LZ4", "SNAPPY"])
def test_unloaded_files_load_again(loads: Loads, codec: str) -> None:
    loads.sql(f"COPY INTO {loads.location} FROM (SELECT 1 AS id) FILE_FORMAT = (TYPE = NDJSON COMPRESSION = {codec})")
    loads.create("id INT")
    assert loads.copied(f"TYPE = NDJSON COMPRESSION = {codec}") == [(1,)]


def test_each_member_has_its_own_header_mark_and_codec(loads: Loads) -> None:
    members = {
        "README.txt": b"Nightly export\n",
        "d/": b"",
        "latest.csv": Path("d/b.csv"),
        f"{'long/' * 25}a.csv": BOLT,
        "d/empty.csv": b"",
        "__MACOSX/._a.csv": b"\0\5\26\7",
        "d/b.csv.gz": gzip.compress("item,id\nnut,2\n".encode("utf-16")),
    }
    archives = [
        zip_of(members, method, streamed, zip64)
        for method in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED, zipfile.ZIP_BZIP2)
        for streamed in (False, True)
        for zip64 in (False, True)
    ]
    archives += [tar_of(members, tarfile.USTAR_FORMAT), lz4(tar_of(members, tarfile.GNU_FORMAT))]
    archives += [zip_of({"inner.tgz": gzip.compress(tar_of(members))})]
    loads.write({f"{n:02}": archive for n, archive in enumerate(archives)})
    error = loads.failed()
    assert "were skipped: README.txt, latest.csv" in error and "MACOSX" not in error
    # The link is not loaded, and all archives have the same members.
    accepted = "ABORT EXCEPT (unread_parts, duplicate_content)"
    loads.loaded("--on-warning", accepted)
    assert loads.rows() == sorted(ROWS * len(archives))
    loads.create(COLUMNS)
    for _ in range(2):
        assert loads.copied(CSV, f"ON_WARNING = {accepted}") == sorted(ROWS * len(archives))


def test_the_schema_covers_all_members(loads: Loads) -> None:
    loads.write({"a.zip": zip_of({"a.csv": noise(3000), "b.csv": b"price,id,item\n2.5,-1,x\n"})})
    loads.loaded()
    assert loads.types() == {"id": "BIGINT", "item": "VARCHAR", "price": "DOUBLE"}
    assert loads.sql("SELECT count(*), sum(price) FROM t") == [(3001, 2.5)]


def test_a_member_without_the_header_is_named(loads: Loads) -> None:
    loads.write({"a.zip": zip_of({"a.csv": BOLT, "b.csv": b"2,nut\n3,gear\n"})})
    assert "a.zip!/b.csv" in loads.refused()


def test_members_of_different_types_need_a_pattern(loads: Loads) -> None:
    loads.write({"a.zip": zip_of({"d/a.jsonl": b'{"id": 1}\n', "notes.txt": b"Ask the data team\n"})})
    assert "member 'notes.txt'" in loads.follow_load_hint()
    assert loads.rows() == [(1,)]
    for options, problem in [("", "file type differs"), ("MEMBER_PATTERN = 'a.jsonl'", "matches no data member")]:
        loads.create("id INT")
        assert problem in loads.follow_copy_hint(f"TYPE = NDJSON {options}")
        assert loads.rows() == [(1,)]


def test_a_pattern_selects_a_side_file_only_by_its_name(loads: Loads) -> None:
    loads.write({"a.zip": zip_of({"manifest.txt": BOLT})})
    loads.create(COLUMNS)
    assert "only side files" in loads.follow_copy_hint(f"{CSV} MEMBER_PATTERN = '.*'")
    assert loads.rows() == ROWS[:1]


def test_a_large_document_before_the_data_is_skipped_by_its_hint(loads: Loads) -> None:
    loads.write({"a.zip": zip_of({"guide.md": noise(4300), "a.csv": BOLT}, zipfile.ZIP_STORED)})
    loads.create(COLUMNS)
    assert "large side file" in loads.follow_copy_hint(CSV)
    assert loads.rows() == ROWS[:1]


def test_members_with_different_decimal_separators_get_a_note(loads: Loads) -> None:
    loads.write({"a.zip": zip_of({"a.csv": "id;n\n1;2,5\n", "b.csv": "id;n\n2;3.5\n"})})
    assert "b.csv' requires '.'" in loads.loaded()
    assert loads.rows() == [(1, "2,5"), (2, "3.5")]


@pytest.mark.parametrize("rows", [1, 300])
def test_row_errors_name_the_member_and_its_line(loads: Loads, rows: int) -> None:
    loads.write({"a.tar": tar_of({"a.csv": noise(rows), "b.csv": NUT + b"x,gear\n"})})
    loads.create(COLUMNS)
    message = "member 'b.csv': invalid value 'x'"
    assert f"a.tar', line 3: {message}" in loads.copy_error(CSV)
    transform = f"COPY INTO t FROM (SELECT trim(id)::INT, item FROM {loads.location}) FILE_FORMAT = ({CSV})"
    assert f"line 3: {message}" in loads.error(transform)
    assert message in str(loads.sql(loads.copy(f"FILE_FORMAT = ({CSV}) VALIDATION_MODE = RETURN_ERRORS")))
    assert loads.copied(CSV, "ON_ERROR = SKIP_FILE") == []
    assert len(loads.copied(CSV, "ON_ERROR = CONTINUE REJECTS = bad FORCE = TRUE")) == rows + 1
    [(_, line, row, column, _, text, record, *_)] = loads.sql("SELECT * FROM bad")
    assert (line, row, column, record) == (3, rows + 2, "id", "x,gear") and text.startswith(message)


def test_json_members_are_checked_separately(loads: Loads) -> None:
    loads.create("id INT")
    cases = [(b'[{"id": "x"}]', "element 1: invalid value"), (b'{"other": 1}', "none of the file's columns")]
    file_format = "TYPE = JSON MISSING_FIELD_AS = NULL ERROR_ON_UNKNOWN_FIELD = FALSE"
    for content, problem in cases:
        loads.write({"a.zip": zip_of({"a.json": b'[{"id": 1}]', "b.json": content})})
        assert f"member 'b.json': {problem}" in loads.copy_error(file_format)


def test_bad_archives_are_errors_that_name_the_cause(loads: Loads) -> None:
    good, parquet = zip_of({"a.csv": NUT}, zipfile.ZIP_STORED), io.BytesIO()
    pq.write_table(pa.table({"id": [1]}), parquet)
    flags = good.index(b"PK\1\2") + 8
    bomb = tarfile.TarInfo("skipped.pdf")
    bomb.size = 1 << 32
    cases = {
        "zip stream is truncated": good[:-30],
        "member 'a.csv': tar stream is truncated": tar_of({"a.csv": NUT})[:522],
        "does not match its checksum": good.replace(b"nut", b"net"),
        "member 'a.csv': it is encrypted": good[:flags] + b"\1" + good[flags + 1 :],
        "method LZMA is not supported": zip_of({"a.csv": NUT}, zipfile.ZIP_LZMA),
        "member '../x': its path leads out": tar_of({"../x": NUT}),
        "max_decompression_ratio": gzip.compress(gzip.compress(bomb.tobuf()) + gzip.compress(bytes(1 << 20), 1) * 400),
        "a 7z archive": b"7z\xbc\xaf\x27\x1c\0\4",
        "member 'a.parquet': it contains PARQUET data": zip_of({"a.parquet": parquet.getvalue()}),
    }
    loads.create(COLUMNS)
    for problem, content in cases.items():
        loads.write({"bad": content})
        assert problem in loads.copy_error(CSV)
    assert "it is a zip archive, but PARQUET cannot be read" in loads.copy_error("TYPE = PARQUET")
    assert loads.rows() == []


def test_an_archive_of_several_tables_must_be_extracted(loads: Loads) -> None:
    loads.write({"a.zip": zip_of({"orders.csv": "id\n1\n", "items.csv": "name\nbolt\n"})})
    result = loads.server.load(loads.folder / "a.zip", "--tables", "{table}.csv", "--into", "shop")
    assert result.returncode != 0 and "extract it, and give the directory" in result.stderr
