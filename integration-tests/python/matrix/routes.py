"""The columns of the matrix: the ways in which files reach an inferred table, or are examined.

A route is a function that takes the batches of a delivery one by one, as a user of that route would.
"""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import pyarrow.parquet as pq
import requests

from matrix.deliveries import Delivery, Outcome
from matrix.feed import TIMEOUT_SECONDS, Feed, Held, format_rows, held_by_error, held_by_text
from support.console_fixture import Row
from support.coordinator_cluster import wait_for

Load = Callable[[Feed, list[Path], str | None], Held]
"""Loads the files that have just arrived. The last argument is the time zone to state."""


@dataclass(frozen=True)
class Route:
    run: Callable[[Feed, Delivery], Outcome]
    reports: tuple[str, ...] = ("columns", "rows", "held", "warnings")
    """The fields of `Outcome` that it can tell."""
    uploads: bool = False
    """Whether the files are where the server cannot read them."""


def loading(first: Load, later: Load | None = None) -> Callable[[Feed, Delivery], Outcome]:
    """`first` must also create the table. By default, it loads the later batches too."""

    def run(feed: Feed, delivery: Delivery) -> Outcome:
        held = first(feed, feed.write(delivery.batches[0]), delivery.timezone)
        for batch in delivery.batches[1:]:
            assert not held
            held = (later or first)(feed, feed.write(batch), None)
        return feed.outcome(held)

    return run


def examining(examine: Callable[[Feed, Delivery], Outcome]) -> Callable[[Feed, Delivery], Outcome]:
    """COPY loads all batches but the last, which is only examined."""

    def run(feed: Feed, delivery: Delivery) -> Outcome:
        files = feed.write(delivery.batches[0])
        create_table(feed)
        for number, batch in enumerate(delivery.batches[1:]):
            assert not copy(feed, files, delivery.timezone if number == 0 else None)
            files = feed.write(batch)
        before = feed.outcome({})
        predicted = examine(feed, delivery)
        assert feed.outcome({}) == before, "the examination has changed the table"
        return predicted

    return run


# SQL


def create_table(feed: Feed) -> None:
    feed.create_stage()
    arguments = f"location => '@{feed.name}/', table_name => '{feed.table}'"
    feed.sql(feed.sql(f"SELECT create_table FROM plan_load({arguments})")[0]["create_table"])


def copy_statement(feed: Feed) -> str:
    return f"COPY INTO {feed.table} FROM @{feed.name}"


def in_zone(timezone: str | None, statement: str) -> str:
    return f"SETTINGS (timezone = '{timezone}') {statement}" if timezone else statement


def first_copy(feed: Feed, files: list[Path], timezone: str | None) -> Held:
    create_table(feed)
    return copy(feed, files, timezone)


def copy(feed: Feed, _files: list[Path], timezone: str | None) -> Held:
    return call_python(feed, feed.sql, in_zone(timezone, copy_statement(feed)))


def start_pipe(feed: Feed, files: list[Path]) -> Held:
    """Lets the new pipe wait for nothing."""
    feed.sql(f"ALTER PIPE {feed.pipe} MODIFY COPY SETTLE_TIME = 0 SECOND")
    feed.sql(f"ALTER PIPE {feed.pipe} SET MAX_DELAY = 0 SECOND")
    return refresh_pipe(feed, files, None)


def create_pipe(feed: Feed, files: list[Path], timezone: str | None) -> Held:
    create_table(feed)
    feed.sql(in_zone(timezone, f"CREATE PIPE {feed.pipe} AS {copy_statement(feed)}"))
    return start_pipe(feed, files)


def refresh_pipe(feed: Feed, _files: list[Path], _timezone: str | None) -> Held:
    """A file counts as held after two attempts: the table evolves after the first, and the third takes long to come."""
    feed.sql(f"ALTER PIPE {feed.pipe} REFRESH")
    files = f"SELECT file, reason FROM system.pipe_files WHERE pipe = '{feed.pipe}'"
    wait_for(lambda: not feed.sql(f"{files} AND file_state = 'pending' AND attempts < 2"))
    held: Held = {}
    for row in feed.sql(files):
        held |= held_by_text(row["reason"], row["file"])
    return held


# The command line


def load_command(feed: Feed, sources: list[Path], timezone: str | None, *flags: str) -> Held:
    zone = ["--timezone", timezone] if timezone else []
    result = feed.stevedore("load", *sources, "--into", feed.table, "--json", *zone, *flags)
    assert result.stdout, result.stderr
    error = json.loads(result.stdout)["error"]
    return held_by_error(error["file"], error["code"], error["message"]) if error else {}


def load_directory(feed: Feed, _files: list[Path], timezone: str | None) -> Held:
    return load_command(feed, [feed.directory], timezone)


def load_with_replace(feed: Feed, _files: list[Path], timezone: str | None) -> Held:
    return load_command(feed, [feed.directory], timezone, "--replace")


def init_and_apply(feed: Feed, files: list[Path], _timezone: str | None) -> Held:
    scripts = feed.scratch / "feeds"
    init = ["init", feed.directory, "--into", feed.table, "--kind", "append", "--output", scripts]
    for command in (init, ["apply", scripts]):
        result = feed.stevedore(*command)
        assert result.returncode == 0, result.stderr
    return start_pipe(feed, files)


# Python


