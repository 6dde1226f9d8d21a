"""A table that Spark and Stevedore change at random. It knows the id and the counter `n` of every row."""

import itertools
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from adbc_driver_flightsql.dbapi import Connection

from stevedore_server import run
from support.programs.spark_session import Spark

Execute = Callable[[str], object]


@dataclass(frozen=True)
class Kind:
    type: str
    # In ascending order.
    values: list[str]
    transforms: list[str]
    wider: str | None = None


ANY = ["{}", "bucket(2, {})"]
DATES = [*ANY, "years({})", "months({})", "days({})"]
TIMES = ["1969-12-31 23:59:59", "2026-01-02 03:04:05", "2026-01-02 04:00:00"]
KINDS = [
    Kind("TIMESTAMP", TIMES, [*DATES, "hours({})"]),
    Kind("INT", ["-11", "0", "25"], [*ANY, "truncate(10, {})"], "BIGINT"),
    Kind("STRING", ["a b", "ab/c", "城市的"], [*ANY, "truncate(2, {})"]),
    Kind("DECIMAL(5, 2)", ["-1.29", "0.50", "999.99"], [*ANY, "truncate(50, {})"], "DECIMAL(20, 2)"),
    Kind("FLOAT", ["-1.5", "0.25", "8"], ["{}"], "DOUBLE"),
    Kind("DATE", ["1969-12-31", "2024-02-29", "2024-03-01"], DATES),
]


@dataclass(eq=False)
class Column:
    name: str
    kind: Kind
    type: str

    def literal(self, value: str | None) -> str:
        return "NULL" if value is None else f"CAST('{value}' AS {self.type})"


