"""The statements through which an expression, a filter or a query must give the same rows."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from support.random_sql.expressions import STORED_TYPES
from support.random_sql.grammar import Tree
from support.random_sql.tables import COLUMNS, Row, definitions

COLUMN = re.compile(r"`(\w+)`")
STAGE = "inbox"


@dataclass(frozen=True)
class Script:
    """The last of the statements must return the rows of DuckDB's query."""

    statements: list[str]
    reference_query: str
    # The values of `?` in the only statement.
    parameters: tuple[object, ...] = ()


Trees = Sequence[Tree]
# The second argument has the rows of `t`.
Route = Callable[[Trees, list[Row]], Script]


def render(tree: Tree, column: Callable[[str], str] = str, reference: bool = False) -> str:
    return COLUMN.sub(lambda match: column(match[1]), tree.sql(reference))


def select_list(trees: Trees, column: Callable[[str], str] = str, reference: bool = False) -> str:
    return ", ".join(f"{render(tree, column, reference)} AS e{number}" for number, tree in enumerate(trees))


def expected(trees: Trees, where: str = "") -> str:
    return f"SELECT id, {select_list(trees, reference=True)} FROM t{where}"


def create_target(trees: Trees, inputs: list[str]) -> str:
    results = [f"e{number} {STORED_TYPES[tree.kind]}" for number, tree in enumerate(trees)]
    return f"CREATE OR REPLACE TABLE target ({', '.join(definitions(inputs) + results)})"


def on_table(trees: Trees, _: list[Row]) -> Script:
    return Script([f"SELECT id, {select_list(trees)} FROM t"], expected(trees))


def with_where(trees: Trees, _: list[Row]) -> Script:
    where = " WHERE id <> 2"
    return Script([f"SELECT id, {select_list(trees)} FROM t{where}"], expected(trees, where))


def as_constant(trees: Trees, rows: list[Row]) -> Script:
    row = rows[0]
    constants = select_list(trees, lambda name: f"({COLUMNS[name].constant(row[name])})")
    return Script([f"SELECT {row['id']} AS id, {constants}"], expected(trees, f" WHERE id = {row['id']}"))


def in_copy(trees: Trees, _: list[Row]) -> Script:
    def field(name: str) -> str:
        return f"($1:{name}::{COLUMNS[name].type})".replace("::VARIANT", "")

    select = f"SELECT $1:id, {select_list(trees, field)} FROM @{STAGE}"
    # The expressions also read paths that no record has.
    copy = f"COPY INTO target FROM ({select}) FILE_FORMAT = (TYPE = NDJSON MISSING_FIELD_AS = NULL)"
    return Script([create_target(trees, []), copy, "SELECT * FROM target"], expected(trees))


def in_update(trees: Trees, _: list[Row]) -> Script:
    inputs = sorted({name for tree in trees for name in COLUMN.findall(tree.sql())})
    names = ", ".join(["id", *inputs])
    statements = [
        create_target(trees, inputs),
        f"INSERT INTO target ({names}) SELECT {names} FROM t",
        f"UPDATE target SET {', '.join(f'e{number} = {render(tree)}' for number, tree in enumerate(trees))}",
        f"SELECT id, {', '.join(f'e{number}' for number in range(len(trees)))} FROM target",
    ]
    return Script(statements, expected(trees))


def as_filter(trees: Trees, _: list[Row]) -> Script:
    (tree,) = trees
    return Script([f"SELECT id FROM t WHERE {render(tree)}"], f"SELECT id FROM t WHERE {render(tree, reference=True)}")


def in_delete(trees: Trees, _: list[Row]) -> Script:
    (tree,) = trees
    statements = [
        "CREATE OR REPLACE TABLE target AS SELECT * FROM t",
        f"DELETE FROM target AS t WHERE {render(tree)}",
        "SELECT id FROM target",
    ]
    return Script(statements, f"SELECT id FROM t WHERE ({render(tree, reference=True)}) IS NOT TRUE")


def as_query(trees: Trees, _: list[Row]) -> Script:
    (tree,) = trees
    return Script([render(tree)], render(tree, reference=True))


# The first route of each list also runs in the `variants`.
EXPRESSION_ROUTES = [with_where, on_table, as_constant, in_copy, in_update]
FILTER_ROUTES = [as_filter, in_delete]
QUERY_ROUTES = [as_query]
