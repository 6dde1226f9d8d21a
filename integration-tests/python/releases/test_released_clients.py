"""The `stevedore load` of every release keeps the rules of a strict table whose definition it cannot parse."""

import subprocess

import pytest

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
