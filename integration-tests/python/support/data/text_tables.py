"""Random tables as people have them, and text files of them as Python's csv module, Excel and pandas write them.

A column has a name and values of one kind: whole numbers, amounts, dates, times, booleans, texts, codes with leading
zeros. `None` is a missing value. Each writer answers the bytes of a file, which say the same table: what only a
person could tell (is 01/02/2024 in January?) is not written.
"""

import csv
import datetime
import io
import random
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal

import pandas

Value = int | Decimal | bool | str | datetime.date | datetime.datetime | None

NAMES = """id name city amount price quantity ordered_on started_at active note zip_code country e-mail Größe
    first_name total_2024 sku weight_kg Ort is_paid""".split()
WORDS = """Ada Grace Zoë Müller Łódź São_Paulo Århus tea bread_and_butter 北京 late 5_km O'Neill ship@example.org
    3rd_floor #7 50% a/b x=1 (new) e-5th C:\\temp\\new.txt""".split()
# What a writer must put into quotes.
AWKWARD = ["Smith, John", "one; two", 'say "hi"', '"quoted"', "tab\there", "first line\nsecond line", "a|b", "  both  "]
EPOCH = datetime.datetime(1970, 1, 1)


@dataclass(frozen=True)
class Column:
    """A column: `values` are of one type, or None."""

    name: str
    values: tuple[Value, ...]


@dataclass(frozen=True)
class File:
    """A file and the table that it says, which may differ from the one that was written by an index."""

    name: str
    content: bytes
    columns: tuple[Column, ...]
    # How it was written, for messages.
    how: str
    # The word that stands for a missing value.
    missing: str = ""


def _text(chosen: random.Random, awkward: list[str]) -> str:
    if awkward and chosen.random() < 0.15:
        return chosen.choice(awkward)
    return " ".join(chosen.sample(WORDS, chosen.randint(1, 3))).replace("_", " ")


def _values(chosen: random.Random, rows: int, awkward: list[str]) -> list[Value]:
    kind = chosen.choice(["whole", "amount", "date", "time", "boolean", "text", "text", "code"])
    makers: dict[str, Callable[[], Value]] = {
        "whole": lambda: chosen.choice([chosen.randint(-9, 99), chosen.randint(-(10**9), 10**12)]),
        "amount": lambda: Decimal(chosen.randint(-(10**6), 10**6)) / 100 + Decimal("0.01"),
        "date": lambda: (EPOCH + datetime.timedelta(chosen.randint(-20_000, 40_000))).date(),
        "time": lambda: EPOCH + datetime.timedelta(seconds=chosen.randint(0, 4 * 10**9)),
        "boolean": lambda: chosen.random() < 0.5,
        "text": lambda: _text(chosen, awkward),
        "code": lambda: f"{chosen.randint(0, 9_999):05}",
    }
    missing = chosen.choice([0, 0, 0.2])
    values = [None if chosen.random() < missing else makers[kind]() for _ in range(rows)]
    # A column without any value has no type that could be told.
    values[chosen.randrange(rows)] = makers[kind]()
    return values


def random_columns(chosen: random.Random, awkward: list[str] = AWKWARD) -> tuple[Column, ...]:
    """Two to eight columns of the same rows, up to forty."""
    rows = chosen.choice([2, 3, 5, 12, 40])
    names = chosen.sample(NAMES, chosen.randint(2, 8))
    columns = [_values(chosen, rows, awkward) for _ in names]
    # Below a header, a load skips lines of only delimiters, or asks whether they are rows.
    kept = [row for row in range(rows) if any(values[row] is not None for values in columns)]
    return tuple(Column(name, tuple(values[row] for row in kept)) for name, values in zip(names, columns, strict=True))


def _rows(columns: tuple[Column, ...], cell: Callable[[Value], object]) -> list[list[object]]:
    return [[cell(value) for value in row] for row in zip(*(column.values for column in columns), strict=True)]


def by_csv_module(chosen: random.Random) -> File:
    """Python's csv module, in dialects that people choose."""
    quote_all = {"quoting": csv.QUOTE_ALL}
    more = chosen.choice([{}, {}, quote_all, {"quoting": csv.QUOTE_NONNUMERIC}, quote_all | {"quotechar": "'"}])
    separator, line_end = chosen.choice([",", ",", ";", "\t", "|"]), chosen.choice(["\r\n", "\n", "\n", "\r"])
    if line_end == "\r" and not more:
        # The module leaves line feeds bare where they end no line; nobody could tell them from ends of lines.
        more = quote_all
    columns = random_columns(chosen)
    text = io.StringIO(newline="")
    writer = csv.writer(text, delimiter=separator, lineterminator=line_end, **more)
    writer.writerow([column.name for column in columns])
    writer.writerows(_rows(columns, lambda value: value))
    extension = "tsv" if separator == "\t" and chosen.random() < 0.5 else "csv"
    return File(f"table.{extension}", text.getvalue().encode(), columns, f"csv {separator!r} {line_end!r} {more}")


def by_excel(chosen: random.Random) -> File:
    """Excel's «Save as», where the comma is the decimal sign or the point is."""
    encoding, separators = chosen.choice([("utf-8-sig", ",;"), ("utf-8", ",;"), ("utf-16", "\t")])
    separator = chosen.choice(separators)
    comma = separator != "," and chosen.random() < 0.7
    # Excel takes the line for itself and shows it to nobody.
    first_line = f"sep={separator}\r\n" if separator == ";" and chosen.random() < 0.3 else ""

    def cell(value: Value) -> object:
        if isinstance(value, bool):
            return str(value).upper()
        return str(value).replace(".", ",") if comma and isinstance(value, Decimal) else value

    columns = random_columns(chosen)
    text = io.StringIO(newline="")
    writer = csv.writer(text, delimiter=separator)
    writer.writerow([column.name for column in columns])
    writer.writerows(_rows(columns, cell))
    name = "table.txt" if encoding == "utf-16" else "table.csv"
    how = f"Excel {encoding} {separator!r} {first_line!r} {'decimal comma' if comma else ''}"
    return File(name, (first_line + text.getvalue()).encode(encoding), columns, how)


def by_pandas(chosen: random.Random) -> File:
    """`DataFrame.to_csv`, often with its index, which has no name, and with spellings of missing values."""
    columns = random_columns(chosen)
    frame = pandas.DataFrame({column.name: pandas.Series(column.values, dtype=object) for column in columns})
    index, missing = chosen.random() < 0.6, chosen.choice(["", "", "NaN", "NA", "NULL"])
    text = frame.to_csv(index=index, na_rep=missing)
    if index:
        columns = (Column("", tuple(range(len(frame)))), *columns)
    return File("table.csv", text.encode(), columns, f"pandas index={index} na_rep={missing!r}", missing)


WRITERS: dict[str, Callable[[random.Random], File]] = {"csv": by_csv_module, "excel": by_excel, "pandas": by_pandas}
