"""Splits the scripts that `stevedore init` writes, so that a feed's background work can run synchronously."""

import re
from pathlib import Path
from typing import NamedTuple

COMMENT = re.compile(r"^\s*--.*$", re.MULTILINE)
TASK = re.compile(r"^CREATE OR ALTER TASK (\S+) .*?\bAS\s(?P<body>.*?);\s*ALTER TASK \1 RESUME;", re.M | re.S)
PIPE = re.compile(r"^CREATE OR ALTER PIPE .*?\bAS\s+(?P<copy>COPY\b.*?);$", re.M | re.S)


class FeedScripts(NamedTuple):
    # Everything but the pipe and the tasks, which would race with the timed statements.
    definitions: str
    copy: str
    task_bodies: list[str]


def read_feed_scripts(directory: Path) -> FeedScripts:
    # In the order of their paths, the database and the stage come before the table. No alert is wanted.
    files = [file for file in sorted(directory.rglob("*.sql")) if not file.stem.endswith("_alert")]
    script = COMMENT.sub("", "\n".join(file.read_text() for file in files))
    pipe = PIPE.search(script)
    definitions = PIPE.sub("", TASK.sub("", script))
    if pipe is None or re.search(r"\bALTER (TASK|PIPE)\b", definitions):
        raise RuntimeError(f"cannot find the pipe and the tasks in the scripts of `stevedore init`:\n{script}")
    return FeedScripts(definitions, pipe["copy"], [task["body"] for task in TASK.finditer(script)])
