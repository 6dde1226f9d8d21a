"""Random rows, conditions and queries over the values that statistics get wrong most easily.

The SQL is DuckDB's; `in_our_dialect` translates it.
"""

import math
import struct
from random import Random
from typing import Any

import pyarrow as pa

NEGATIVE_NAN = struct.unpack(">d", bytes.fromhex("fff8000000000001"))[0]
FLOATS = [0.0, -0.0, math.nan, NEGATIVE_NAN, 1.0, -1.0, 2.5, math.inf, -math.inf]
# The last ones are longer than the bounds in manifests and footers.
STRINGS = ["", "a", "a_", "a_b", "a%", "a%b", "a\\", "a\\b", "a\\_", "ab", "aZ", "_", "%", "\\", "b", "é_"]
STRINGS += ["a_" * 40, "a_" * 40 + "z"]
VALUES: dict[str, list[Any]] = {"i": [-2, -1, 0, 1, 2, 3], "f": FLOATS, "r": FLOATS, "s": STRINGS, "b": [True, False]}
SCHEMA = pa.schema(
    {"id": pa.int64(), "i": pa.int32(), "f": pa.float64(), "r": pa.float32(), "s": pa.string(), "b": pa.bool_()}
)
COLUMNS = "id BIGINT, i INT, f DOUBLE, r FLOAT, s VARCHAR, b BOOLEAN"
ESCAPE = " ESCAPE '\\'"


def in_our_dialect(sql: str) -> str:
    """Here a backslash escapes in string literals, and is the default escape of LIKE."""
    return sql.replace(ESCAPE, "").replace("\\", "\\\\")


def random_rows(random: Random, first_id: int, count: int) -> pa.Table:
    """Rows with few distinct values in each column, so that their bounds are narrow."""
    columns: dict[str, Any] = {"id": range(first_id, first_id + count)}
    for name, values in VALUES.items():
        some = random.choices([*values, None, None], k=random.randint(1, 3))
        columns[name] = random.choices(some, k=count)
    return pa.table(columns, schema=SCHEMA)


def literal(random: Random, column: str) -> str:
    value = random.choice(VALUES[column])
    if isinstance(value, float):
        return f"'{value}'::{random.choice(['DOUBLE', 'FLOAT'])}"
    return f"'{value}'" if isinstance(value, str) else str(value)


def pattern(random: Random) -> str:
    prefix = random.choice(STRINGS)[: random.randint(1, 3)]
    escaped = "".join("\\" + c if c in "_%\\" or random.random() < 0.1 else c for c in prefix)
    return escaped + random.choice(["%", "%", "", "_", "%b"])


def condition(random: Random, table: str = "", depth: int = 2) -> str:
    """A condition on one table; `table` is its qualifier with the dot."""
    if depth and random.random() < 0.45:
        left, right = (condition(random, table, depth - 1) for _ in range(2))
        return random.choice([f"({left} AND {right})", f"({left} OR {right})", f"(NOT {left})"])
    name = random.choice("iffrssb")
    column, negation = table + name, random.choice(["", "", "NOT "])
    one, other = literal(random, name), literal(random, name)
    operator = random.choice(["=", "<>", "<", "<=", ">", ">="])
    values = ", ".join(literal(random, name) for _ in range(random.choice([1, 2, 5])))
    values += random.choice(["", "", "", ", NULL"])
    second_list = f"{column} {random.choice(['', 'NOT '])}IN ({one}, {other})"
    forms = [
        f"{column} {operator} {one}",
        f"{one} {operator} {column}",
        f"{column} IS {negation}NULL",
        f"{column} IS {negation}DISTINCT FROM {one}",
        f"{column} {negation}IN ({values})",
        f"{column} {negation}IN ({values}) {random.choice(['AND', 'OR'])} {second_list}",
        f"{column} {negation}BETWEEN {one} AND {other}",
    ]
    if name == "s":
        forms += [f"{column} {negation}LIKE '{pattern(random)}'{ESCAPE}", f"starts_with({column}, {one})"] * 4
    elif name == "b":
        forms += [column]
    else:
        forms += [
            f"-{column} {operator} {one}",
            f"{column} {operator} {table}f",
            f"nullif({column}, {one}) IS NULL",
            f"{random.choice(['greatest', 'least'])}({column}, {one}) {operator} {other}",
            f"CASE {column} WHEN {one} THEN true ELSE false END",
        ]
    return f"({random.choice(forms)})"


