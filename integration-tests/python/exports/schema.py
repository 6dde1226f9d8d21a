"""One schema with awkward values, and the SQL that creates it."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal

Value = bool | int | Decimal | float | str | date | datetime | None
Row = tuple[Value, ...]
AMOUNT = "DECIMAL(10, 2)"


@dataclass(frozen=True)
class Table:
    columns: dict[str, str]
    rows: list[Row]


TABLES = {
    # These three have no NULL and no backslash, so only the other tables show how to read them.
    "countries": Table(
        {"code": "TEXT", "name": "TEXT"},
        [("DE", "Germany"), ("NA", "Namibia"), ("KR", "Korea, Republic of"), ("JP", "日本")],
    ),
    "authors": Table({"name": "TEXT"}, [("Austen, Jane",), ("Brontë, Emily",), ("Woolf, Virginia",)]),
    "products": Table(
        {"sku": "TEXT", "title": "TEXT", "subtitle": "TEXT", "price": AMOUNT, "listed": "BOOLEAN"},
        [
            ("007", '"Heroes"', "", Decimal("19.90"), True),
            ("042", "Low", "Remastered", Decimal("5.00"), True),
            ("100", "Lodger", "", Decimal("1234.56"), True),
        ],
    ),
    "refunds": Table({"id": "INTEGER", "amount": AMOUNT}, []),
    # Its NULLs are all in text columns.
    "customers": Table(
        {"id": "INTEGER", "name": "TEXT", "zip": "TEXT", "born": "DATE", "fax": "TEXT"},
        [
            (1, "O'Brien", "01234", date(1969, 12, 31), None),
            (2, "Zoë Müller", "00501", date(2000, 2, 29), None),
            (3, None, "90210", date(1985, 7, 4), None),
            (4, "Lee", None, date(1990, 1, 2), None),
        ],
    ),
    "orders": Table(
        {"id": "INTEGER", "units": "INTEGER", "total": AMOUNT, "paid": "BOOLEAN", "due": "DATE", "placed": "TIMESTAMP"},
        [
            (1, 2, Decimal("39.80"), True, date(2026, 3, 1), datetime(2026, 1, 2, 3, 4, 5)),
            (2, None, Decimal("-0.05"), False, None, datetime(2026, 2, 28, 23, 59, 59, 123456)),
            (3, 0, None, None, date(2026, 12, 31), None),
            (4, -1, Decimal("99999999.99"), True, date(2026, 4, 5), datetime(2026, 3, 1)),
        ],
    ),
    # With a single column, a NULL in CSV is a blank line.
    "ratings": Table({"stars": "INTEGER"}, [(5,), (None,), (3,)]),
    "notes": Table(
        {"id": "INTEGER", "body": "TEXT"},
        [
            (1, "it's plain"),
            (2, None),
            (3, ""),
            (4, 'a 12" record'),
            (5, '"in quotes"'),
            (6, "one, two"),
            (7, "left\tright"),
            (8, "first line\nsecond line"),
            (9, r"C:\new\table"),
            (10, "ends with \\"),
            (11, "naïve 数据 🚢"),
            (12, " padded "),
            (13, "NULL"),
            (14, r"\N"),
        ],
    ),
}


def literal(value: Value, backslash: str) -> str:
    if value is None:
        return "NULL"
    if isinstance(value, str | date):
        return "'" + str(value).replace("\\", backslash).replace("'", "''") + "'"
    return str(value)


def statements(column_type: Callable[[str], str] = str, *, backslash: str = "\\", engine: str = "") -> list[str]:
    """Creates and fills the tables. `backslash` is how a string literal spells one."""
    script = []
    for name, table in TABLES.items():
        columns = ", ".join(f"{column} {column_type(kind)}" for column, kind in table.columns.items())
        script.append(f"CREATE TABLE {name} ({columns}) {engine};")
        rows = [f"({', '.join(literal(value, backslash) for value in row)})" for row in table.rows]
        if rows:
            script.append(f"INSERT INTO {name} VALUES {', '.join(rows)};")
    return script
