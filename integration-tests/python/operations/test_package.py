"""What users install: the wheel in an environment of its own, and what `deploy/release` makes of a program."""

import fcntl
import http.server
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

from stevedore_server import Server, binary

ROOT = Path(__file__).resolve().parents[3]
VERSION = re.search(r'^version = "(.+)"$', (ROOT / "Cargo.toml").read_text("utf-8"), re.MULTILINE)[1]
ENDS_WITHIN_SECONDS = 30


def run(*command, **options):
    """The output of a command that must succeed."""
    ran = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False, **options)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """The interpreter of a fresh environment that has the wheel of the program under test."""
    folder = tmp_path_factory.mktemp("package")
    program, environment = folder / "stevedore", folder / "environment"
    run("strip", "-o", program, binary())
    # Compressing a debug build is slow.
    build = "import sys, zlib, hatchling.build as hatch; zlib.Z_DEFAULT_COMPRESSION = 0; hatch.build_wheel(sys.argv[1])"
    run(sys.executable, "-c", build, folder, cwd=ROOT, env={**os.environ, "STEVEDORE_BIN": str(program)})
    (wheel,) = folder.glob("*.whl")
    uv = [sys.executable, "-m", "uv"]
    run(*uv, "venv", "--python", sys.executable, environment)
    pinned = ["--constraints", Path(__file__).parents[1] / "requirements.txt"]
    run(*uv, "pip", "install", "--python", environment / "bin/python", *pinned, f"{wheel}[pandas,polars]")
    return environment / "bin/python"


@pytest.fixture
def script(python, tmp_path):
    """Runs a script with the package, in a folder with a good and a bad file, and answers the JSON that it prints."""
    (tmp_path / "orders.csv").write_text("id,customer\n1,Ada\n2,Grace\n")
    (tmp_path / "bad.csv").write_text("id,customer\n3,Ada\nfour,Grace\n")

    def answer(text):
        return json.loads(run(python, "-c", f"import json, stevedore_load\n{text}", cwd=tmp_path))

    return answer


def test_the_wheel_brings_the_command(python):
    assert run(python.with_name("stevedore"), "--version") == f"stevedore {VERSION}\n"


def test_a_file_is_loaded_once_and_read_back_by_the_next_process_too(script):
    load = """
loaded = [stevedore_load.load("orders.csv", into="orders") for _ in range(2)]
rows = stevedore_load.sql("SELECT customer FROM orders WHERE id = ?", [2]).rows()
print(json.dumps([[(each.files, each.rows) for each in loaded], rows]))
"""
    assert script(load) == [[[1, 2], [0, 0]], [{"customer": "Grace"}]]
    assert script(load) == [[[0, 0], [0, 0]], [{"customer": "Grace"}]]


def test_the_example_of_the_guide_gives_rows_in_every_form(script):
    example, _ = python_blocks("docs/guide/python.md")[0]
    ids = script(f"""{example}
frames = result.arrow(), result.pandas(), result.polars()
print(json.dumps([[int(str(id)) for id in frame["id"]] for frame in frames]))
""")
    assert ids == [[1], [1], [1]]


def python_blocks(page, heading=""):
    """The code of each Python block after the heading, and the output that follows it."""
    text = (ROOT / page).read_text("utf-8")
    return re.findall(r"^```python\n(.*?)^```\n(?:\n```text\n(.*?)\n```$)?", text[text.index(heading) :], re.M | re.S)


def test_the_examples_of_the_readme_and_guide_read_through_pandas_and_load_dicts(script, tmp_path):
    (tmp_path / "orders.csv").write_text("id,customer,amount\n1,Ada,3.50\n2,Grace,12.00\n")
    headings = [("README.md", "## Load from Python")]
    headings += [("docs/guide/python.md", heading) for heading in ("## Connections", "## Loading dicts")]
    examples = "".join(python_blocks(page, heading)[0][0] for page, heading in headings)
    printed, counts, tags = script(f"""
import contextlib, io
with contextlib.redirect_stdout(io.StringIO()) as printed:
    exec({examples!r})
tags = stevedore_load.sql("SELECT tags FROM events ORDER BY id").fetchall()
print(json.dumps([printed.getvalue(), [len(from_pandas), len(from_polars), count], tags]))
""")
    assert "│ Grace " in printed and counts == [2, 2, 1] and tags == [[None], ['["new"]']]


