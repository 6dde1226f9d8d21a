"""Commands that take the name of a keyed table, and those that run without a server."""

import subprocess

from stevedore_server import Server, binary, error_of, run

TABLES = "CREATE TABLE c (id INT NOT NULL); CREATE TABLE k FROM CHANGES c ON (id) MAX_DELAY = 1 DAY"


def stevedore(*arguments):
    return subprocess.run([binary(), *map(str, arguments)], capture_output=True, text=True, timeout=120, check=True)


def test_evolve_and_verify_reach_the_change_table(server, loads):
    loads.write({"1.csv": "id,v\n1,1\n"})
    loads.loaded("--key", "id", "--sequence-by", "v")
    loads.sql("ALTER TABLE t SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = FALSE)")
    loads.write({"2.csv": "id,v,city\n1,2,Rome\n"})
    loads.loaded("--evolve")
    assert loads.rows() == [(1, 2, "Rome")]
    verified = stevedore("verify", "--addr", server.address, loads.table, loads.folder)
    assert "2 ok" in verified.stdout and "t_changes" in verified.stderr


def test_a_data_directory_is_left_with_current_keyed_tables(tmp_path):
    def sql(script):
        return stevedore("sql", "--data-dir", tmp_path / "data", "--format", "csv", "-e", script)

    sql(f"{TABLES}; INSERT INTO c VALUES (1)")
    assert sql("SELECT count(*) FROM k").stdout.split()[-1] == "1"
    stale = sql("ALTER TABLE k SET WAREHOUSE = 'idle'; INSERT INTO c VALUES (2)").stderr
    assert "warning[stale_keyed_table]: keyed table 'default.k'" in stale


def test_privileges_are_those_on_the_change_table(tmp_path):
    password = "a long password"
    (tmp_path / "password").write_text(password)
    with (
        Server(tmp_path / "data", arguments=["--admin-password-file", str(tmp_path / "password")]) as server,
        server.connect({"username": "admin", "password": password}) as admin,
    ):
        for statement in [*TABLES.split(";"), f"CREATE USER ada IDENTIFIED BY '{password}'"]:
            run(admin, statement)
        with server.connect({"username": "ada", "password": password}) as ada:
            assert "'default.k' does not exist" in error_of(ada, "REVERT FILE 'a.csv' IN k")
            run(admin, "GRANT SELECT, DELETE, ALTER ON TABLE k TO USER ada")
            for privilege, statement in [
                ("DELETE", "REVERT FILE 'a.csv' IN k"),
                ("ALTER", "ALTER TABLE k SET OPTIONS (STRICT = TRUE)"),
                ("ALTER", "ALTER TABLE k SET OPTIONS (STRICT = TRUE, AUTO_OPTIMIZE = FALSE)"),
                ("SELECT", "VERIFY k FROM @~"),
                ("ALTER", "ALTER TABLE k SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = TRUE)"),
                ("ALTER", "ALTER TABLE k SET OPTIONS (RECOMPRESS = FALSE, AUTO_OPTIMIZE = FALSE)"),
            ]:
                assert f"no {privilege} on the change table 'default.c'" in error_of(ada, statement)
            assert "EVOLUTION" not in str(run(admin, "SHOW CREATE TABLE c")).upper()
            run(admin, "REVOKE ALTER ON TABLE k FROM USER ada")
            run(admin, "GRANT ALTER ON TABLE c TO USER ada")
            run(ada, "ALTER TABLE k SET OPTIONS (STRICT = TRUE)")
        assert "STRICT" in str(run(admin, "SHOW CREATE TABLE c")).upper()


def test_a_replacement_keeps_the_grants_if_it_follows_the_same_change_table(tmp_path):
    password = "a long password"
    (tmp_path / "password").write_text(password)
    with (
        Server(tmp_path / "data", arguments=["--admin-password-file", str(tmp_path / "password")]) as server,
        server.connect({"username": "admin", "password": password}) as admin,
    ):

        def replace(changes):
            sql = f"CREATE OR REPLACE TABLE k FROM CHANGES {changes} ON (id)"
            shell = server.sql_shell("--user", "admin", "--password-file", str(tmp_path / "password"), "-e", sql)
            assert shell.returncode == 0, shell.stderr
            return shell.stderr

        for statement in [
            *TABLES.split(";"),
            "CREATE TABLE secret (id INT NOT NULL)",
            f"CREATE USER ada IDENTIFIED BY '{password}'",
            "GRANT SELECT ON TABLE k TO USER ada",
        ]:
            run(admin, statement)
        with server.connect({"username": "ada", "password": password}) as ada:
            # Only a change table with rows needs a build.
            for rows in (0, 1):
                assert "its grants" not in replace("c")
                assert len(run(ada, "SELECT id FROM k")) == rows
                run(admin, "INSERT INTO c VALUES (1)")
            run(admin, "CREATE TABLE c2 LIKE c")
            run(admin, "INSERT INTO c2 SELECT * FROM c")
            run(admin, "ALTER TABLE c SWAP WITH c2")
            assert "its grants" not in replace("c")
            assert len(run(ada, "SELECT id FROM k")) == 1
            assert "its grants" in replace("secret")
            assert "does not exist" in error_of(ada, "SELECT id FROM k")
