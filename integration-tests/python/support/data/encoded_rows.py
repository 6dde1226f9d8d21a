"""A query whose columns lead workers to each of their encodings, over several pages, some of them all NULL."""

ROWS = 70_000
NOISE = "(value * value * 7919 % 1000000007)"
COLUMNS = {
    "id": "value",
    "early": "CASE WHEN value < 20000 THEN (value * 3)::INT END",
    "late": "CASE WHEN value > 69000 THEN value % 3 END",
    "runs": "(value - value % 100) % 700",
    "same": "'one'",
    "nothing": "NULL::VARCHAR",
    "price": f"{NOISE}::DECIMAL(15, 2)",
    "measure": f"CASE WHEN value < 20000 AND value % 9 > 0 THEN sqrt({NOISE}::DOUBLE) END",
    "amount": f"CASE WHEN value % 13 > 0 THEN ({NOISE} % 10000000)::DOUBLE / 100 END",
    "latitude": f"(30000000 + {NOISE} % 10000000)::DOUBLE / 1000000",
    "flag": f"CASE WHEN value % 3 > 0 THEN {NOISE} % 2 = 0 END",
    "kind": f"CASE WHEN value % 11 > 0 THEN 'kind ' || ({NOISE} % 300)::VARCHAR END",
    "text": f"'città ' || {NOISE}::VARCHAR",
}
SELECT = f"SELECT {', '.join(f'{value} AS {name}' for name, value in COLUMNS.items())} FROM range(0, {ROWS})"
