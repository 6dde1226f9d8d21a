"""Parses the output of `stevedore load`. This module and the binary ship in the same wheel."""

import re
from dataclasses import dataclass

_SUMMARY = re.compile(r"^loaded ([\d,]+) rows? from ([\d,]+) files? into ", re.MULTILINE)
_REJECTED = re.compile(r"; rejected: ([\d,]+) rows?(?:, ([\d,]+) files?)?$", re.MULTILINE)
_REPLACED = re.compile(r"^loaded .*; replaced: ([\d,]+) row", re.MULTILINE)
_NOTE = re.compile(r"^note: (.*)", re.MULTILINE)


@dataclass(frozen=True)
class Loaded:
    """What a load has committed."""

    rows: int
    files: int
    """New files, including rejected ones; already loaded files are not counted. A data frame counts as one file."""
    report: str
    """The output of `stevedore load`: a row for each file, with its first error, and a summary line."""
    rejected_rows: int = 0
    """Bad rows that `on_error` tolerated. A file that cannot be read counts as one."""
    rejected_files: int = 0
    """Files that `on_error` skipped as a whole."""
    notes: tuple[str, ...] = ()
    """Warnings, such as columns that were not loaded."""
    replaced_rows: int = 0
    """Rows of earlier versions that `on_change="replace"` removed."""


def parse_report(stdout: str, stderr: str) -> Loaded:
    rows, files = _totals(_SUMMARY, stdout)
    rejected_rows, rejected_files = _totals(_REJECTED, stdout)
    replaced = sum(int(count.replace(",", "")) for count in _REPLACED.findall(stdout))
    return Loaded(rows, files, stdout, rejected_rows, rejected_files, tuple(_NOTE.findall(stderr)), replaced)


def _totals(pattern: re.Pattern[str], text: str) -> tuple[int, int]:
    """The sums of the pattern's two numbers over its matches."""
    pairs = [[int(count.replace(",", "") or 0) for count in found] for found in pattern.findall(text)]
    return sum(first for first, _ in pairs), sum(second for _, second in pairs)
