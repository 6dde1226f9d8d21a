"""Commands and Python calls end as they do in the latest release, and leave the same tables."""

import gzip
import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from stevedore_server import run
from support.releases.binaries import LATEST, unpack_module
from support.releases.corrections import is_corrected
from support.releases.results import outcome
from support.suites import ROOT

ORDERS = {"a.csv": "id,name,amount,day\n1,Ada,3.5,2024-01-31\n2,,12,2024-02-29\n"}
CORRECTED = {"a.csv": "id,name,amount,day\n1,Ada,4.5,2024-01-31\n"}
BAD_ROW = {"b.csv": "id,name,amount,day\n3,Eve,much,2024-03-01\n4,Bob,1,2024-03-02\n"}
LOAD = "load in --into TABLE"
VERIFY = "verify TABLE in"
COUNTS = ("ok", "rows", "files", "rejected_rows", "rejected_files", "replaced_rows", "skipped_files")

# A step writes files, runs a command, or runs SQL if it starts in upper case.
SCENARIOS = {
    "repeated": [ORDERS, LOAD, LOAD, VERIFY, f"{LOAD} --force"],
    "changed": [ORDERS, LOAD, CORRECTED, VERIFY, f"{LOAD} --on-change error", f"{LOAD} --on-change replace"],
    "changed_without_option": [ORDERS, LOAD, CORRECTED, LOAD],
    "bad_row": [ORDERS, LOAD, BAD_ROW, LOAD, f"{LOAD} --on-error skip_file", f"{LOAD} --on-error continue"],
    "new_column": [ORDERS, LOAD, {"b.csv": "day,id,name,amount,note\n2024-03-01,3,Eve,1,x\n"}, LOAD],
    "missing_column": [ORDERS, LOAD, {"b.csv": "day,id\n2024-03-01,3\n"}, LOAD],
    "overwritten": [ORDERS, LOAD, "INSERT OVERWRITE t SELECT * FROM t", VERIFY, LOAD],
    "options": [ORDERS | BAD_ROW, f"{LOAD} --exclude b.* --types amount=DECIMAL(8,2) --partition-by month(day)"],
    "refused": [ORDERS, f"{LOAD} --no-create", f"{LOAD} --dry-run", f"{LOAD} --no-such-flag", LOAD],
    "keyed": [ORDERS | {"b.csv": CORRECTED["a.csv"]}, f"{LOAD} --key id"],
    "inferred_types": [
        {"a.csv": "zip,big,flag,at,dot\n01234,12345678901234567890,true,2024-01-31T08:00:00Z,15.3.11\n"},
        LOAD,
    ],
    "cents": [{"a.csv": "id,amount\n1,0.10\n"}, LOAD],
    "list_or_number": [{"a.csv": 'id,list\n1,"1,10"\n'}, LOAD, f"{LOAD} --format-options \"DECIMAL_SEPARATOR = '.'\""],
    "european": [
        {"a.csv": "Straße;Preis;Tag\r\nÄcker;1.250,5;31.01.2024\r\n".encode("cp1252")},
        f"{LOAD} --format-options \"ENCODING = 'windows-1252'\"",
    ],
    "no_header": [{"a.tsv.gz": gzip.compress(b"1\tC:\\temp\t\\N\n2\tx\t0.5\n")}, LOAD],
    "ndjson": [{"a.ndjson": '{"id":1,"a":[1,2],"n":1}\n{"n":2.5,"id":2,"at":"2024-01-31"}\n'}, LOAD],
    "nested_object": [{"a.ndjson": '{"id":1,"o":{"a":[1,2]}}\n'}, LOAD],
    "json_document": [{"a.json": '{"data":[{"id":1,"tags":["a"]},{"id":2,"tags":[]}]}'}, LOAD],
    "xml": [{"a.xml": '<rows><row id="1"><n>1.5</n></row><row id="2"><n>2</n></row></rows>'}, LOAD],
    "directories": [{"day=2024-01-31/month=01/doy=001/account=0123/a.csv": "id,v\n1,2\n"}, LOAD],
    "code_directory": ["CREATE TABLE t (id INT, v INT, account INT)", {"account=0123/a.csv": "id,v\n1,2\n"}, LOAD],
    "padded_directory": ["CREATE TABLE t (id INT, v INT, doy BIGINT)", {"doy=002/a.csv": "id,v\n1,2\n"}, LOAD],
}

