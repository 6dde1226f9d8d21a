"""Tables as Trino has them: another engine, with Iceberg's own library, finds every value and misses no partition."""

import itertools

import pytest

from stevedore_server import run
from support.data.encoded_rows import COLUMNS, SELECT
from support.programs.trino_server import Trino

names = (f"t{number}" for number in itertools.count())


@pytest.fixture(scope="module")
def trino(tmp_path_factory):
    with Trino(tmp_path_factory.mktemp("trino") / "server") as trino:
        yield trino


@pytest.fixture
def seen(connection, database, trino):
    """Registers a table as it is now, and answers its name in Trino."""

    def register(table):
        where = f"database = '{database}' AND name = '{table}'"
        [row] = run(connection, f"SELECT metadata_location FROM system.tables WHERE {where}")
        name = next(names)
        trino.register(name, row["metadata_location"])
        return name

    return register


def test_every_type(connection, seen, trino):
    run(
        connection,
        """CREATE TABLE kinds (
            yes BOOLEAN, tiny TINYINT, small SMALLINT UNSIGNED, i INT, big BIGINT, unsigned BIGINT UNSIGNED,
            f FLOAT, d DOUBLE, money DECIMAL(38, 10), day DATE, at TIMESTAMP, text VARCHAR, bytes BINARY,
            many ARRAY(INT), counts MAP(VARCHAR, BIGINT), place TUPLE(x DOUBLE, name VARCHAR), doc VARIANT, v VECTOR(2)
        )""",
    )
    run(
        connection,
        """INSERT INTO kinds VALUES (
            TRUE, -128, 65535, -2147483648, 9223372036854775807, 18446744073709551615,
            1.5, -2.25, 1234567890123456789012345678.0123456789, '1582-10-15', '1969-12-31 23:59:59.999999',
            'Zürich 城市', 'hi'::BINARY, [1, NULL, 3], {'a': 1}, (0.5, 'there'), parse_json('{"k": [1]}'), [1, 2]
        )""",
    )
    run(connection, "INSERT INTO kinds (i) VALUES (NULL)")
    name = seen("kinds")
    [row] = trino.rows(f"SELECT * FROM {name} WHERE yes")
    assert row == [
        *(True, -128, 65535, -2147483648, 9223372036854775807, "18446744073709551615"),
        *(1.5, -2.25, "1234567890123456789012345678.0123456789", "1582-10-15"),
        *("1969-12-31 23:59:59.999999 UTC", "Zürich 城市", "aGk=", [1, None, 3], {"a": 1}, [0.5, "there"]),
        *('{"k":[1]}', [1.0, 2.0]),
    ]
    assert trino.rows(f"SELECT * FROM {name} WHERE yes IS NULL") == [[None] * 18]


@pytest.mark.parametrize("policy", ["OPTIMIZED", "COMPATIBLE"])
def test_many_rows_in_every_encoding(connection, seen, trino, policy):
    run(connection, f"CREATE TABLE t STORAGE_SERIALIZATION_POLICY = {policy} AS {SELECT}")
    some = f"SELECT {', '.join(COLUMNS)} FROM {{}} WHERE id % 97 = 0 ORDER BY id"
    expected = [list((row | {"price": str(row["price"])}).values()) for row in run(connection, some.format("t"))]
    assert trino.rows(some.format(seen("t"))) == expected


PARTITIONED = {
    "day(at)": ("at", "TIMESTAMP", ["'1969-12-31 23:59:59.5'", "'1970-01-01 00:00:00'", "'2024-02-29 12:00:00'"]),
    "hour(at)": ("at", "TIMESTAMP", ["'1969-12-31 23:59:59.5'", "'2024-02-29 12:00:00'"]),
    "month(day)": ("day", "DATE", ["'1969-11-30'", "'1969-12-31'", "'2024-02-29'"]),
    "year(day)": ("day", "DATE", ["'1582-10-15'", "'1969-12-31'", "'2024-02-29'"]),
    "bucket(7, n)": ("n", "BIGINT", ["-1", "0", "34", "9223372036854775807"]),
    "bucket(7, i)": ("i", "INT", ["-1", "0", "34"]),
    "bucket(7, s)": ("s", "VARCHAR", ["''", "'iceberg'", "'城市'"]),
    "bucket(7, price)": ("price", "DECIMAL(9, 2)", ["-0.01", "0.00", "14.20"]),
    "bucket(7, day)": ("day", "DATE", ["'1969-12-31'", "'2017-11-16'"]),
    "bucket(7, at)": ("at", "TIMESTAMP", ["'1969-12-31 23:59:59.5'", "'2017-11-16 22:31:08'"]),
    "truncate(10, n)": ("n", "BIGINT", ["-11", "-10", "-1", "0", "19"]),
    "truncate(50, price)": ("price", "DECIMAL(9, 2)", ["-0.01", "10.65"]),
    "truncate(2, s)": ("s", "VARCHAR", ["'a'", "'abc'", "'城市的'"]),
    "s": ("s", "VARCHAR", ["''", "'a/b=c d%'", "'城市'"]),
    "d": ("d", "DOUBLE", ["-0.5", "1e300"]),
}


@pytest.mark.parametrize("transform", PARTITIONED)
def test_partitions_are_found_by_their_values(connection, seen, trino, transform):
    column, kind, values = PARTITIONED[transform]
    rows = ", ".join(f"({value}, {place})" for place, value in enumerate(values))
    run(connection, f"CREATE TABLE parts ({column} {kind}, place INT) PARTITION BY ({transform})")
    run(connection, f"INSERT INTO parts VALUES {rows}, (NULL, -1)")
    name = seen("parts")
    trino_kind = {"TIMESTAMP": "TIMESTAMP '{} UTC'", "DATE": "DATE '{}'", "DOUBLE": "DOUBLE '{}'"}.get(kind)
    for place, value in enumerate(values):
        literal = trino_kind.format(value.strip("'")) if trino_kind else value
        assert trino.rows(f"SELECT place FROM {name} WHERE {column} = {literal}") == [[place]], value
    assert trino.rows(f"SELECT place FROM {name} WHERE {column} IS NULL") == [[-1]]
    assert trino.rows(f"SELECT count(*) FROM {name}") == [[len(values) + 1]]


def test_a_table_that_was_changed_in_every_way(connection, seen, trino):
    run(connection, "CREATE TABLE lived (id INT, city VARCHAR) PARTITION BY (bucket(2, id)) AUTO_OPTIMIZE = FALSE")
    for id in range(12):
        run(connection, f"INSERT INTO lived VALUES ({id}, 'c{id}')")
    run(connection, "ALTER TABLE lived RENAME COLUMN city TO town")
    run(connection, "ALTER TABLE lived ADD COLUMN size BIGINT")
    run(connection, "UPDATE lived SET size = id * 10 WHERE id > 9")
    run(connection, "DELETE FROM lived WHERE id < 9")
    before = seen("lived")
    run(connection, "OPTIMIZE TABLE lived")
    after = seen("lived")
    rows = [[9, "c9", None], [10, "c10", 100], [11, "c11", 110]]
    assert trino.rows(f"SELECT * FROM {before} ORDER BY id") == rows
    assert trino.rows(f"SELECT * FROM {after} ORDER BY id") == rows
    files = [trino.rows(f'SELECT count(*) FROM "{name}$files"')[0][0] for name in (before, after)]
    assert files[1] < files[0]
