"""Follows docs/first-feed.md as a reader does: runs its commands, makes its edits, and compares what it shows."""

import re
import time
from pathlib import Path

from loading.test_how_to import TIMEOUT_SECONDS, shell
from stevedore_server import Server, run
from test_docs import DOCS

BLOCK = re.compile(r"^```([^\n]+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def test_the_feed_survives_a_renamed_column_and_a_bad_file_and_is_partitioned(tmp_path: Path) -> None:
    export = (tmp_path / "export").resolve()
    export.mkdir()
    script = tmp_path / "feeds/shop/tables/orders.sql"
    with Server(tmp_path / "data", allow_fs=[export]) as server, server.connect() as connection:

        def output_of(commands: str) -> str:
            return shell(f"cd {tmp_path}\n{commands}", {"STEVEDORE_ADDR": server.address})

        for kind, text in BLOCK.findall((DOCS / "first-feed.md").read_text("utf-8")):
            if kind == "sh":
                output_of(text)
            elif kind == "sql generated":
                assert re.sub(r"--.*\n", "", script.read_text()).strip() == text.strip()
            elif kind == "diff":
                old, new = (line[1:] for line in text.splitlines())
                assert old in script.read_text().splitlines()
                script.write_text(script.read_text().replace(old, new))
            elif kind == "console":
                command, shown = text.removeprefix("$ ").split("\n", 1)
                deadline = time.monotonic() + TIMEOUT_SECONDS
                while (printed := output_of(command)) != shown and time.monotonic() < deadline:
                    time.sleep(1)
                assert printed == shown
            else:
                assert kind == "sh no-run"
        assert run(connection, "SELECT files FROM system.table_health WHERE table_name = 'orders'") == [{"files": 2}]
