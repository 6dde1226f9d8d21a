"""The page of all SQL options, and the tables of options on the pages of their topics."""

import re
from collections.abc import Mapping, Sequence

from adbc_driver_manager.dbapi import Connection

from reference.markdown import code, code_list, prose, replace_sections, table, whole_page
from reference.option_rows import (
    Option,
    read_copy_clauses,
    read_copy_options,
    read_format_options,
    read_keywords,
    read_object_options,
)
from stevedore_server import error_of

PLAIN_TYPES = {
    "ANY_NUMBER": "Integer",
    "Bool": "Boolean",
    "Column": "Column name",
    "Duration": "Duration",
    "FileName": "File name",
    "List": "List in parentheses",
    "Object": "Object name",
    "Text": "String",
}
HEADER = ["Option", "Value", "Default", "Description"]
INTRODUCTION = """\
An option without a default is unset, or computed as its page describes. Some keywords take arguments, which the
syntax of the statement shows."""
FORMAT_INTRODUCTION = """\
See [File formats](../guide/file-formats.md). The default is that of the first type listed. Where another type differs,
the description or its page says so."""
# The format options in the table of each page. The others have a section of their own.
FORMAT_PAGES = {
    "csv.md": """FIELD_DELIMITER RECORD_DELIMITER PARSE_HEADER SKIP_HEADER SKIP_REPEATED_HEADERS SKIP_RULE_LINES
        COMMENT_PREFIX QUOTE BRACKET_QUOTES ESCAPE TRIM_SPACE NULL_DISPLAY ALLOW_QUOTED_NULLS EMPTY_FIELD_AS
        QUOTED_EMPTY_FIELD_AS ERROR_ON_COLUMN_COUNT_MISMATCH FIELD_COUNT""",
    "excel.md": "SHEET SHEET_PATTERN RANGE",
    "file-formats.md": """MISSING_FIELD_AS ERROR_ON_UNKNOWN_FIELD NULL_IF ENCODING ENCODING_ERROR_MODE
        BINARY_FORMAT NAN_DISPLAY USE_LOGIC_TYPE""",
    "json.md": "RECORD_PATH FLATTEN_OBJECTS NULL_FIELD_AS SKIP_NULL_RECORDS",
    "unload.md": "OUTPUT_HEADER QUOTE_STYLE ESCAPE_FORMULAS",
    "value-formats.md": """DECIMAL_SEPARATOR ERROR_ON_AMBIGUOUS_NUMBER THOUSANDS_SEPARATOR CURRENCY_SYMBOL DATE_ORDER
        DATE_FORMAT TIMESTAMP_FORMAT""",
}


def render_page(format_rows: Mapping[str, Sequence[str]]) -> str:
    copy_options = read_copy_clauses() + read_copy_options()
    blocks = [INTRODUCTION]
    blocks += ["## COPY INTO", "See [COPY INTO](../guide/copy-into.md).", option_table(copy_options)]
    blocks += ["## Tables", "See [Tables](../guide/tables.md).", option_table(read_object_options("table"))]
    blocks += ["## Pipes", "See [Pipes](../guide/pipes.md).", option_table(read_object_options("pipe"))]
    blocks += ["## File formats", FORMAT_INTRODUCTION, table([*HEADER, "Types"], format_rows.values())]
    return whole_page("SQL options", "the declarations of the options", blocks)


def topic_tables(format_rows: Mapping[str, Sequence[str]]) -> dict[str, str]:
    """The table of options for each page of the guide that has one."""
    tables = {
        "copy-into.md": option_table(read_copy_options()),
        "pipes.md": option_table(read_object_options("pipe")),
        "tables.md": option_table(read_object_options("table")),
    }
    for page, names in FORMAT_PAGES.items():
        tables[page] = table([*HEADER, "Types"], (format_rows[name] for name in names.split()))
    return tables


def update_page(page: str, options: str) -> str:
    return replace_sections(page, {"options": options}, "Change their declarations")


def option_table(options: Sequence[Option]) -> str:
    return table(HEADER, map(render_row, sorted(options, key=lambda option: option.name)))


def render_format_rows(connection: Connection) -> dict[str, list[str]]:
    """The row of each format option, by its name."""
    accepted = {kind: read_accepted_options(connection, kind) for kind in read_keywords("FormatKind")}
    options = read_format_options()
    if difference := set().union(*accepted.values()) ^ {"TYPE", *(option.name for option in options)}:
        raise ValueError(f"the binary and the sources differ in the format options {difference}")
    rows = {"TYPE": [code("TYPE"), code_list(accepted), "", "The type of the files.", "All"]}
    for option in sorted(options, key=lambda option: option.name):
        kinds = [kind for kind, names in accepted.items() if option.name in names]
        rows[option.name] = [*render_row(option), "All" if len(kinds) == len(accepted) else ", ".join(kinds)]
    return rows


def read_accepted_options(connection: Connection, kind: str) -> set[str]:
    """The error about an unknown option lists them."""
    message = error_of(connection, f"CREATE FILE FORMAT unused TYPE = {kind} ZZZZ = 1")
    names, *_ = re.findall(r"allowed: (TYPE(?:, [A-Z_]+)*)", message)
    return set(names.split(", "))


def render_row(option: Option) -> list[str]:
    return [code(option.name), describe_type(option.value_type), code(option.default), prose(option.description)]


def describe_type(value_type: str) -> str:
    if value_type.startswith("Keyword(&["):
        return code_list(re.findall(r'"(.*?)"', value_type))
    limits = re.fullmatch(r"(Number|Size) \{ min: (.+), max: (.+) \}", value_type)
    if limits is None:
        return PLAIN_TYPES[value_type]
    kind, minimum, maximum = limits.groups()
    if kind == "Size":
        return f"{format_size(evaluate(minimum))} to {format_size(evaluate(maximum))}"
    if maximum == "u64::MAX":
        return f"{evaluate(minimum):,} or more"
    return f"{evaluate(minimum):,} to {evaluate(maximum):,}"


def evaluate(number: str) -> int:
    """Accepts a literal, or a shift such as `1 << 20`."""
    value, _, shift = number.removesuffix(" as u64").partition(" << ")
    return int(value) << int(shift or 0)


def format_size(size: int) -> str:
    units = ["bytes", "KiB", "MiB", "GiB", "TiB", "PiB"]
    while size and size % 1024 == 0:
        size //= 1024
        units.pop(0)
    return f"{size} {units[0]}"
