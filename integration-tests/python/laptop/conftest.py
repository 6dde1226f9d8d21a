import json
import os
import pty
import subprocess
from pathlib import Path

import pytest

from clients.conftest import module  # noqa: F401
from stevedore_server import binary


class Project:
    """A directory with files and the data directory `data`, in which commands run without a server."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def write(self, name: str, content: str | bytes) -> None:
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        (self.path / name).write_bytes(content.encode() if isinstance(content, str) else content)

    def run(self, *arguments: str, succeeds: bool = True) -> subprocess.CompletedProcess[str]:
        command = [binary(), *arguments, "--data-dir", "data"]
        result = subprocess.run(command, cwd=self.path, capture_output=True, text=True, check=False)
        assert (result.returncode == 0) == succeeds, result.stderr
        return result

    def sql(self, statements: str) -> list[tuple[object, ...]]:
        lines = self.run("sql", "--format", "json", "-e", statements).stdout.splitlines()
        return [tuple(json.loads(line).values()) for line in lines]

    def shell(self, lines: list[str], *arguments: str) -> subprocess.CompletedProcess[str]:
        """Types the lines into the interactive shell."""
        keyboard, terminal = pty.openpty()
        with open(keyboard, "wb", buffering=0) as keys, open(terminal, "rb") as stdin:
            keys.write("".join(f"{line}\n" for line in [*lines, "exit"]).encode())
            # A dumb terminal has no line editor, which would discard what is typed ahead.
            environment = {**os.environ, "TERM": "dumb", "HOME": str(self.path)}
            command = [binary(), "sql", "--format", "csv", *(arguments or ["--data-dir", "data"])]
            streams = {"stdin": stdin, "capture_output": True, "text": True}
            return subprocess.run(command, cwd=self.path, env=environment, timeout=120, check=True, **streams)

    def error(self, *arguments: str) -> str:
        return self.run(*arguments, succeeds=False).stderr


@pytest.fixture
def project(tmp_path: Path) -> Project:
    (tmp_path / "project").mkdir()
    return Project(tmp_path.resolve() / "project")