def test_the_tutorial_shows_what_it_prints(script):
    cells, outputs = zip(*python_blocks("docs/python-tutorial.md"), strict=True)
    printed = script(f"""
import ast, contextlib, io, os, warnings
os.environ["COLUMNS"] = "120"
warnings.simplefilter("error", stevedore_load.StevedoreWarning)
names, outputs = {{}}, []
for cell in {cells!r}:
    *statements, last = ast.parse(cell).body
    with contextlib.redirect_stdout(io.StringIO()) as output, contextlib.redirect_stderr(output):
        # As in a notebook, only the last expression is displayed.
        exec(compile(ast.Module(statements, []), "cell", "exec"), names)
        exec(compile(ast.Interactive([last]), "cell", "single"), names)
    outputs.append(output.getvalue().rstrip())
print(json.dumps(outputs))
""")
    assert len(cells) > 5 and printed == list(outputs)


def test_errors_tell_code_place_and_hint(script):
    told = script("""
def error(call, *arguments):
    try:
        call(*arguments)
    except stevedore_load.StevedoreError as error:
        return [error.code, error.file, error.line, error.column, error.hint]

stevedore_load.load("orders.csv", "orders")
print(json.dumps([
    error(stevedore_load.load, "bad.csv", "orders"),
    error(stevedore_load.sql, "SELECT *\\nFROM missing"),
]))
""")
    [*bad_row, hint], missing_table = told
    assert bad_row == ["bad_data", "bad.csv", 3, None] and "on_error='continue'" in hint
    assert missing_table == ["not_found", None, 2, 6, "SHOW TABLES lists them"]


def test_a_later_frame_updates_a_keyed_table(script):
    rows = script("""
import pyarrow
first, second = ({"id": [1, 2], "city": cities} for cities in (["Oslo", "Rome"], ["Lima", None]))
stevedore_load.load(pyarrow.table(first), "t", key=["id"], delete_when="city IS NULL")
stevedore_load.load(pyarrow.table(second), "t")
stevedore_load.load("orders.csv", "newest", sequence_by="id", with_ties=True)
print(json.dumps([stevedore_load.sql(f"SELECT * FROM {table}").rows() for table in ("t", "newest")]))
""")
    assert rows == [[{"id": 1, "city": "Lima"}], [{"id": 2, "customer": "Grace"}]]


def test_a_load_warns_of_a_dropped_field_and_refuses_a_renamed_one(script, tmp_path):
    (tmp_path / "wide.csv").write_text("id,customer,vip\n3,Alan,yes\n")
    (tmp_path / "renamed.csv").write_text("id,client\n4,Tony\n")
    warned, refusal = script("""
import warnings
stevedore_load.sql("CREATE TABLE declared (id INT, customer VARCHAR)")
with warnings.catch_warnings(record=True) as caught:
    stevedore_load.load("wide.csv", "declared", format_options="ERROR_ON_UNKNOWN_FIELD = FALSE")
stevedore_load.load("orders.csv", "inferred")
try:
    stevedore_load.load("renamed.csv", "inferred")
except stevedore_load.StevedoreError as error:
    print(json.dumps([[f"{each.category.__name__} in {each.filename}" for each in caught], f"{error} {error.hint}"]))
""")
    assert set(warned) == {"StevedoreWarning in <string>"}
    assert "ALIASES" in refusal


def test_a_statement_returns_its_own_notes(script):
    created, copied, selected = script("""
statements = "CREATE TABLE t (id INT)", "COPY INTO t FROM @~/typo/ FILE_FORMAT = (TYPE = CSV)", "SELECT 1"
print(json.dumps([stevedore_load.sql(statement).notes for statement in statements]))
""")
    assert created == selected == [] and "no file matches" in copied[0]


