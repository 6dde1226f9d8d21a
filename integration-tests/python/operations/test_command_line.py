"""Help, completion, and the messages for common mistakes on the command line."""

import re
import subprocess

from stevedore_server import binary, run


def stevedore(*arguments):
    environment = {"STEVEDORE_PASSWORD": "password"}
    return subprocess.run([binary(), *arguments], env=environment, capture_output=True, text=True, timeout=60)


def test_help_starts_with_the_common_commands_and_lists_all_that_bash_completes():
    listed = re.findall(r"^  ([a-z][a-z-]*)  ", stevedore("--help").stdout, re.MULTILINE)
    assert listed[:3] == ["quickstart", "init", "apply"]
    script = stevedore("completion", "bash").stdout
    script += 'COMP_WORDS=(stevedore ""); COMP_CWORD=1; _stevedore stevedore "" stevedore; echo "${COMPREPLY[@]}"'
    words = subprocess.run(["bash"], input=script, capture_output=True, text=True, check=True).stdout.split()
    assert sorted(word for word in words if not word.startswith("-")) == sorted([*listed, "help"])


def test_mistakes_name_their_remedy(server):
    console = ("--addr", f"http://127.0.0.1:{server.http_port}/")
    for arguments, remedy in [
        ((*console, "-e", "SELECT 1"), "use the client port"),
        ((*console, "--user", "ada", "-e", "SELECT 1"), "use the client port"),
        (("--data-dir", server.data_dir, "-e", "SELECT 1"), "omit --data-dir"),
        (("--addr", server.address, "report.sql"), "name a file with -f"),
    ]:
        result = stevedore("sql", *arguments)
        assert result.returncode != 0
        assert remedy in result.stderr


def test_sql_takes_statements_as_its_argument(server):
    assert server.sql_shell("--format", "csv", "SELECT 1 + 1 AS n").stdout == "n\n2\n"


def test_sql_starts_in_a_database(server, connection):
    run(connection, "CREATE DATABASE chosen")
    assert "chosen" in server.sql_shell("--database", "chosen", "-e", "SELECT current_database()").stdout
    assert "--database: database 'nope'" in server.sql_shell("--database", "nope", "-e", "SELECT 1").stderr
