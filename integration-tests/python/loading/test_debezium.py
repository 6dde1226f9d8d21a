"""The manual's Debezium recipe, with real PostgreSQL and Debezium. `run` selects it if STEVEDORE_TEST_DEBEZIUM is 1."""

import json
import random

from loading.test_how_to import wait_until
from loading.test_upsert_recipes import Recipe
from support.programs.debezium import debezium, postgres, psql

# Every tenth note is too large to be stored in its row.
SOURCE = """
CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance NUMERIC(12, 2), note TEXT);
ALTER TABLE accounts REPLICA IDENTITY FULL, ALTER note SET STORAGE EXTERNAL;
INSERT INTO accounts SELECT n, n * 1.01, repeat('é"', CASE n % 10 WHEN 0 THEN 4000 ELSE 1 END)
    FROM generate_series(1, 300) AS n;
"""
CHANGES = [
    "INSERT INTO accounts VALUES ({a}, {b}.05, '') ON CONFLICT (id) DO UPDATE SET note = NULL;",
    "UPDATE accounts SET balance = balance - 12.34 WHERE id BETWEEN {a} AND {a} + 5;",
    "UPDATE accounts SET id = {b} WHERE id = {a} AND {b} NOT IN (SELECT id FROM accounts);",
    "DELETE FROM accounts WHERE id = {a};",
    "DELETE FROM accounts WHERE id = {a}; INSERT INTO accounts VALUES ({a}, NULL, 'again');",
]


def transaction(rng):
    changes = [change.format(a=rng.randrange(400), b=rng.randrange(400)) for change in rng.choices(CHANGES, k=4)]
    return f"BEGIN; {' '.join(changes)} {'ROLLBACK' if rng.random() < 0.1 else 'COMMIT'};\n"


def test_the_keyed_table_equals_the_source_table(loads, tmp_path):
    rng = random.Random(1)

    def change():
        psql(port, "".join(transaction(rng) for _ in range(60)))

    def is_equal():
        assert engine.poll() is None and not feed.failures()
        source = psql(port, "SELECT json_build_array(id, balance::TEXT, note) FROM accounts ORDER BY id")
        rows = loads.sql("SELECT id, balance::VARCHAR, note FROM accounts ORDER BY id")
        return rows == [tuple(json.loads(line)) for line in source.splitlines()]

    with postgres() as port, Recipe(loads, "Debezium") as feed:
        psql(port, SOURCE)
        # The first run takes a snapshot, and the second catches up after a crash.
        for _ in range(2):
            change()
            with debezium(port, tmp_path, feed.folder) as engine:
                wait_until(is_equal)
                change()
                wait_until(is_equal)
        assert sorted(loads.sql("SELECT DISTINCT op FROM account_changes")) == [("c",), ("d",), ("r",), ("u",)]
        assert loads.sql("VERIFY accounts")[0][1:] == (0, 0, 0)