def test_if_exists_reports_a_role_that_differs_in_case(script):
    created, skipped, dropped = script("""
statements = "CREATE ROLE CLERK", "DROP ROLE IF EXISTS 'CLERK'", "DROP ROLE IF EXISTS CLERK"
print(json.dumps([stevedore_load.sql(statement).notes for statement in statements]))
""")
    assert created == dropped == [] and "role 'clerk' is not affected" in skipped[0]


def test_a_load_returns_notes_and_rejected_counts(script, tmp_path):
    (tmp_path / "wide.csv").write_text("id,customer,vip\n5,Ada,yes\n")
    for name in ("tolerated", "skipped"):
        (tmp_path / f"{name}.csv").write_text(f"id,customer\n6,{name}\nseven,Grace\n")
    (tmp_path / "many.csv").write_text("id,customer\n8,Ada\n" + "x,Grace\n" * 1200)
    *counts, notes = script("""
loads = [
    stevedore_load.load(file, "orders", on_error=on_error)
    for file, on_error in [
        ("orders.csv", None), (["bad.csv", "many.csv"], "continue"), ("tolerated.csv", "abort_5"),
        ("skipped.csv", "skip_file"), ("wide.csv", None),
    ]
]
counts = [[each.rows, each.rejected_rows, each.rejected_files] for each in loads]
print(json.dumps([*counts, [loads[0].notes, loads[-1].notes]]))
""")
    assert counts == [[2, 0, 0], [2, 1201, 0], [1, 1, 0], [0, 1, 1], [1, 0, 0]]
    assert notes[0] == [] and any("vip" in note for note in notes[1]), notes


def test_a_load_keeps_rejected_rows_and_replaces_a_corrected_delivery(script, tmp_path):
    counts = script("""
import pathlib, pyarrow as pa
stevedore_load.load("orders.csv", "orders")
bad, corrected = (pa.table({"id": ["3", id], "customer": ["Alan", "Tony"]}) for id in ("four", "4"))
loads = [
    stevedore_load.load(bad, "orders", name="monday", rejects=pathlib.Path("r.csv")),
    stevedore_load.load(corrected, "orders", name="monday", on_change="replace"),
    stevedore_load.load("orders.csv", "orders", on_change="replace", force=True),
]
print(json.dumps([[each.rows, each.rejected_rows, each.replaced_rows] for each in loads]))
""")
    assert counts == [[1, 1, 0], [2, 0, 1], [2, 0, 2]]
    assert (tmp_path / "r.csv").read_text().splitlines()[1].startswith("monday,,2,id,invalid_value,")


def test_the_header_can_be_stated(script, tmp_path):
    (tmp_path / "words.csv").write_text("axle,Ulm\ncog,Rome\n")
    assert script("""
print(json.dumps([stevedore_load.load("words.csv", f"t{header}", header=header).rows for header in (True, False)]))
""") == [1, 2]


