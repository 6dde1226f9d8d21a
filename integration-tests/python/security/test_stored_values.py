"""The default log has no values, and the data directory no signature of a task's URL."""

import subprocess

from stevedore_server import Server, binary, error_of, run
from support.coordinator_cluster import wait_for
from support.mocks.cloud_mocks import error, serving


def test_the_default_log_has_no_literal_or_row_value(tmp_path):
    (tmp_path / "in").mkdir()
    (tmp_path / "in/a.csv").write_text("id,name\n1,hush\nhush,b\n")
    copy = f"COPY INTO t FROM 'fs://{tmp_path}/in/' FILE_FORMAT = (TYPE = CSV)"
    with Server(tmp_path / "data", allow_fs=[tmp_path / "in"]) as server, server.connect() as connection:
        run(connection, "CREATE TABLE t (id INT, name VARCHAR DEFAULT 'hush' CHECK (name <> 'hush2'))")
        run(connection, "INSERT INTO t VALUES (7654321, 'hush'), (2, ?)", ["hush"])
        run(connection, "CREATE TASK k AS UPDATE t SET id = name::INT WHERE name = 'hush'")
        run(connection, "EXECUTE TASK k")
        for sql in (
            copy,
            "INSERT INTO t VALUES (1, 'hush2')",
            "SELECT name::INT FROM t",
            "ALTER TABLE t MODIFY COLUMN name INT",
            "EXECUTE IMMEDIATE $$ BEGIN RETURN 'hush'::INT; END $$",
        ):
            assert "hush" in error_of(connection, sql)
        run(connection, f"CREATE PIPE p MAX_DELAY = 0 AS {copy}")
        run(connection, "ALTER PIPE p REFRESH")
        wait_for(lambda: run(connection, "SELECT 1 FROM system.pipe_files WHERE reason LIKE '%hush%'"))
        wait_for(lambda: run(connection, "SELECT 1 FROM task_history() WHERE state = 'FAILED'"))
    log = server.log.read_text()
    assert "INSERT INTO t VALUES" in log and "a.csv" in log
    assert not [line for line in log.splitlines() if "hush" in line or "7654321" in line]


def test_a_task_keeps_its_signed_url_encrypted(tmp_path):
    def respond(request):
        return (200, {}, request.path[1:2].encode()) if request.query == {"sig": "hush"} else error(403, "Denied")

    def runs_and_loads(connection, ids):
        run(connection, "EXECUTE TASK k")
        wait_for(lambda: not run(connection, "SELECT 1 FROM task_history() WHERE state IN ('SCHEDULED', 'EXECUTING')"))
        assert [row["id"] for row in run(connection, "SELECT id FROM t ORDER BY id")] == ids

    with serving(respond) as site:
        copy = f"COPY INTO t FROM '{site.url}/{{}}.csv?sig=hush' FILE_FORMAT = (TYPE = CSV)".format
        with Server(tmp_path / "data", allow_private_network=True) as server, server.connect() as connection:
            run(connection, "CREATE TABLE t (id INT)")
            run(connection, f"CREATE TASK k AS {copy(1)}")
            assert run(connection, f"CREATE OR ALTER TASK k AS {copy(1)}")[0]["action"] == "unchanged"
            runs_and_loads(connection, [1])
            run(connection, f"ALTER TASK k MODIFY AS {copy(2)}")
            subprocess.run([binary(), "seal", "rotate", f"--addr={server.address}"], check=True, timeout=60)
        with Server(tmp_path / "data", allow_private_network=True) as server, server.connect() as connection:
            runs_and_loads(connection, [1, 2])
            run(connection, "ALTER TASK k MODIFY AS INSERT INTO t VALUES (3)")
            runs_and_loads(connection, [1, 2, 3])
    assert not [path for path in tmp_path.rglob("*") if path.is_file() and b"hush" in path.read_bytes()]
