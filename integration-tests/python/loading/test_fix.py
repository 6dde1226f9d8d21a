"""`stevedore fix`, and scripts that keep the changes that were made on the server."""

import json
import os
import pty
import subprocess

import pytest

from support.coordinator_cluster import wait_for
from support.init_fixture import TIMEOUT_SECONDS, start_project

KEEP = "-- stevedore: keep server changes\n"
ALIAS = "ALTER TABLE shop.orders MODIFY COLUMN amount ALIASES ('amounts')"


@pytest.fixture
def project(tmp_path):
    with start_project(tmp_path) as project:
        project.write({"orders/1.csv": "id,amount\n1,10\n", "refunds/1.csv": "id,reason\n1,late\n"})
        project.init("--kind", "append", "--output", "feeds")
        for script in project.scripts().values():
            text = script.read_text().replace("AUTO_INGEST = TRUE", "AUTO_INGEST = TRUE MAX_DELAY = 0")
            script.write_text(text.replace("ON_CHANGE", "SETTLE_TIME = 0 ON_CHANGE"))
        project.apply()
        project.expect("SELECT id FROM shop.orders", (1,))
        yield project


def edit(script, old, new):
    assert old in script.read_text()
    script.write_text(script.read_text().replace(old, new))


def has_alias(project):
    return "ALIASES" in str(project.sql("SHOW CREATE TABLE shop.orders"))


def fix_in_terminal(project, keys):
    """Returns the standard output."""
    keyboard, terminal = pty.openpty()
    os.write(keyboard, keys)
    streams = {"stdin": terminal, "stdout": subprocess.PIPE, "stderr": terminal}
    command = project.command("fix", "feeds")
    result = subprocess.run(command, cwd=project.directory, timeout=TIMEOUT_SECONDS, text=True, check=True, **streams)
    os.close(keyboard)
    os.close(terminal)
    return result.stdout


def test_a_backlog_of_several_layouts_takes_one_sitting(project):
    project.write({"orders/2.csv": "id,amount_eur\n2,20\n", "orders/3.csv": "id,amount_net\n3,30\n"})
    project.write({"refunds/2.csv": "id,reasons\n2,lost\n"})
    wait_for(lambda: project.sql("SELECT count(DISTINCT fix) FROM system.fixes") == [(3,)])
    # The question about refunds is skipped, and not asked again.
    output = fix_in_terminal(project, b"1\n\n1\n")
    assert output.count("holds 'refunds/2.csv'") == 1
    assert project.sql("SELECT id, amount FROM shop.orders ORDER BY id") == [(1, 10), (2, 20), (3, 30)]
    assert "ALIASES ('amount_eur', 'amount_net')" in project.scripts()["orders"].read_text()
    assert "no file waits" in fix_in_terminal(project, b"1\n")
    assert project.sql("SELECT reason FROM shop.refunds ORDER BY id") == [("late",), ("lost",)]


def test_two_answers_for_one_pipe_are_both_applied(project):
    project.write({"orders/2.csv": "id,amounts\n2,20\n", "orders/3.csv": "id,amount\n3,30\n4,soon\n"})
    wait_for(lambda: len(project.sql("SELECT DISTINCT fix FROM system.fixes")) == 2)
    answers = [f"--answer={fix}=1" for (fix,) in project.sql("SELECT DISTINCT fix FROM system.fixes")]
    assert "was not used" not in project.stevedore("fix", "feeds", *answers)
    project.expect("SELECT count(*), sum(amount) FROM shop.orders", (4, 60))


def test_an_answer_loads_the_file_and_edits_the_script(project):
    script = project.scripts()["orders"]
    edit(script, "amount BIGINT", "amount BIGINT -- in cents")
    before = script.read_text()
    project.write({"orders/2.csv": "id,amounts\n2,20\n"})
    wait_for(lambda: project.sql("SELECT * FROM system.fixes"))

    [fix] = json.loads(project.stevedore("fix", "feeds", "--json"))["fixes"]
    assert (fix["files"], fix["likeliest_statements"], fix["applied"]) == (["orders/2.csv"], [ALIAS], False)
    assert "has 3 answers" in project.stevedore("fix", "feeds", "--answer", f"{fix['id']}=4", status=1)
    assert "does not exist" in project.stevedore("fix", "feeds", "--answer", "00000000=1", status=1)
    project.stevedore("fix", "--pipe", "misspelled", status=1)
    assert "no file waits" in project.stevedore("fix", "--pipe", "shop_refunds")
    assert script.read_text() == before
    assert not has_alias(project)

    assert "run: stevedore fix" in project.stevedore("status")
    fix_in_terminal(project, b"1\n")
    project.expect("SELECT id, amount FROM shop.orders", (1, 10), (2, 20))
    assert script.read_text() == before.replace("amount BIGINT", "amount BIGINT ALIASES ('amounts')")
    assert "alter " not in project.apply()


