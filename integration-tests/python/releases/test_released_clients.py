"""Released clients with tables of the newest edition, and this client with a server that has no editions."""

import subprocess

import pytest

from stevedore_server import Server, run
from support.init_fixture import TIMEOUT_SECONDS, start_project
from support.releases.binaries import COMMITS, unpack_binary

# The first release has no such command.
RELEASES = list(COMMITS)[1:]


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    with start_project(tmp_path_factory.mktemp("server")) as project:
        yield project


@pytest.mark.parametrize("release", RELEASES)
def test_a_changed_file_is_not_doubled(project, release, tmp_path):
    program = unpack_binary(release, tmp_path)
    name = "orders_" + release.replace(".", "_")
    # Whatever `init` writes today are the newest options.
    project.write({f"{name}/1.csv": "id,amount,remark\n1,10,\n"})
    project.stevedore("init", f"export/{name}", "--into", name, "--kind", "append", "--output", name)
    [script] = (project.directory / name).glob("*/tables/*.sql")
    project.sql("CREATE OR ALTER TABLE" + script.read_text().split("CREATE OR ALTER TABLE")[1].split(";")[0])
    # The server may not read this file, so each version is uploaded under a path of its own.
    file = tmp_path / "orders.csv"

    def load(source, rows, *flags):
        text = "id,amount,remark\n" + rows
        file.write_text(text)
        command = [program, "load", source, "--into", name, "--addr", project.server.address, *flags]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)

    def amounts():
        return [amount for (amount,) in project.sql(f"SELECT amount FROM {name} ORDER BY amount")]

    assert load(file, "1,10,\n").returncode == 0
    assert load(file, "1,10,\n").returncode == 0
    refused = load(file, "1,11,\n")
    assert refused.returncode == 1
    assert "has changed since it was loaded" in refused.stderr
    assert amounts() == [10]

    # Input without a name has no earlier version.
    for rows in ("2,20,\n", "3,30,\n"):
        assert load("-", rows, "--format", "csv").returncode == 0
    assert amounts() == [10, 20, 30]

    if release != "0.2.0":
        assert load(file, "1,11,\n", "--on-change", "replace").returncode == 0
        assert load(file, "1,12,\n", "--on-change", "append").returncode == 0
        assert amounts() == [11, 12, 20, 30]


@pytest.mark.parametrize("release", ["0.5.0", "0.6.0"])
def test_a_released_client_sees_that_the_edition_is_strict(project, release, tmp_path):
    program = unpack_binary(release, tmp_path)
    name = "watched_" + release.replace(".", "_")
    project.sql(f"CREATE TABLE {name} (id INT) EDITION = 2")
    # The client refuses these flags by itself, after it has read the table's definition.
    command = [program, "load", tmp_path, "--into", name, "--watch", "--marker-file", "_SUCCESS"]
    command += ["--addr", project.server.address]
    refused = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    assert "--marker-file for a strict table" in refused.stderr


def test_the_shown_definition_recreates_the_table(project):
    for options in ("EDITION = 2", "EDITION = 2 STRICT = TRUE", "STRICT = FALSE EDITION = 2 COMMENT = 'c'"):
        project.sql(f"CREATE OR REPLACE TABLE shown (id INT) {options}")
        stored = project.sql("SELECT table_options FROM system.tables WHERE name = 'shown'")
        [(_, definition)] = project.sql("SHOW CREATE TABLE shown")
        project.sql("DROP TABLE shown")
        project.stevedore("sql", "-e", f"{definition}; SELECT 1")
        assert project.sql("SELECT table_options FROM system.tables WHERE name = 'shown'") == stored


@pytest.mark.parametrize("release", ["0.6.0", None])
def test_this_client_learns_that_a_table_is_strict_or_keyed(project, release, tmp_path):
    program = release and str(unpack_binary(release, tmp_path))
    with Server(tmp_path / "data", program=program) as server, server.connect() as connection:

        def load(name, text, *flags):
            (tmp_path / name).write_text(text)
            command = [project.server.program, "load", tmp_path / name, *flags, "--addr", server.address]
            return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)

        run(connection, "CREATE TABLE held (id INT) STRICT = TRUE")
        refused = load("a.csv", "id\n1\n", "--into", "held", "--watch", "--marker-file", "_SUCCESS")
        assert "--marker-file for a strict table" in refused.stderr

        key = ["--into", "latest", "--key", "id", "--sequence-by", "lsn", "--delete-when"]
        assert load("b.csv", "id,lsn,op\n1,1,I\n2,2,I\n", *key, "op = 'D'").returncode == 0
        run(connection, "ALTER TABLE latest_changes RENAME COLUMN op TO action")
        changes = "id,lsn,action\n1,3,D\n"
        assert "--delete-when differs" in load("c.csv", changes, *key, "op = 'D'").stderr
        assert load("c.csv", changes, *key, "ACTION='D'").returncode == 0
        assert run(connection, "SELECT id FROM latest") == [{"id": 2}]


def test_an_older_server_gets_the_options_that_it_knows(project, tmp_path):
    project.write({"older/1.csv": "id,amount\n1,10.50\n"})
    program = unpack_binary("0.6.0", tmp_path)
    with Server(tmp_path / "data", allow_fs=[project.directory], program=str(program)) as older:

        def stevedore(*arguments):
            command = [project.server.program, *arguments, "--addr", older.address]
            return subprocess.run(
                command, cwd=project.directory, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
            )

        written = stevedore("init", "export/older", "--into", "older", "--kind", "append", "--output", "older")
        assert written.returncode == 0, written.stderr
        [script] = (project.directory / "older").glob("*/tables/*.sql")
        assert "STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE" in script.read_text()
        assert stevedore("apply", "older").returncode == 0
        for table in ("older", "absent"):
            refused = stevedore("load", "export/older", "--into", table, "--edition", "2")
            assert refused.returncode == 1
            assert "edition 2 in this cluster" in refused.stderr