def join_condition(random: Random, left: str, right: str) -> str:
    def equality(name: str) -> str:
        return f"({left}.{name} {random.choice(['=', 'IS NOT DISTINCT FROM'])} {right}.{name})"

    return " AND ".join(map(equality, random.sample(list(VALUES), random.choice([1, 1, 2]))))


def random_query(random: Random) -> str:
    """A query of the tables `t` and `u` whose rows are fully determined, apart from their order."""
    key, other = random.sample("ifrs", 2)
    where, negation = condition(random), random.choice(["", "NOT "])
    order = f"{random.choice(['ASC', 'DESC'])} NULLS {random.choice(['FIRST', 'LAST'])}"
    limit = f"LIMIT {random.randint(1, 6)}{random.choice(['', '', ' OFFSET 2'])}"
    kind, on = random.choice(["", "", "LEFT", "RIGHT", "FULL"]), join_condition(random, "t", "u")
    of_t, of_u = condition(random, "t.", 1), condition(random, "u.", 1)
    top = f"(SELECT * FROM t ORDER BY {key} {order}, id {limit})"
    forms = [
        f"SELECT id FROM t WHERE {where}",
        f"SELECT id FROM t WHERE {where} ORDER BY {key} {order}, id {limit}",
        f"SELECT id FROM {top} x",
        f"SELECT id FROM {top} x ORDER BY {other} {order}, id LIMIT 2 OFFSET {random.randint(0, 2)}",
        f"SELECT count(*) FROM (SELECT id FROM {top} x UNION ALL SELECT id FROM u LIMIT 9 OFFSET 1) y",
        f"SELECT id FROM {top} x WHERE {where}",
        f"SELECT t.id, u.id FROM {top} t {kind} JOIN u ON {on}",
        f"SELECT t.id, u.id FROM t {kind} JOIN u ON {on}",
        f"SELECT t.id, u.id FROM t {kind} JOIN u ON {on} AND {of_u} WHERE {of_t}",
        f"SELECT t.id, u.id FROM t JOIN u ON {on} WHERE t.{other} = u.{other}",
        f"SELECT t.id, u.id FROM t {kind} JOIN u USING ({key})",
        f"SELECT t.id, u.id FROM t {kind} JOIN u ON {on} ORDER BY u.{key} {order}, t.id {order}, u.id {order} {limit}",
        f"SELECT t.id, u.id, v.id FROM t JOIN u ON {on} JOIN u v ON {join_condition(random, 'u', 'v')}",
        f"SELECT id FROM t WHERE {key} {negation}IN (SELECT {key} FROM u WHERE {of_u}) AND {of_t}",
        f"SELECT id FROM t WHERE {key} {negation}IN (SELECT {key} FROM u WHERE {of_u}) OR {of_t}",
        f"SELECT id FROM t WHERE {key} {negation}IN (SELECT {key} FROM u WHERE u.{other} = t.{other})",
        f"SELECT id FROM t WHERE {negation}EXISTS (SELECT 1 FROM u WHERE {on}) AND {of_t}",
        f"SELECT id, (SELECT count(*) FROM u WHERE u.{key} = t.{key}) FROM t",
        f"SELECT count(*), count({key}), min(i), max(i) FROM t",
        f"SELECT min({key}), max({other}) FROM t",
        f"SELECT max(id), min(i + 1), count(DISTINCT {key}) FROM t WHERE {where}",
        f"SELECT {key}, count(*), min({other}), max({other}) FROM t GROUP BY ALL",
        f"SELECT {key}, {other}, count(*) FROM t GROUP BY ROLLUP ({key}, {other})",
        f"SELECT {key}, count(DISTINCT {other}) FROM t GROUP BY {key} HAVING {key} >= {literal(random, key)}",
        f"SELECT max({key}) AS m FROM t GROUP BY {other} ORDER BY m {order} {limit}",
        f"SELECT DISTINCT {key} FROM t ORDER BY {key} {order} {limit}",
        f"SELECT DISTINCT ON ({key}) id FROM t ORDER BY {key}, id",
        f"SELECT {key} FROM t {random.choice(['UNION', 'INTERSECT', 'EXCEPT'])} SELECT {key} FROM u WHERE {where}",
        f"SELECT id, rank() OVER (PARTITION BY {key} ORDER BY {other} {order}) FROM t",
        f"SELECT id, max({key}) OVER (ORDER BY id ROWS 2 PRECEDING) FROM t ORDER BY id {limit}",
        f"SELECT count(*) FROM (SELECT id FROM t WHERE {where} {limit}) x",
    ]
    return random.choice(forms)