def call_python(feed: Feed, function: Callable[..., object], *arguments: object, **options: object) -> Held:
    try:
        function(*arguments, **options)
    except feed.module.StevedoreError as error:
        return held_by_error(error.file, error.reason, error.message)
    return {}


def load_path(feed: Feed, _files: list[Path], timezone: str | None) -> Held:
    return call_python(feed, feed.client.load, feed.directory, feed.table, timezone=timezone)


def loading_rows(read: Callable[[Path], object]) -> Load:
    """Passes the rows of each file, under its name."""

    def load(feed: Feed, files: list[Path], timezone: str | None) -> Held:
        held: Held = {}
        for file in files:
            held |= call_python(feed, feed.client.load, read(file), feed.table, timezone=timezone, name=file.name)
        return held

    return load


def read_dicts(file: Path) -> list[object]:
    return [json.loads(line) for line in file.read_text().splitlines()]


# The console's JSON API


def propose(feed: Feed, mode: str) -> Row:
    """Returns the proposal, after running its setup."""
    feed.create_stage()
    proposal = feed.console.api.get(f"stages/{feed.name}/proposal", database=feed.name, table="t", mode=mode)
    for statement in proposal["setup"]:
        feed.console.api.post("statements", sql=statement)
    return proposal


def console_load(feed: Feed, _files: list[Path], _timezone: str | None) -> Held:
    load = feed.console.api.load(propose(feed, "once")["load"])
    if load["error"]:
        load = press_fix(feed, load)
    return held_by_text(load["error"]["message"]) if load["error"] else {}


def press_fix(feed: Feed, load: Row) -> Row:
    """Returns the load that the button starts, or else the failed one."""
    url = feed.console.url
    response = requests.post(
        f"{url}/loads/{load['id']}/fix", headers={"origin": url}, allow_redirects=False, timeout=TIMEOUT_SECONDS
    )
    page = response.headers.get("location", "")
    return feed.console.api.get(page.lstrip("/"), wait=50) if page.startswith("/loads/") else load


def console_pipe(feed: Feed, files: list[Path], _timezone: str | None) -> Held:
    proposal = propose(feed, "continuous")
    feed.console.api.post("statements", sql=proposal["load"])
    feed.pipe = proposal["pipe"]
    return start_pipe(feed, files)


# Examinations


def explain(feed: Feed, _delivery: Delivery) -> Outcome:
    plan = feed.sql(f"EXPLAIN {copy_statement(feed)}")
    held: Held = {}
    for problem in (row["detail"] for row in plan if row["section"] == "problem"):
        held |= held_by_text(problem)
    columns = [row for row in plan if row["section"] == "column"]
    if held or not any(row["status"] in ("added", "widened") for row in columns):
        return feed.outcome(held)
    types = [f"{row['name']} {re.split(r' <-|:', row['detail'])[0]}" for row in columns]
    return Outcome(", ".join(types), rows=[])


def validate(feed: Feed, delivery: Delivery) -> Outcome:
    try:
        errors = feed.sql(f"{copy_statement(feed)} VALIDATION_MODE = RETURN_ERRORS")
    except feed.module.StevedoreError as error:
        return feed.outcome(held_by_text(error.message))
    held: Held = {}
    for row in errors:
        held |= {row["file"]: "invalid_value"} if row["column"] else held_by_text(row["reason"], row["file"])
    outcome = feed.outcome(held)
    if held:
        return outcome
    new_rows = feed.sql(f"{copy_statement(feed)} VALIDATION_MODE = RETURN_ROWS")
    # The loaded rows do not have the new columns and types yet.
    loaded_rows = delivery.outcome.rows[: len(outcome.rows)]
    return replace(outcome, rows=loaded_rows + format_rows(row.values() for row in new_rows))


def query_files(feed: Feed, delivery: Delivery) -> Outcome:
    """A query infers other types than a new table, so its values are cast to the table's."""
    for batch in delivery.batches:
        feed.write(batch)
    columns = re.findall(r"(\w+) (\w+(?:\(.*?\))?)(?: PROVISIONAL)?", delivery.outcome.columns)
    query = f"SELECT {', '.join(f'{name}::{kind} AS {name}' for name, kind in columns)} FROM '{feed.directory}/'"
    # Only a connection to a data directory reads local paths. Its server stays for the next cell.
    with feed.module.connect(data_dir=feed.console.files.parent / "local") as client:
        return Outcome("", format_rows(client.sql(query).fetchall()))


ROUTES = {
    "copy": Route(loading(first_copy, copy)),
    "pipe": Route(loading(create_pipe, refresh_pipe)),
    "load": Route(loading(load_directory)),
    "load_files": Route(loading(load_command)),
    "load_uploads": Route(loading(load_directory), uploads=True),
    "load_replace": Route(loading(load_with_replace)),
    "init": Route(loading(init_and_apply, refresh_pipe)),
    "python_path": Route(loading(load_path)),
    "python_frame": Route(loading(loading_rows(pq.read_table))),
    "python_dicts": Route(loading(loading_rows(read_dicts))),
    "console_load": Route(loading(console_load)),
    "console_pipe": Route(loading(console_pipe, refresh_pipe)),
    "explain": Route(examining(explain), reports=("columns", "held")),
    "validation": Route(examining(validate), reports=("rows", "held")),
    "query": Route(query_files, reports=("rows",)),
}