class History:
    def __init__(self, seed: str, spark: Spark, folder: Path) -> None:
        self.random, self.spark, self.folder = random.Random(seed), spark, folder
        self.numbers = itertools.count()
        self.rows: dict[int, int] = {}
        self.columns = [self.new_column(kind) for kind in KINDS]
        # Partition fields by name, each a column and a transform.
        self.fields: dict[str, tuple[Column, str]] = {}
        self.former_sources: set[Column] = set()
        self.sorted_by: Column | None = None
        self.spark_name = self.our_name = ""

    def use(self, connection: Connection, name: str) -> None:
        self.connection, self.our_name = connection, name

    def new_column(self, kind: Kind) -> Column:
        return Column(f"c{next(self.numbers)}", kind, kind.type)

    def in_spark(self, sql: str) -> list[Any]:
        print("Spark:", sql)
        return self.spark.rows(sql.replace("$t", self.spark_name))

    def in_stevedore(self, sql: str) -> list[Any]:
        print("Stevedore:", sql)
        return list(run(self.connection, sql.replace("$t", self.our_name)))

    def create(self, name: str, version: int) -> None:
        self.spark_name, first = name, self.random.choice(self.columns)
        self.fields[first.name] = (first, "{}")
        columns = ", ".join(f"{column.name} {column.type}" for column in self.columns)
        properties = f"TBLPROPERTIES ('format-version' = '{version}')"
        self.in_spark(f"CREATE TABLE $t (id INT, n INT, {columns}) PARTITIONED BY ({first.name}) {properties}")
        self.insert()

    def change_in_spark(self, rounds: int, merge_on_read: bool = True) -> None:
        """Each round changes the partitioning, the schema and the rows."""
        for _ in range(rounds):
            if self.fields and self.random.random() < 0.6:
                self.drop_field()
            for _ in range(self.random.randrange(3)):
                self.add_field()
            for change in self.random.sample(
                [self.add_column, self.drop_column, self.rename, self.widen, self.sort], 3
            ):
                change(self.in_spark)
            self.insert()
            mode = self.random.choice(["copy-on-write", "merge-on-read"]) if merge_on_read else "copy-on-write"
            merge = self.random.choice([2, 100])
            self.in_spark(
                f"ALTER TABLE $t SET TBLPROPERTIES ('write.delete.mode' = '{mode}', 'write.update.mode' = '{mode}', "
                f"'commit.manifest.min-count-to-merge' = '{merge}')"
            )
            self.random.choice([self.delete, self.update])(self.in_spark)

    def sources(self) -> list[Column]:
        return [column for column, _ in self.fields.values()]

    def pick(self) -> Column:
        return self.pick_if(lambda _: True) or self.columns[0]

    def pick_if(self, is_allowed: Callable[[Column], bool]) -> Column | None:
        """Prefers the columns that partition the table, or did."""
        columns = [column for column in self.columns if is_allowed(column)]
        weights = [5 if column in self.sources() or column in self.former_sources else 1 for column in columns]
        return self.random.choices(columns, weights)[0] if columns else None

    def add_field(self) -> None:
        column, name = self.pick(), f"p{next(self.numbers)}"
        transform = self.random.choice(column.kind.transforms)
        if (column, transform) not in self.fields.values():
            self.in_spark(f"ALTER TABLE $t ADD PARTITION FIELD {transform.format(column.name)} AS {name}")
            self.fields[name] = (column, transform)

    def drop_field(self) -> None:
        column, transform = self.fields.pop(self.random.choice(list(self.fields)))
        self.in_spark(f"ALTER TABLE $t DROP PARTITION FIELD {transform.format(column.name)}")
        self.former_sources.add(column)

    def add_column(self, execute: Execute) -> None:
        self.columns.append(column := self.new_column(self.random.choice(KINDS)))
        execute(f"ALTER TABLE $t ADD COLUMN {column.name} {column.type}")

    def drop_column(self, execute: Execute) -> None:
        """Spark fails to write once a former partition source is dropped. test_table_layouts.py has that case."""
        column = self.pick_if(lambda column: column not in [*self.sources(), *self.former_sources, self.sorted_by])
        if column and len(self.columns) > 2:
            execute(f"ALTER TABLE $t DROP COLUMN {column.name}")
            self.columns.remove(column)

    def rename(self, execute: Execute) -> None:
        column, name = self.pick(), f"c{next(self.numbers)}"
        execute(f"ALTER TABLE $t RENAME COLUMN {column.name} TO {name}")
        column.name = name

    def widen(self, execute: Execute) -> None:
        if column := self.pick_if(lambda column: column.kind.wider not in (None, column.type)):
            column.type = column.kind.wider or column.type
            execute(f"ALTER TABLE $t ALTER COLUMN {column.name} TYPE {column.type}")

    def sort(self, execute: Execute) -> None:
        self.sorted_by = self.pick()
        execute(f"ALTER TABLE $t WRITE LOCALLY ORDERED BY {self.sorted_by.name} DESC")

    def new_rows(self) -> Iterable[tuple[int, list[str | None]]]:
        """Rows come in pairs with equal values, so that a file can lose some of its rows."""
        values = [[self.random.choice([*column.kind.values, None]) for column in self.columns] for _ in range(3)]
        rows = {next(self.numbers): row for row in values * 2}
        self.rows |= dict.fromkeys(rows, 0)
        return rows.items()

    def insert(self) -> None:
        rows = [f"({key}, 0, {', '.join(map(Column.literal, self.columns, row))})" for key, row in self.new_rows()]
        self.in_spark(f"INSERT INTO $t VALUES {', '.join(rows)}")

    def load(self) -> None:
        path = self.folder / f"{next(self.numbers)}.csv"
        lines = [",".join([str(key), "0", *(value or "\\N" for value in row)]) for key, row in self.new_rows()]
        path.write_text("\n".join(lines) + "\n")
        self.in_stevedore(f"COPY INTO $t FROM 'fs://{path}' FILE_FORMAT = (TYPE = CSV)")

    def delete(self, execute: Execute) -> None:
        keys = tuple(self.random.sample(list(self.rows), 3))
        execute(f"DELETE FROM $t WHERE id IN {keys}")
        self.rows = {key: n for key, n in self.rows.items() if key not in keys}

    def update(self, execute: Execute) -> None:
        keys = tuple(self.random.sample(list(self.rows), 3))
        execute(f"UPDATE $t SET n = n + 1 WHERE id IN {keys}")
        self.rows |= {key: self.rows[key] + 1 for key in keys}

    def condition(self) -> str:
        column = self.pick()
        value = column.literal(self.random.choice(column.kind.values))
        return f"{column.name} {self.random.choice([f'= {value}', f'< {value}', f'>= {value}', 'IS NULL'])}"

    def check(self) -> None:
        conditions = ["TRUE", *(self.condition() for _ in range(3))]
        query = " UNION ALL ".join(f"SELECT {n} AS q, * FROM $t WHERE {where}" for n, where in enumerate(conditions))
        query += " ORDER BY q, id"
        ours = self.in_stevedore(query)
        assert [(row["id"], row["n"]) for row in ours if row["q"] == 0] == sorted(self.rows.items())
        assert ours == self.spark.query(query.replace("$t", self.spark_name)).to_pylist()
