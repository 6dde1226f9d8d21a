"""A command that succeeds has read every file that it was given, and written every byte."""

import csv
import os
import resource
import signal
import subprocess

import pytest

from stevedore_server import Server, binary, run

ROWS = "id,v\n" + "".join(f"{n},{n * 7}\n" for n in range(2000))


@pytest.fixture
def command(server, tmp_path):
    def command(*arguments, room=resource.RLIM_INFINITY):
        def fill_disk():
            signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
            resource.setrlimit(resource.RLIMIT_FSIZE, (room, room))

        environment = os.environ | {"STEVEDORE_ADDR": server.address, "XDG_CONFIG_HOME": str(tmp_path / "config")}
        environment["HOME"] = str(tmp_path)
        options = {"capture_output": True, "errors": "replace", "timeout": 120, "stdin": subprocess.DEVNULL}
        return subprocess.run([binary(), *arguments], cwd=tmp_path, env=environment, preexec_fn=fill_disk, **options)

    return command


def contents(folder):
    """Without the hidden part of a download, from which the next one continues."""
    files = (path for path in folder.rglob("*") if path.is_file() and path.suffix != ".unfinished")
    return {path: path.read_bytes() for path in files}


@pytest.mark.parametrize("name", ["backup", "get", "sql", "init", "fix", "certs", "rejects"])
def test_a_full_disk_fails_the_command_and_damages_no_file(command, connection, database, files, tmp_path, name):
    (source := files / "feed/a.csv").write_text(ROWS)
    (tmp_path / "old.csv").write_text("kept\n")
    (tmp_path / "bad.csv").write_text("id\n1\nx\n")
    run(connection, "CREATE TABLE ids (id INT)")
    init = ["init", source.parent, "--into", f"{database}.t", "--kind", "append"]
    if name == "fix":
        assert command(*init).returncode == command("apply", "feeds").returncode == 0
        run(connection, "ALTER TABLE t ADD COLUMN added INT DEFAULT NULL")
    arguments = {
        "backup": ["backup", "--to", "out"],
        "get": ["get", f"@{files.stage}/feed/a.csv", "out/"],
        "sql": ["sql", "FROM numbers(100)", "-o", "old.csv"],
        "init": init,
        "fix": ["fix", "feeds", "--copy-changes"],
        "certs": ["certs", "--out", "out", "--worker", "w"],
        "rejects": ["load", "bad.csv", "--into", f"{database}.ids", "--rejects", "rejects.csv"],
    }[name]
    before = contents(tmp_path)
    failed = command(*arguments, room=40)
    assert failed.returncode == 1 and "too large" in failed.stderr, failed.stderr
    # Rejected rows are appended.
    assert contents(tmp_path) == before or name == "rejects"
    assert command(*arguments).returncode == 0


def test_a_full_disk_fails_a_login_and_damages_no_profile(command, tmp_path):
    (password := tmp_path / "password").write_text("a long password")
    with Server(tmp_path / "data", arguments=["--admin-password-file", password]) as server:
        login = ["login", "--addr", server.address, "--user", "admin", "--password-file", password]
        assert command(*login).returncode == 0
        before = contents(tmp_path / "config")
        failed = command(*login, room=40)
    assert failed.returncode == 1 and "too large" in failed.stderr, failed.stderr
    assert before and contents(tmp_path / "config") == before


def test_a_full_disk_fails_the_quickstart(command):
    failed = command("quickstart", room=10_000)
    assert failed.returncode == 1 and "too large" in failed.stderr, failed.stderr


def test_an_upload_skips_no_name(command, connection, database, tmp_path):
    (tmp_path / "up").mkdir()
    for id, name in enumerate(["a.csv", "two\nlines.csv", os.fsdecode(b"m\xfcller.csv")]):
        (path := tmp_path / "up" / name).write_text(f"id,v\n{id},x\n")
    for arguments in (["load", "up", "--into", f"{database}.t", "--replace"], ["put", "up/*", "@~/names/"]):
        refused = command(*arguments)
        assert refused.returncode == 1 and "ller.csv' is not UTF-8" in refused.stderr, refused.stderr
    assert command("load", "up/[at]*", "--into", f"{database}.t").returncode == 0
    path.rename(tmp_path / "up/müller.csv")
    assert command("load", "up", "--into", f"{database}.t").returncode == 0
    assert run(connection, "SELECT id FROM t ORDER BY id") == [{"id": 0}, {"id": 1}, {"id": 2}]


def test_no_cell_of_rejected_rows_is_a_formula(command, connection, database, tmp_path):
    run(connection, "CREATE TABLE t (id INT, v VARCHAR)")
    (tmp_path / "=a.csv").write_text("id,v\n1,a\n=2+2,b\n@x,c\n")
    assert command("load", "=a.csv", "--into", f"{database}.t", "--rejects", "rejects.csv").returncode == 0
    cells = [cell for row in csv.reader((tmp_path / "rejects.csv").read_text().splitlines()) for cell in row]
    assert "'=2+2,b" in cells and not [cell for cell in cells if cell.startswith(("=", "@"))]
