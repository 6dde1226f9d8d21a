"""Reads the rows that declare SQL options. `common/types/src/options/mod.rs` describes their parts."""

import re
from dataclasses import dataclass

from reference.rust_source import STRING, expand_constants, match_rows, read_block, read_source, string_value

COPY_SOURCE = "coordinator/sql/parser/src/ast/copy_options.rs"
FORMAT_DIRECTORY = "common/types/src/file_format"
PROPERTY = rf"(default|level|level_if_true)\(({STRING}|\w+)\)"
VALUE_TYPE = r"[\w:!]+(?:\([^()]*\)| \{[^{}]*\})?"
FUNCTION_ROW = (
    rf"option\((?P<name>{STRING}), (?P<type>{VALUE_TYPE}),\s+(?P<description>{STRING})\)"
    rf"(?P<properties>(?:\s*\.{PROPERTY})*),"
)
MACRO_ROW = (
    rf"(?P<name>{STRING}) => \w+: (?:\w+, (?=[A-Z]))?(?P<type>{VALUE_TYPE}),\s+"
    rf"(?P<properties>(?:{PROPERTY},\s+)*)(?P<description>{STRING});"
)


@dataclass(frozen=True)
class Option:
    name: str
    # The Rust expression of a `ValueType`, without paths and constants.
    value_type: str
    default: str
    description: str


def read_object_options(kind: str) -> list[Option]:
    """The options of a `table` or a `pipe`."""
    return read_rows(f"common/types/src/options/{kind}.rs", "OPTIONS: &[OptionSpec] = &[", FUNCTION_ROW)


def read_copy_clauses() -> list[Option]:
    """These are written like options, but a stage cannot set them."""
    return read_rows(COPY_SOURCE, "CLAUSES: &[OptionSpec] = &[", FUNCTION_ROW)


def read_copy_options() -> list[Option]:
    return read_rows(COPY_SOURCE, "\ncopy_options! {", MACRO_ROW)


def read_format_options() -> list[Option]:
    path = f"{FORMAT_DIRECTORY}/table.rs"
    groups = re.findall(r"const \w+: &\[Row\] = rows! \{", read_source(path))
    return [option for opening in groups for option in read_rows(path, opening, MACRO_ROW)]


def read_keywords(enum: str) -> list[str]:
    """The values of an enum of file formats, without their aliases."""
    block = read_block(f"{FORMAT_DIRECTORY}/keywords.rs", "\nkeyword_enums! {")
    enums = {row[1]: row[2] for row in match_rows(r"(\w+) \{\n(.*?)\n    \}", block)}
    return [string_value(row[1]) for row in match_rows(rf"\w+ = ({STRING})(?: \| {STRING})*,", enums[enum])]


def read_rows(path: str, opening: str, row_pattern: str) -> list[Option]:
    options = []
    for row in match_rows(row_pattern, expand_constants(read_block(path, opening), read_source(path))):
        properties = dict(re.findall(PROPERTY, row["properties"]))
        option = Option(
            name=string_value(row["name"]),
            value_type=resolve_syntax(row["type"]) if path.startswith(FORMAT_DIRECTORY) else row["type"],
            default=string_value(properties.get("default", '""')),
            description=string_value(row["description"]),
        )
        options.append(option)
    return options


def resolve_syntax(syntax: str) -> str:
    """The value type of a format option, whose row names a `Syntax` in `values.rs` or an enum."""
    if enum := re.fullmatch(r"keyword!\((\w+)\)|Keyword\((\w+)::NAMES\)", syntax):
        keywords = ", ".join(f'"{keyword}"' for keyword in read_keywords(enum[1] or enum[2]))
        return f"Keyword(&[{keywords}])"
    source = read_source(f"{FORMAT_DIRECTORY}/values.rs")
    [fields] = re.findall(rf"const {syntax}: Syntax<[^=]*=(.*?)\}};\n", source, re.DOTALL)
    if own_type := re.search(rf"value_type: ValueType::({VALUE_TYPE})", fields):
        value_type = expand_constants(own_type[1], source)
        return resolve_syntax(value_type) if value_type.startswith("Keyword") else value_type
    [base] = re.findall(r"\.\.(\w+)\s*$", fields)
    return resolve_syntax(base)