@pytest.fixture
def refusing_s3():
    """An endpoint that denies every request, and the access keys that it has seen."""
    keys = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            keys.extend(re.findall(r"Credential=(\w+)/", self.headers.get("Authorization", "")))
            self.send_error(403)

        do_HEAD = do_GET

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as endpoint:
        threading.Thread(target=endpoint.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{endpoint.server_port}", keys
        endpoint.shutdown()


def test_each_load_uses_the_current_keys(script, server, refusing_s3):
    endpoint, keys = refusing_s3
    script(f"""
import contextlib, os
os.environ.update(STEVEDORE_ADDR="{server.address}", AWS_ENDPOINT_URL_S3="{endpoint}", AWS_REGION="us-east-1")
os.environ.update(AWS_ACCESS_KEY_ID="stale", AWS_SECRET_ACCESS_KEY="secret")
stevedore_load.sql("SELECT 1")
connection = stevedore_load.connect()
for key, load in [("first", stevedore_load.load), ("second", stevedore_load.load), ("third", connection.load)]:
    os.environ["AWS_ACCESS_KEY_ID"] = key
    with contextlib.suppress(stevedore_load.StevedoreError):
        load("s3://bucket/rows.csv", "denied")
print("null")
""")
    assert list(dict.fromkeys(keys)) == ["first", "second", "third"]


def test_the_default_connection_follows_address_and_credentials(script, tmp_path):
    (tmp_path / "password").write_text("first password")
    with Server(tmp_path / "other", arguments=["--admin-password-file", tmp_path / "password"]) as other:
        seen = script(f"""
import contextlib, os
def tables():
    return [row["name"] for row in stevedore_load.sql("SELECT name FROM system.tables WHERE name LIKE 'on%'").rows()]

stevedore_load.load("orders.csv", "on_local")
os.environ.update(STEVEDORE_ADDR="{other.address}", STEVEDORE_USER="admin", STEVEDORE_PASSWORD="first password")
stevedore_load.load("orders.csv", "on_other")
connection = stevedore_load.connect()
# This ends the session that it runs in.
with contextlib.suppress(stevedore_load.StevedoreError):
    stevedore_load.sql("ALTER USER admin IDENTIFIED BY 'second password'")
os.environ["STEVEDORE_PASSWORD"] = "second password"
seen = [tables(), connection.load("orders.csv", "rotated").rows]
connection = stevedore_load.connect()
for name in ("STEVEDORE_ADDR", "STEVEDORE_USER", "STEVEDORE_PASSWORD"):
    del os.environ[name]
print(json.dumps([*seen, connection.load("orders.csv", "kept_user").rows, tables()]))
""")
    assert seen == [["on_other"], 2, 2, ["on_local"]]


def test_frames_of_every_kind_load_into_new_and_existing_tables(script):
    loaded = script("""
import pandas, polars, pyarrow as pa
rows = {"id": [1, 2], "city": ["Oslo", None], "tags": [["a"], []], "place": [{"name": "x"}, None]}
table = pa.table(rows)

class OnlyTheInterface:
    def __arrow_c_stream__(self, requested_schema=None):
        return table.__arrow_c_stream__(requested_schema)

def frames():
    categories = polars.DataFrame(rows).cast({"city": polars.Categorical, "tags": polars.List(polars.Categorical)})
    return [
        table, table.to_batches()[0], table.to_reader(1), OnlyTheInterface(), polars.DataFrame(rows), categories,
        pandas.DataFrame(rows, index=[7, 3]), pandas.DataFrame(rows).astype({"city": "category"}).set_index("id"),
    ]

loaded = []
for number, (first, second) in enumerate(zip(frames(), frames())):
    counts = [stevedore_load.load(frame, f"t{number}").rows for frame in (first, second)]
    loaded.append([counts, stevedore_load.sql(f"SELECT * FROM t{number} ORDER BY id").rows()])
print(json.dumps(loaded))
""")
    first = {"id": 1, "city": "Oslo", "tags": ["a"], "place": {"name": "x"}}
    second = {"id": 2, "city": None, "tags": [], "place": None}
    assert loaded == [[[2, 2], [first, first, second, second]]] * 8


def test_a_named_frame_is_loaded_once_however_it_is_chunked(script):
    *counts, copied, changed = script("""
import pyarrow as pa
def outcome(frame, name):
    try:
        return stevedore_load.load(frame, "t", name=name).rows
    except stevedore_load.StevedoreError as error:
        return str(error)

table = pa.table({"id": range(20_000), "text": [f"t{n % 50}" if n % 3 else None for n in range(20_000)]})
encoded = table.set_column(1, "text", table["text"].dictionary_encode())
loads = [
    (table, "monday"), (table.to_reader(777), "monday"), (encoded, "monday"), (table.slice(0, 0), None),
    (table, "tuesday"), (table.slice(1), "monday"),
]
print(json.dumps([outcome(frame, name) for frame, name in loads]))
""")
    assert counts == [20_000, 0, 0, 0]
    assert "duplicate_content" in copied and "changed" in changed and "on_change=" in changed


def test_a_named_frame_is_recognized_after_an_upgrade(script):
    counts = script("""
import functools, tempfile, pyarrow as pa, pyarrow.parquet as pq
from stevedore_load._frames import as_parquet
table = pa.table({"id": [1, None], "tags": [["a", None], None], "place": [None, {"open": True}]})
table = table.append_column("map", pa.array([[("k", 1.5)], None], pa.map_(pa.string(), pa.float64())))
connection = stevedore_load.connect()
# As 0.3.0 loaded it, with pyarrow 18.1.0.
with as_parquet(table, identify=True, on_rows=int) as (file, _), tempfile.TemporaryFile(buffering=0) as old:
    old.write(file.read().replace(pa.cpp_version.encode(), b"18.1.0"))
    old.seek(0)
    loads = [connection._run_load({"--into": "t", "--format": "parquet", "--name": "old"}, [], ["-"], old, None)]
loads += [connection.load(table, "t", name=name) for name in ("old", "new")]
pq.ParquetWriter = functools.partial(pq.ParquetWriter, use_dictionary=False)
loads += [connection.load(frame, "t", name="new", on_change="append") for frame in (table, table.take([1, 0]))]
print(json.dumps([each.rows for each in loads]))
""")
    assert counts == [2, 0, 2, 0, 2]


def test_bad_frames_are_rejected_or_load_nothing(script):
    errors, rejected, rows = script("""
import pandas, polars, pyarrow as pa
def error(frame, **options):
    try:
        stevedore_load.load(frame, "orders", **options)
    except Exception as error:
        return f"{getattr(error, 'code', '')} {getattr(error, 'line', '')} {error}"

def broken():
    yield pa.record_batch({"id": [9]})
    raise OSError("the source broke")

stevedore_load.load(pandas.Series(["orders.csv"]), "orders")
mixed = pa.table({"id": ["3", "four"], "customer": ["Alan", "Tony"]})
errors = [
    error(mixed),
    error(pa.RecordBatchReader.from_batches(pa.schema({"id": pa.int64()}), broken())),
    error(pandas.DataFrame({"id": [1, "two"]})),
    error(pandas.DataFrame()),
    error(pandas.DataFrame({"id": [1]}, index=pandas.period_range("2024-01", periods=1, freq="M", name="month"))),
    error(polars.DataFrame({"id": polars.Series([object()], dtype=polars.Object)})),
    error(polars.LazyFrame({"id": [1]})),
    error(mixed, format="csv"),
    error("orders.csv", name="orders"),
]
rejected = stevedore_load.load(mixed, "orders", on_error="continue").rejected_rows
print(json.dumps([errors, rejected, stevedore_load.sql("SELECT id FROM orders ORDER BY id").rows()]))
""")
    expected = ["bad_data 2 ", "the source broke", "column id", "no columns", "'month' (period[M])", "'id' (Object)"]
    expected += ["collect()", "for files", "for data frames"]
    assert all(part in str(error) for part, error in zip(expected, errors, strict=True)), errors
    assert (rejected, rows) == (1, [{"id": 1}, {"id": 2}, {"id": 3}])


def test_processes_share_a_server_which_ends_with_the_one_that_started_it(python, tmp_path):
    second = "import stevedore_load; stevedore_load.sql('INSERT INTO seen VALUES (1)')"
    starts = f"""
import os, signal, subprocess, stevedore_load
stevedore_load.sql("CREATE TABLE seen (id INT)")
subprocess.run([{str(python)!r}, "-c", {second!r}], check=True)
print(stevedore_load.sql("SELECT * FROM seen").rows(), flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""
    options = {"cwd": tmp_path, "capture_output": True, "text": True, "timeout": 120}
    killed = subprocess.run([python, "-c", starts], **options, check=False)
    assert (killed.stdout, killed.returncode) == ("[{'id': 1}]\n", -signal.SIGKILL), killed.stderr
    deadline = time.monotonic() + ENDS_WITHIN_SECONDS
    with open(tmp_path / "stevedore-data/server.log", "rb") as log:
        while True:
            try:
                # Its server holds it.
                return fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                assert time.monotonic() < deadline, "the server has outlived its process"
                time.sleep(0.1)


def package_program(folder, symbol_version, *, portable):
    """Runs `deploy/release` on a small program that prints its version, and needs the symbol `probe@symbol_version`.

    A library of its own has that symbol, so the program runs whatever glibc this machine has.
    """
    library, versions, program = folder / "libprobe.so", folder / "versions", folder / "program"
    versions.write_text(f"{symbol_version} {{ probe; }};")
    run("cc", "-shared", f"-Wl,--version-script={versions}", "-o", library, "-x", "c", "-", input="void probe(void) {}")
    source = f'#include <stdio.h>\nvoid probe(void);\nint main(void) {{ probe(); puts("stevedore {VERSION}"); }}\n'
    run("cc", "-o", program, "-x", "c", "-", "-x", "none", library, input=source)
    # By default the time is that of the last commit, but `.ci/run` tests a copy without history.
    environment = {**os.environ, "PYTHON": sys.executable, "SOURCE_DATE_EPOCH": "1700000000"}
    environment["STEVEDORE_PORTABLE"] = "1" if portable else ""
    command = [ROOT / "deploy/release", program, folder / "files"]
    return subprocess.run(command, capture_output=True, text=True, timeout=300, check=False, env=environment)


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    """What `deploy/release` makes of a small program that needs the glibc of RHEL 9."""
    folder = tmp_path_factory.mktemp("release")
    packaged = package_program(folder, "GLIBC_2.34", portable=True)
    assert packaged.returncode == 0, packaged.stderr
    return folder / "files"


@pytest.mark.parametrize("symbol_version", ["GLIBC_2.35", "GLIBC_2.100", "GLIBC_ABI_DT_RELR"])
def test_a_portable_release_refuses_a_newer_glibc(symbol_version, tmp_path):
    refused = package_program(tmp_path, symbol_version, portable=True)
    assert refused.returncode == 1
    assert f"RHEL 9, because it needs {symbol_version} probe@{symbol_version}. " in refused.stderr
    assert not (tmp_path / "files").exists()


def test_other_releases_warn_of_a_newer_glibc_and_require_it(tmp_path):
    packaged = package_program(tmp_path, "GLIBC_2.35", portable=False)
    assert packaged.returncode == 0, packaged.stderr
    assert re.search(r"warning: .* probe@GLIBC_2\.35", packaged.stderr)
    (wheel,) = tmp_path.glob("files/*.whl")
    assert "manylinux_2_35_" in wheel.name
    (package,) = tmp_path.glob("files/*.deb")
    assert "libc6 (>= 2.35)" in run("dpkg-deb", "--field", package, "Depends")


def test_a_release_has_an_archive_a_debian_package_and_a_wheel(release):
    run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=release)
    listed = {line.split()[1] for line in (release / "SHA256SUMS").read_text().splitlines()}
    assert listed == {file.name for file in release.iterdir()} - {"SHA256SUMS"}
    assert {re.sub(r".*\.", "", name) for name in listed} == {"gz", "deb", "whl", "sh"}


def test_the_debian_package_has_a_service_that_does_not_run_as_root(release, tmp_path):
    (package,) = release.glob("*.deb")
    assert run("dpkg-deb", "--field", package, "Package", "Version") == f"Package: stevedore\nVersion: {VERSION}\n"
    run("dpkg-deb", "--extract", package, tmp_path)
    service = (tmp_path / "usr/lib/systemd/system/stevedore.service").read_text()
    command = re.search(r"^ExecStart=(\S+)", service, re.MULTILINE)[1]
    assert run(tmp_path / command.lstrip("/")) == f"stevedore {VERSION}\n"
    assert "\nUser=stevedore\n" in service


def test_install_sh_installs_what_has_its_checksum(release, tmp_path):
    files = shutil.copytree(release, tmp_path / "files")
    install = ["sh", files / "install.sh", tmp_path / "bin"]
    assert f"stevedore {VERSION} is in {tmp_path}/bin" in run(*install)
    assert run(tmp_path / "bin/stevedore") == f"stevedore {VERSION}\n"
    (tmp_path / "bin/stevedore").unlink()
    with next(files.glob("*.tar.gz")).open("ab") as archive:
        archive.write(b"x")
    refused = subprocess.run(install, capture_output=True, text=True, timeout=60, check=False)
    assert refused.returncode == 1 and "damaged" in refused.stderr
    assert list((tmp_path / "bin").iterdir()) == []
