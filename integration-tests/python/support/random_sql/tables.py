"""The columns of the tables `t` and `u`, and random rows for them."""

import json
from dataclasses import dataclass
from random import Random

# A value is the text that casts to it.
Row = dict[str, str | None]

ZONES = ["America/Los_Angeles", "Europe/Berlin", "UTC", "Australia/Sydney", "Asia/Kolkata"]
# The ends of months and years, and the days when these zones change their clocks.
DATES = "2024-01-31 2024-02-29 2024-03-01 2024-03-10 2024-03-31 2024-04-07 2024-11-03 2024-12-30 1969-12-31".split()
INSTANTS = [
    "2024-03-01 06:30:00Z",
    "2024-02-29 23:30:00Z",
    "2024-03-01 00:00:00Z",
    "2024-03-09 20:00:00.123456Z",
    "2024-03-10 10:00:00Z",
    "2024-03-31 00:59:59.999999Z",
    "2024-04-06 16:30:00Z",
    "2024-10-27 00:30:00Z",
    "2024-11-03 09:30:00Z",
    "2024-12-31 23:59:59.5Z",
    "1969-12-31 23:59:59.25Z",
]
DOCUMENTS = [
    {"n": 9, "s": "a", "b": True, "a": [10, 9, 2.5], "o": {"n": 10, "s": "ab"}},
    {"n": 10, "s": "ab", "b": False, "a": [2], "o": {"n": 9}},
    {"n": 2.5, "s": "10", "a": [], "o": {"s": "9"}},
    {"n": -1, "s": "a b", "b": True, "a": [-2, 100]},
    {"n": 2, "s": "", "o": {"n": 2.0, "s": 'é"'}},
    {"s": "null", "o": {}},
    {},
]


@dataclass(frozen=True)
class Column:
    kind: str
    type: str
    values: list[str]
    nullable: bool = True

    def constant(self, value: str | None) -> str:
        return f"{quoted(value)}::{self.type}"


COLUMNS = {
    "i": Column("int", "INT", "0 1 2 3 -1 -7 10".split()),
    "j": Column("int", "SMALLINT", "0 1 2 3 9".split(), nullable=False),
    "big": Column("bigint", "BIGINT", "1234567890123456789 1234567890123456788 -9007199254740993 70000007 2".split()),
    "n": Column("decimal", "DECIMAL(10, 2)", "1.15 0.29 -2.50 0.00 2.00 10.05 -0.01".split()),
    "m": Column("decimal", "DECIMAL(6, 3)", "1.150 0.005 -1.999 2.000 0.100".split(), nullable=False),
    "wide": Column("wide", "DECIMAL(20, 2)", "12345678901234567.89 12345678901234567.88 -0.10 2.00".split()),
    # Sums and products of these are exact, in any order.
    "f": Column("double", "DOUBLE", "0.0 -0.0 0.5 -1.5 2.0 2.5 10.25".split()),
    "s": Column("text", "VARCHAR", ["a", "ab", "", "a b", " Ab ", "a_b%", "é€a", "10", "a,b,,c"]),
    "digits": Column("digits", "VARCHAR", "2 02 10 9 -1 2.0 2.5".split()),
    "b": Column("bool", "BOOLEAN", ["true", "false"]),
    "d": Column("date", "DATE", DATES),
    "ts": Column("timestamp", "TIMESTAMP", INSTANTS),
    "v": Column("document", "VARIANT", [json.dumps(document, ensure_ascii=False) for document in DOCUMENTS]),
    "vn": Column("json_number", "VARIANT", "9 10 2 2.0 2.5 -1".split()),
    "vs": Column("json_text", "VARIANT", ['"a"', '"ab"', '"a b"', '"10"', '"9"', '""']),
}


def quoted(value: str | None) -> str:
    return "NULL" if value is None else f"'{value}'"


def random_rows(random: Random, count: int) -> list[Row]:
    rows: list[Row] = [{"id": str(number)} for number in range(1, count + 1)]
    for name, column in COLUMNS.items():
        nulls = random.choice([0, 0.2, 0.2, 0.5]) if column.nullable else 0
        # Few distinct values make duplicates and ties likely.
        values = random.choice([column.values, random.choices(column.values, k=3)])
        for row in rows:
            row[name] = None if random.random() < nulls else random.choice(values)
    return rows


def definitions(names: list[str]) -> list[str]:
    return ["id INT", *(f"{n} {COLUMNS[n].type}{'' if COLUMNS[n].nullable else ' NOT NULL'}" for n in names)]


def create_table(table: str, rows: list[Row], names: list[str]) -> list[str]:
    """The statements that create a table with `id` and the named columns."""
    create = f"CREATE OR REPLACE TABLE {table} ({', '.join(definitions(names))})"
    values = ", ".join(f"({', '.join([str(row['id']), *(quoted(row[name]) for name in names)])})" for row in rows)
    return [create, f"INSERT INTO {table} VALUES {values}"]


def json_line(row: Row) -> str:
    """A record with VARIANTs as JSON, other values as strings, and no field for NULL."""
    variants = [name for name, column in COLUMNS.items() if column.type == "VARIANT"]
    record = {name: json.loads(text) if name in variants else text for name, text in row.items() if text is not None}
    return json.dumps(record) + "\n"
