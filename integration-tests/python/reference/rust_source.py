"""Reads lists of declarations in Rust sources. Text that fits no expected form is an error, so no item is missed."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
STRING = r'(?:r"[^"]*"|"(?:[^"\\]|\\.)*")'
COMMENTS_AND_ATTRIBUTES = re.compile(r"(?:\s+|//[^\n]*|#\[[^\]]*\])*")


def read_source(path: str) -> str:
    return (ROOT / path).read_text("utf-8")


def read_block(path: str, opening: str) -> str:
    """The lines between the one that ends with `opening` and the next one that starts with a closing bracket."""
    blocks: list[str] = re.findall(rf"{re.escape(opening)}\n(.*?)^[\]}}]", read_source(path), re.MULTILINE | re.DOTALL)
    if len(blocks) != 1:
        raise ValueError(f"{path} must have one line that ends with '{opening}', but has {len(blocks)}")
    return blocks[0]


def match_rows(row_pattern: str, block: str) -> list[re.Match[str]]:
    """Splits a block into rows. Only comments and attributes may be between them."""
    pattern = re.compile(row_pattern, re.DOTALL)
    rows = []
    position = skip_comments(block, 0)
    while position < len(block):
        row = pattern.match(block, position)
        if row is None:
            raise ValueError(f"the reference generator cannot read this row: {block[position:].splitlines()[0]}")
        rows.append(row)
        position = skip_comments(block, row.end())
    return rows


def skip_comments(block: str, position: int) -> int:
    skipped = COMMENTS_AND_ATTRIBUTES.match(block, position)
    return skipped.end() if skipped else position


def string_value(literal: str) -> str:
    if literal.startswith("r"):
        return literal[2:-1]
    if unknown := set(re.findall(r"\\(.)", literal, re.DOTALL)) - set("\\\"'\n"):
        raise ValueError(f"the reference generator cannot read the escapes {unknown} in {literal}")
    # A backslash at the end of a line continues the string.
    return re.sub(r"\\(?:\n\s*|(.))", r"\1", literal[1:-1])


def expand_constants(expression: str, source: str) -> str:
    """Replaces the names of the one-line constants of `source` with their values. Strings are left as they are."""
    constants = dict(re.findall(r"^(?:pub )?const (\w+): [^=\n]+ = (.*);$", source, re.MULTILINE))
    return re.sub(rf"{STRING}|\b[A-Z_]+\b", lambda word: constants.get(word[0], word[0]), expression, flags=re.DOTALL)
