"""Renders a table with a caption, as text for a terminal and as HTML for a notebook.

Values come from files that others wrote, so none may act as a control sequence, as markup or as a formula.
"""

import html
import re
import shutil
import unicodedata
from collections.abc import Sequence
from dataclasses import dataclass

MAX_ROWS = 20

_MIN_CELL_WIDTH = 40
_MAX_HTML_CELL_WIDTH = 2000
_WIDTH_WITHOUT_TERMINAL = 120
# A space on either side of a cell, and a border.
_CELL_MARGIN = 3
# Control characters, line separators, surrogates, and the characters that reorder text.
_UNSAFE = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
# Jupyter would typeset the text between two dollar signs. MathJax 2 and 3 have different classes to prevent that.
_HTML_START = '<div class="tex2jax_ignore mathjax_ignore">'


@dataclass(frozen=True)
class Column:
    name: str
    cells: Sequence[str | None]
    is_numeric: bool = False


def to_text(columns: Sequence[Column], caption: Sequence[str]) -> str:
    """Omits the last columns if the terminal is too narrow for them, and names those."""
    available = shutil.get_terminal_size((_WIDTH_WITHOUT_TERMINAL, 0)).columns - 1
    max_cell_width = max(_MIN_CELL_WIDTH, available // max(len(columns), 1) - _CELL_MARGIN)
    fitting: list[list[str]] = []
    for column in columns:
        cells = _aligned_cells(column, max_cell_width)
        available -= _width(cells[0]) + _CELL_MARGIN
        if fitting and available < 0:
            break
        fitting.append(cells)
    lines = _draw_box(fitting) if fitting else []
    if omitted := columns[len(fitting) :]:
        lines.append("not shown: " + ", ".join(escape(column.name) for column in omitted))
    return "\n".join([*lines, *map(escape, caption)])


def to_html(columns: Sequence[Column], caption: Sequence[str]) -> str:
    parts = [_HTML_START]
    if columns:
        header = "".join(_html_cell("th", column.name, column) for column in columns)
        parts.append(f"<table><thead><tr>{header}</tr></thead><tbody>")
        for row in range(len(columns[0].cells)):
            cells = "".join(_html_cell("td", column.cells[row], column) for column in columns)
            parts.append(f"<tr>{cells}</tr>")
        parts.append("</tbody></table>")
    if caption:
        lines = "\n".join(html.escape(escape(line)) for line in caption)
        parts.append(f'<pre style="margin: 0; white-space: pre-wrap">{lines}</pre>')
    return "".join([*parts, "</div>"])


def format_count(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def escape(text: str) -> str:
    return _UNSAFE.sub(lambda found: found[0].encode("unicode_escape").decode(), text)


def truncate(text: str, max_width: int) -> str:
    """`max_width` is in terminal columns."""
    width = 0
    end = 0
    for character in text:
        width += _width(character)
        if width > max_width:
            return text[:end] + "…"
        if width < max_width:
            end += 1
    return text


def _width(text: str) -> int:
    spacing = (character for character in text if unicodedata.category(character) not in ("Mn", "Me", "Cf"))
    return sum(2 if unicodedata.east_asian_width(character) in "WF" else 1 for character in spacing)


def _aligned_cells(column: Column, max_width: int) -> list[str]:
    """The header and the cells, all of one width."""
    texts = ["NULL" if cell is None else truncate(escape(cell), max_width) for cell in (column.name, *column.cells)]
    width = max(map(_width, texts))
    paddings = [" " * (width - _width(text)) for text in texts]
    return [
        padding + text if column.is_numeric else text + padding for text, padding in zip(texts, paddings, strict=True)
    ]


def _draw_box(columns: list[list[str]]) -> list[str]:
    rules = ["─" * (_width(cells[0]) + 2) for cells in columns]
    header, *rows = (f"│ {' │ '.join(cells)} │" for cells in zip(*columns, strict=True))
    return [f"┌{'┬'.join(rules)}┐", header, f"├{'┼'.join(rules)}┤", *rows, f"└{'┴'.join(rules)}┘"]


def _html_cell(tag: str, text: str | None, column: Column) -> str:
    content = "<i>NULL</i>" if text is None else html.escape(truncate(escape(text), _MAX_HTML_CELL_WIDTH))
    alignment = "right" if column.is_numeric else "left"
    return f'<{tag} style="text-align: {alignment}; white-space: pre-wrap">{content}</{tag}>'
