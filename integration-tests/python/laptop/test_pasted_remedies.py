"""A flag that a command advises works when it is pasted into a shell, and runs nothing from a name."""

import csv
import re
import shlex
import shutil
import subprocess

import pytest

from stevedore_server import binary

NAMES = [
    r"x\$(touch ran)",
    "`touch ran`",
    "it's; touch ran",
    'a"; touch ran; "b',
    "export[1]*",
    "-{a}?",
    "a!b #c",
    "a=b",
    "größe $HOME\\",
]
WORD = r"""(?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|[^\s,;'"\\])+"""
pytestmark = pytest.mark.parametrize("name", NAMES)


@pytest.fixture
def follow(server, tmp_path):
    """Runs a command that fails, and again in each shell with the flag that it has advised."""

    def follow(flag, *arguments):
        line = shlex.join([binary(), *map(str, arguments), "--addr", server.address])
        options = {"cwd": tmp_path, "capture_output": True, "text": True, "timeout": 120, "stdin": subprocess.DEVNULL}
        failed = subprocess.run(["sh", "-c", line], **options)
        assert failed.returncode and (advice := re.search(f"{flag}[ =]{WORD}", failed.stderr)), failed.stderr
        for shell in filter(shutil.which, ["sh", "bash", "zsh"]):
            done = subprocess.run([shell, "-c", f"{line} {advice[0]}"], **options)
            assert not (tmp_path / "ran").exists(), advice[0]
            assert done.returncode == 0, (advice[0], done.stderr)

    return follow


def write(path, *rows):
    path.parent.mkdir(exist_ok=True)
    with path.open("w", newline="") as file:
        csv.writer(file).writerows(rows)


def test_a_key(follow, loads, name):
    write(loads.folder / "a.csv", [f"{name}_id", "seq", "v"], *([n, 5, "a"] for n in range(30)))
    follow("--key", "init", loads.folder, "--into", loads.table, "--kind", "changes", "--sequence-by", "seq")


@pytest.mark.parametrize("other", [".json", ".csv"])
def test_an_exclusion(follow, loads, tmp_path, name, other):
    write(tmp_path / "up/a.csv", ["id", "v"], [1, "a"], [2, "b"])
    write(tmp_path / "up/b.csv", ["id", "v"], [3, "c"], [4, "d"])
    (tmp_path / "up" / f"{name}{other}").write_text('{"page": 1}\n')
    follow("--exclude", "load", "up", "--into", loads.table)
    assert [row[0] for row in loads.rows()] == [1, 2, 3, 4]


def test_a_type(follow, loads, name):
    write(loads.folder / "a.csv", [name, "v"], ["1.5e0", "a"], ["2.5e0", "b"])
    follow("--types", "load", loads.folder, "--into", loads.table, f"--key={name}")
    assert len(loads.rows()) == 2
