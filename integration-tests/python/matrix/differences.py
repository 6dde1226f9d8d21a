"""Every cell of the matrix that does not have its delivery's outcome, with the reason."""

from collections.abc import Callable
from dataclasses import dataclass, field

from matrix.deliveries import Delivery


@dataclass(frozen=True)
class Limit:
    """Deliveries that some routes cannot carry."""

    routes: str
    applies: Callable[[Delivery], bool]
    reason: str


@dataclass(frozen=True)
class Difference:
    routes: str
    deliveries: str
    reason: str
    outcome: dict[str, object] = field(default_factory=dict)
    """The fields that differ."""


@dataclass(frozen=True)
class ExtraWarning:
    """A code that some routes may store in addition."""

    routes: str
    code: str
    reason: str


def lacks_format(extension: str) -> Callable[[Delivery], bool]:
    return lambda delivery: not delivery.paths()[0].endswith(extension)


def has_directories(delivery: Delivery) -> bool:
    return any("/" in path for path in delivery.paths())


def has_timezone(delivery: Delivery) -> bool:
    return delivery.timezone is not None


def has_null_marker(delivery: Delivery) -> bool:
    return any(isinstance(text, str) and ",NA" in text for text in delivery.batches[0].values())


def has_flattened_objects(delivery: Delivery) -> bool:
    return "__" in delivery.outcome.columns


def needs_table(delivery: Delivery) -> bool:
    return bool(delivery.outcome.held or delivery.outcome.warnings or delivery.timezone)


LOAD_COMMAND = "load load_files load_uploads load_replace python_path python_frame python_dicts"
TYPE_CHANGES = "csv_first_values json_first_values parquet_first_values csv_integer_gets_cents json_date_gets_time"

LIMITS = [
    Limit("python_frame", lacks_format(".parquet"), "A frame declares its types, as Parquet does."),
    Limit("python_dicts", lacks_format(".ndjson"), "Dicts are JSON."),
    Limit("python_frame python_dicts", has_directories, "Rows have no directory."),
    Limit("init console_load console_pipe", has_timezone, "They have no argument for a time zone."),
    Limit("query", has_null_marker, "NULL markers belong to the columns of a table."),
    Limit("query", has_flattened_objects, "A query flattens only if its format says so."),
    Limit("query", needs_table, "A query has no table to hold a file, evolve or remember a zone."),
]

DIFFERENCES = [
    Difference("explain", "csv_bad_value json_bad_value", "EXPLAIN does not check rows.", {"held": {}}),
    Difference(
        "console_load",
        TYPE_CHANGES,
        "A submitted job runs once. Its button Fix changes the type and submits another, which has nothing to report.",
        {"warnings": set()},
    ),
    Difference(
        "load_replace",
        "csv_changed_file",
        "--replace asks for the current files in place of the loaded ones.",
        {"held": {}, "rows": ["2|Lima"]},
    ),
    Difference("load_replace", "parquet_changed_file", "Likewise.", {"held": {}, "rows": ["2"]}),
    Difference("load_replace", "csv_overwritten_partition", "Likewise.", {"held": {}, "rows": ["2|Lima|2026-03-01"]}),
    Difference(
        "load_replace",
        "json_object_becomes_scalar",
        "--replace loads the first file again, which then fills the new column too.",
        {"rows": ['1|1|{"a":1}', "2||7"]},
    ),
    Difference("load_replace", "json_colliding_paths", "Likewise.", {"rows": ['1|1|{"b":1}', '2|3|{"b":2}']}),
]

EXTRA_WARNINGS = [
    ExtraWarning(LOAD_COMMAND, "format_guess", "`load` stores the planner's notes; elsewhere the user reviews them."),
    ExtraWarning("load_replace", "reloaded_file", "--replace loads with FORCE, and only hides this in its own report."),
    ExtraWarning("pipe init console_pipe", "skipped_change", "A pipe reports a changed file under this code."),
]
