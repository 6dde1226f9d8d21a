"""Pipes, tasks and views keep the meaning that they had in the release that stored them."""

from stevedore_server import run
from support.coordinator_cluster import wait_for
from support.releases.binaries import LATEST
from support.releases.results import Result, outcome
from support.releases.servers import execute_task, local_server, values

TABLES = [
    """CREATE TABLE orders AS
       SELECT 1 AS id, 5 AS flags, 2.50::DECIMAL(10, 2) AS price, '2024-03-01 20:00:00'::TIMESTAMP AS ts""",
    "CREATE TABLE customers AS SELECT 'Oslo' AS city, 1 AS id",
    "CREATE TABLE marks AS SELECT 1 AS id, 9 AS mark",
    "CREATE VIEW tokyo AS SELECT ts AT TIME ZONE 'Asia/Tokyo' AS here FROM orders",
]
TOKYO = "AT TIME ZONE 'Asia/Tokyo'"
# Each is stored as a view, and as a task that fills a table by position.
QUERIES = [
    "SELECT flags ^ 2, flags + 1 ^ 2 AS total, flags & 1 << 2 AS shifted FROM orders",
    "SELECT * FROM orders JOIN customers USING (id)",
    "SELECT * FROM marks NATURAL JOIN orders LEFT JOIN customers USING (id)",
    "WITH j AS (SELECT * FROM marks JOIN customers USING (id)) SELECT * FROM j AS renamed (a, b, c)",
    "SELECT city SIMILAR TO 'O.l' AS a, city NOT SIMILAR TO 'sl' AS b FROM customers",
    f"SELECT to_unix_timestamp(ts {TOKYO}) AS a, extract(hour FROM ts {TOKYO}) AS b FROM orders",
    f"SELECT '2024-03-01' {TOKYO} AS a, here, extract(day FROM here) AS b, to_local_time(here) AS c FROM tokyo",
    """SELECT md5(concat(ifnull(price, 0))) AS a, 'EUR ' || (price/1.25) AS b, truncate(price, 1) AS c,
       coalesce(price, id / 2) AS d, floor(sum(id)) AS e FROM orders GROUP BY 1, 2, 3, coalesce(price, id / 2)""",
    "SELECT id, price * 0.25 AS a, ifnull(price, 0) AS b, round(id) AS c, nvl(ts::DATE, '2000-01-01') AS d FROM orders",
]
PIPE = """PIPE p AUTO_INGEST = TRUE MAX_DELAY = 1 SECOND
          AS COPY INTO piped FROM (SELECT nvl($1, 0), $2::INT ^ 2 FROM @inbox)"""


def deliver(connection, directory, number):
    (directory / "draft").write_text(f"{number},5\n")
    (directory / "draft").rename(directory / f"in/{number}.csv")
    return wait_for(lambda: values(connection, f"SELECT flags FROM piped WHERE id = {number}"))[0][0]


def results(connection, numbers):
    found = []
    for number in numbers:
        assert execute_task(connection, f"k{number}") == ("SUCCEEDED", None)
        found += [outcome(connection, f"SELECT * FROM {kind}{number}") for kind in "vt"]
    assert all(isinstance(result, Result) for result in found), found
    return found


def test_results_are_the_same_after_an_upgrade(tmp_path):
    with local_server(tmp_path, LATEST) as server, server.connect() as connection:
        for statement in TABLES:
            run(connection, statement)
        for number, query in enumerate(QUERIES):
            run(connection, f"CREATE VIEW v{number} AS {query}")
            run(connection, f"CREATE TABLE t{number} AS {query}")
            run(connection, f"CREATE TASK k{number} WHEN 5 ^ 2 = 25 AS INSERT OVERWRITE t{number} {query}")
        run(connection, "CREATE TABLE piped (id INT, flags INT)")
        run(connection, f"CREATE STAGE inbox URL = 'fs://{tmp_path}/in/' FILE_FORMAT = (TYPE = CSV)")
        run(connection, f"CREATE {PIPE}")
        assert deliver(connection, tmp_path, 1) == 25
        before = results(connection, range(len(QUERIES)))
        run(connection, "CREATE TASK lenient SCHEDULE = USING CRON '* * * * * 0-6,L' AS SELECT 1")
        run(connection, "ALTER TASK lenient RESUME")
        run(connection, "CREATE VIEW marked AS SELECT /*+ 0.3 */ 5 ^ 2 AS x")

    with local_server(tmp_path) as server, server.connect() as connection:
        runs = "SELECT count(*) FROM task_history('lenient') WHERE state = 'SUCCEEDED'"
        earlier = values(connection, runs)
        wait_for(lambda: values(connection, runs) > earlier)
        assert "was the exclusive or" in str(outcome(connection, "SELECT * FROM marked"))
        run(connection, "ALTER TASK k0 SET COMMENT = 'other options can change'")
        run(connection, f"CREATE OR ALTER {PIPE.replace('1 SECOND', '2 SECOND').replace(' ^ ', '^')}")
        for number in (0, 1):
            run(connection, f"CREATE OR ALTER VIEW v{number} AS {QUERIES[number]}")
        assert results(connection, range(len(QUERIES))) == before
        assert deliver(connection, tmp_path, 2) == 25
        run(connection, f"CREATE OR REPLACE {PIPE}")
        assert deliver(connection, tmp_path, 3) == 25

        for name in ("VIEW v0", "TASK k0", "TASK k1"):
            [(_, statement, *_)] = values(connection, f"SHOW CREATE {name}")
            run(connection, statement.replace("CREATE", "CREATE OR REPLACE", 1))
        assert results(connection, (0, 1)) == before[:4]