def rename_amount(project, number, field):
    """Delivers a file with a new name for the column, and gives the answer that makes it an alias."""
    project.write({f"orders/{number}.csv": f"id,{field}\n{number},{number}0\n"})
    query = f"SELECT fix, answer_number FROM system.fixes WHERE statements LIKE '%ALIASES%{field}%'"
    [(fix, answer)] = wait_for(lambda: project.sql(query))
    project.stevedore("fix", "feeds", "--answer", f"{fix}={answer}")
    project.expect(f"SELECT amount FROM shop.orders WHERE id = {number}", (number * 10,))


def test_two_answers_about_one_column_survive_apply_from_any_checkout(project):
    script = project.scripts()["orders"]
    unedited = script.read_text()
    rename_amount(project, 2, "amount_eur")
    rename_amount(project, 3, "amount_net")
    edited = script.read_text()
    assert "ALIASES ('amount_eur', 'amount_net')" in edited
    for text in (unedited, edited):
        script.write_text(text)
        assert "alter " not in project.apply()

    # The user's own edit wins, but not unannounced.
    project.sql(ALIAS)
    edit(script, "'amount_net'", "'net'")
    assert "undoes changes that were made on the server: column amount ALIASES ('amounts')" in project.apply()


def test_apply_names_the_options_of_a_stage_that_it_undoes(project):
    [script] = project.directory.glob("feeds/*/stages/*.sql")
    project.sql("ALTER STAGE shop_export SET COPY_OPTIONS = (PURGE = TRUE) IGNORE_PATTERN = 'old/.*'")
    output = project.apply()
    assert "undoes changes that were made on the server: PURGE = true, IGNORE_PATTERN = 'old/.*'" in output

    edit(script, "MONITOR_FILES = TRUE", "")
    output = project.apply()
    assert "alter      stage" in output
    assert "undoes changes" not in output


def test_apply_changes_only_what_the_script_has_changed(project):
    scripts = project.scripts()
    project.sql(ALIAS)
    project.write({"orders/2.csv": "id,amounts\n2,20.5\n"})
    project.expect("SELECT id, amount::DOUBLE FROM shop.orders", (1, 10), (2, 20.5))
    edit(scripts["orders"], "id BIGINT", "id BIGINT COMMENT 'the order'")
    assert "kept from the server" in project.apply()
    assert "the order" in str(project.sql("SHOW CREATE TABLE shop.orders"))
    assert has_alias(project)

    # A conflict in one script does not stop the next.
    edit(scripts["orders"], "amount BIGINT", "amount BOOLEAN")
    edit(scripts["refunds"], "id BIGINT", "id BIGINT COMMENT 'the refund'")
    project.stevedore("apply", "feeds", status=1)
    assert "the refund" in str(project.sql("SHOW CREATE TABLE shop.refunds"))


def test_other_scripts_and_restore_undo_changes_and_say_so(project):
    project.sql(ALIAS)
    assert "undoes changes" in project.stevedore("apply", "feeds", "--restore")
    assert not has_alias(project)

    script = project.scripts()["orders"]
    edit(script, KEEP, "")
    project.sql(ALIAS)
    assert "undoes changes" in project.stevedore("apply", "feeds", "--dry-run")
    project.stevedore("fix", "feeds", "--keep-server-changes")
    assert KEEP in script.read_text()
    project.apply()
    assert has_alias(project)


def test_init_names_the_columns_whose_type_no_value_shows(project):
    project.write({"matches/1.csv": "id,winner,aces\n1,north,\n2,south,\n"})
    assert "no value for 'aces';" in project.init("--kind", "append", "--output", "feeds")


@pytest.mark.parametrize(("answer", "amounts"), [(1, [11, 21]), (2, [10, 11, 21])], ids=["replace", "append"])
def test_a_rewritten_delivery_takes_one_answer(tmp_path, answer, amounts):
    with start_project(tmp_path) as project:
        project.write({"orders/run1/part-a.csv": "id,amount\n1,10\n", "orders/run1/_SUCCESS": ""})
        project.init("--kind", "append", "--output", "feeds")
        script = project.scripts()["orders"]
        edit(script, "AUTO_INGEST = TRUE", "AUTO_INGEST = TRUE MAX_DELAY = 0")
        edit(script, "MARKER_FILE =", "SETTLE_TIME = 0 MARKER_FILE =")
        project.apply()
        project.expect("SELECT amount FROM shop.orders", (10,))
        for name in ("_SUCCESS", "part-a.csv"):
            (project.directory / "export/orders/run1" / name).unlink()
        parts = {"orders/run1/part-b.csv": "id,amount\n1,11\n", "orders/run1/part-c.csv": "id,amount\n2,21\n"}
        project.write(parts | {"orders/run1/_SUCCESS": ""})
        query = f"SELECT fix, question FROM system.fixes WHERE answer_number = {answer} AND files = 2"
        [(fix, question)] = wait_for(lambda: project.sql(query))
        assert "written again" in question
        project.stevedore("fix", "feeds", "--answer", f"{fix}={answer}")
        project.expect("SELECT amount FROM shop.orders", *[(amount,) for amount in amounts])
