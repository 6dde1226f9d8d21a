"""What users install: the wheel in an environment of its own, and what `deploy/release` makes of a program."""

import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from stevedore_server import binary

ROOT = Path(__file__).resolve().parents[2]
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
    pip = [sys.executable, "-m", "pip", "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", folder]
    run(*pip, ROOT, env={**os.environ, "STEVEDORE_BIN": str(program)})
    (wheel,) = folder.glob("*.whl")
    uv = [sys.executable, "-m", "uv"]
    run(*uv, "venv", "--python", sys.executable, environment)
    pinned = ["--constraints", Path(__file__).with_name("requirements.txt")]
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
    page = (ROOT / "docs/guide/clients.md").read_text("utf-8")
    example = re.search(r"^## stevedore_load .*?^```python\n(.*?)^```", page, re.MULTILINE | re.DOTALL)[1]
    ids = script(f"""{example}
frames = result.arrow(), result.pandas(), result.polars()
print(json.dumps([[int(str(id)) for id in frame["id"]] for frame in frames]))
""")
    assert ids == [[1], [1], [1]]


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
    assert told == [["bad_data", "bad.csv", 3, None, None], ["not_found", None, 2, 6, "SHOW TABLES lists them"]]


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


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    """What `deploy/release` makes of a small program that only tells its version."""
    folder = tmp_path_factory.mktemp("release")
    source = f'#include <stdio.h>\nint main(void) {{ puts("stevedore {VERSION}"); }}\n'
    run("cc", "-x", "c", "-o", folder / "program", "-", input=source)
    run(ROOT / "deploy/release", folder / "program", folder / "files", env={**os.environ, "PYTHON": sys.executable})
    return folder / "files"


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
