"""A data directory that was copied under version 0.6.0 is restricted only if this version is the first to start it."""

import os
import shutil
import subprocess

import pytest

from stevedore_server import binary
from support.releases.binaries import unpack_binary

pytestmark = pytest.mark.skipif("STEVEDORE_RELEASES" not in os.environ, reason="NOT RUN without STEVEDORE_RELEASES")


@pytest.mark.parametrize("was_started", [False, True])
def test_an_upgrade_does_not_restrict_a_copy_that_is_in_use(tmp_path, was_started):
    released = unpack_binary("0.6.0", tmp_path)

    def sql(program, directory, statement):
        command = [program, "sql", "--data-dir", tmp_path / directory, "--warehouse", tmp_path / "tables"]
        return subprocess.run(
            [*command, "-e", statement], capture_output=True, text=True, timeout=120, check=True
        ).stdout

    sql(released, "original", "CREATE TABLE t (id INT)")
    # The original last ran long before it was copied.
    for file in (tmp_path / "original").glob("warehouse-*"):
        os.utime(file, (1e9, 1e9))
    shutil.copytree(tmp_path / "original", tmp_path / "copy")
    if was_started:
        sql(released, "copy", "SELECT 1")
    problems = sql(binary(), "copy", "SELECT code FROM system.problems")
    assert ("copied_data_directory" in problems) != was_started