PYTHON_CALLS = [
    "load('in/a.csv', 'p')",
    "load([Path('in/a.csv')], into='p')",
    "load(Path('in'), 'p')",
    "load('in/*.csv', 'p', on_error='continue', rejects=Path('rejects.csv'))",
    "load('in', 'by_glob', exclude='b.*', types={'id': 'INT'})",
    "load('in', 'by_list', exclude=['b.*', 'c.*'], header=False)",
    "load('in', 'by_path', exclude=Path('b.csv'))",
    "load('missing.csv', 'p')",
    "load(42, 'p')",
    "load(pa.table({'id': [1, 1], 'v': [[0.5], None]}), 'frame', name='first', key='id')",
    "load(pa.table({'id': [1, 1], 'v': [[0.5], None]}), 'frame', name='first', key='id')",
    "sql('SELECT * FROM frame').rows()",
    "sql('SELECT * FROM by_list ORDER BY 1').rows()",
    "sql('SELECT *, amount * 0.19 FROM p WHERE id > ? ORDER BY id', [1]).rows()",
    "sql('SELECT * FROM by_glob JOIN frame USING (id)').rows()",
    "sql('SELECT nothing FROM p')",
    "[sql('BEGIN'), load('in/a.csv', 'p', force=True), sql('ROLLBACK'), sql('SELECT count(*) FROM p').rows()][-1]",
]
PYTHON_PROGRAM = f"""
import sys
from pathlib import Path
import pyarrow as pa
from stevedore_load import Loaded, load, sql

for call in sys.argv[1:]:
    try:
        result = eval(call)
        print([getattr(result, name) for name in {COUNTS[1:]}] if isinstance(result, Loaded) else result)
    except Exception as error:
        print(type(error).__name__, getattr(error, "kind", None), getattr(error, "code", None))
"""


def write_files(directory, files):
    for name, content in files.items():
        path = directory / "in" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)


def run_scenario(server, name, directory):
    observed = []
    with server.connect() as connection:
        run(connection, f"CREATE DATABASE {name}")
        run(connection, f"USE {name}")
        for step in SCENARIOS[name]:
            if isinstance(step, dict):
                write_files(directory, step)
            elif step[0].isupper():
                run(connection, step)
            else:
                arguments = shlex.split(step.replace("TABLE", f"{name}.t"))
                command = [server.program, *arguments, "--json", "--addr", server.address]
                ended = subprocess.run(command, cwd=directory, capture_output=True, timeout=120)
                assert (ended.returncode == 2) == ("--no-such-flag" in step), ended.stderr
                report = json.loads(ended.stdout or "{}")
                observed.append((step, ended.returncode, {key: report.get(key) for key in COUNTS}))
        table = outcome(connection, "SELECT * FROM t")
        assert not isinstance(table, str), table
    return observed, table


@pytest.mark.parametrize("name", SCENARIOS)
def test_commands(released_server, server, tmp_path, name):
    before = run_scenario(released_server, name, tmp_path / "old")
    after = run_scenario(server, name, tmp_path / "new")
    if is_corrected(name):
        assert after != before
    else:
        assert after == before


def test_the_released_client_loads_into_this_server(released_server, server, tmp_path):
    def load(files, *flags):
        write_files(tmp_path, files)
        command = [released_server.program, "load", "in", "--into", "by_release", *flags, "--addr", server.address]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)

    def amounts():
        with server.connect() as connection:
            return [row["amount"] for row in run(connection, "SELECT amount FROM by_release ORDER BY id")]

    for _ in range(2):
        loaded = load(ORDERS)
        assert loaded.returncode == 0, loaded.stderr
        assert amounts() == [3.5, 12]

    # The server may not read this directory, so each version of the file is uploaded under a path of its own.
    refused = load(CORRECTED)
    assert refused.returncode == 1
    assert "has changed since it was loaded" in refused.stderr
    assert amounts() == [3.5, 12]

    replaced = load(CORRECTED, "--on-change", "replace")
    assert replaced.returncode == 0, replaced.stderr
    assert amounts() == [4.5]


def run_python(server, module, directory):
    write_files(directory, ORDERS | BAD_ROW)
    (directory / "stevedore").symlink_to(Path(server.program).absolute())
    path = f"{directory}{os.pathsep}{os.environ['PATH']}"
    environment = os.environ | {"PYTHONPATH": str(module), "PATH": path, "STEVEDORE_ADDR": server.address}
    command = [sys.executable, "-c", PYTHON_PROGRAM, *PYTHON_CALLS]
    return subprocess.check_output(command, cwd=directory, env=environment, text=True, timeout=300).splitlines()


def test_python_calls(released_server, server, tmp_path):
    module = unpack_module(LATEST, tmp_path) or pytest.skip("this checkout lacks the history up to the release")
    before = run_python(released_server, module, tmp_path / "old")
    after = run_python(server, ROOT / "python", tmp_path / "new")
    assert before[0] == "[2, 1, 0, 0, 0, {}]"
    for call, old, new in zip(PYTHON_CALLS, before, after, strict=True):
        assert (new != old) == is_corrected(call), f"{call}: {old} became {new}"
        assert not (is_corrected(call) and "Error" in new)
