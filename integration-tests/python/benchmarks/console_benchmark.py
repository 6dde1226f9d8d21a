"""Measures the console's pages on a server that has loaded many files.

    export STEVEDORE_BIN=target/release/stevedore
    integration-tests/python/run module benchmarks.console_benchmark --files 1000000
    integration-tests/python/run module benchmarks.console_benchmark --files 1000000 --pipe

The server really loads the files, with one COPY or with a pipe. Each has a UUID in its name and one row, which is
invalid in one file of 1,000. To save disk space they are hard links to 1,000 files, in the temporary directory.
"""

import argparse
import functools
import statistics
import tempfile
import time
import uuid
from collections.abc import Callable
from pathlib import Path

import requests

from support.console_fixture import TIMEOUT_SECONDS, Console
from support.pipe_fixture import LocalPipe

ORIGINALS = 1_000
REPEATS = 5
PREPARE_WITHIN_SECONDS = 3_600


def write_files(folder: Path, files: int, per_directory: int) -> str:
    """Returns the name of the last file."""
    originals = [folder.with_name(f"original-{number}") for number in range(ORIGINALS)]
    for number, original in enumerate(originals):
        original.write_text(f"{number or 'invalid'}\n")
    for number in range(files):
        path = folder / f"batch-{number // per_directory:05}" / f"part-{uuid.uuid4()}.csv"
        if number % per_directory == 0:
            path.parent.mkdir()
        path.hardlink_to(originals[number % ORIGINALS])
    return path.name


def wait(is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + PREPARE_WITHIN_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            raise SystemExit("the files were not loaded in time")
        time.sleep(1)


def load(console: Console, pipe: LocalPipe, files: int, by_pipe: bool) -> str:
    """Returns the id of the largest recent load."""
    # The files are links to a few originals.
    options = "ON_ERROR = CONTINUE ON_WARNING = ABORT EXCEPT (duplicate_content)"
    valid = files - len(range(0, files, ORIGINALS))
    console.sql(f"CREATE STREAM changes ON TABLE {pipe.table}")
    console.sql(f"CREATE TASK hourly SCHEDULE = 60 MINUTE AS {pipe.copy_statement()}")
    pipe.create(f"AUTO_INGEST = {by_pipe}", options)
    if by_pipe:
        wait(lambda: pipe.status()["loaded_files"] == valid)
        pipe.alter("SET PIPE_EXECUTION_PAUSED = TRUE")
    else:
        console.api.post("loads", sql=pipe.copy_statement(options))
    wait(lambda: not console.api.get("loads", state="running")["loads"])
    largest = max(console.api.get("loads")["loads"], key=lambda load: load["files_total"])
    if console.sql(f"SELECT count(*) AS n FROM {pipe.table}") != [{"n": valid}]:
        raise SystemExit(f"the table does not have {valid} rows: {largest}")
    return str(largest["id"])


def measure(name: str, action: Callable[[], str]) -> None:
    times = []
    for _ in range(REPEATS):
        started = time.monotonic()
        result = action()
        times.append(1_000 * (time.monotonic() - started))
    print(f"{times[0]:>9.0f}{statistics.median(times):>10.0f}{max(times):>8.0f}  {name}: {result}", flush=True)


def open_page(url: str) -> str:
    response = requests.get(url, timeout=TIMEOUT_SECONDS)
    response.raise_for_status()
    return f"{len(response.content) // 1_000} kB"


def search_all(console: Console, name: str) -> str:
    """A page ends at a time limit, so its own time does not show how long a search takes."""
    pages = list(console.api.pages("files", name=name))
    return f"{sum(len(page['files']) for page in pages)} found, requests: {len(pages)}"


def measure_pages(console: Console, pipe: LocalPipe, load_id: str, file: str) -> None:
    table, stage = f"/tables/default/{pipe.table}", f"/stages/{pipe.name}"
    [found] = [found for page in console.api.pages("files", name=file) for found in page["files"]]
    paths = [
        *["/", "/files?name=part", f"/files?name={file}", "/files?name=missing", "/files?status=rejected"],
        *["/loads", f"/loads/{load_id}", "/stages", stage, f"{stage}?path=batch-00000/"],
        *[f"{stage}/{page}?path=batch-00000/" for page in ["preview", "load"]],
        *["/tables", table, *[f"{table}?tab={tab}" for tab in ["files", "loads", "snapshots", "health", "verify"]]],
        *[f"{table}/revert?file={found['revert_name']}&wait=true", f"{table}/revert?load={load_id}&wait=true"],
        *["/pipes", f"/pipes/{pipe.name}", "/tasks", "/streams", "/cluster", "/sql"],
    ]
    print(" first ms median ms  max ms")
    for path in paths:
        measure(path, functools.partial(open_page, console.url + path))
    for name in [file, "missing"]:
        measure(f"whole search for {name}", functools.partial(search_all, console, name))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--files", type=int, default=1_000_000)
    parser.add_argument("--files-per-directory", type=int, default=10_000)
    parser.add_argument("--pipe", action="store_true", help="load with a pipe instead of one COPY")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as home, Console(Path(home)) as console:
        pipe, started = LocalPipe(console.sql, console.files), time.monotonic()
        file = write_files(pipe.folder, arguments.files, arguments.files_per_directory)
        print(f"written after {time.monotonic() - started:.0f} s", flush=True)
        load_id = load(console, pipe, arguments.files, arguments.pipe)
        print(f"loaded after {time.monotonic() - started:.0f} s", flush=True)
        wait(console.server.is_idle)
        print(f"idle after {time.monotonic() - started:.0f} s")
        measure_pages(console, pipe, load_id, file)


if __name__ == "__main__":
    main()
