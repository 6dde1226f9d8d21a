"""What happens to an export after `stevedore init`: new tables, first rows, and snapshots that come again."""

import json
import shutil
from decimal import Decimal

import pytest

from support.coordinator_cluster import wait_for
from support.init_fixture import start_project

UNSELECTED = "SELECT cause FROM system.problems WHERE code = 'unselected_files'"


@pytest.fixture
def project(tmp_path):
    with start_project(tmp_path) as project:
        yield project


def questions(project):
    return json.loads(project.stevedore("fix", "feeds", "--json"))["fixes"]


def answer(project, fix, number, status=0):
    return project.stevedore("fix", "feeds", "--answer", f"{fix['id']}={number}", status=status)


def test_fix_adds_a_new_table_and_refuses_one_without_the_key(project):
    project.write({"orders/1.csv": "id,city\n1,Oslo\n"})
    project.init("--kind", "changes", "--key", "id", "--file-order", "name")
    project.apply()
    project.write({"refunds/1.csv": "id,reason\n7,late\n", "notes/1.csv": "day,text\n2026-03-01,hello\n"})
    wait_for(lambda: "2 files" in str(project.sql(UNSELECTED)))

    fixes = {fix["table"]: fix for fix in questions(project)}
    assert "stevedore init @shop_export/" in answer(project, fixes["notes"], 1, status=1)
    answer(project, fixes["refunds"], 1)
    project.expect("SELECT id, reason FROM shop.refunds", (7, "late"))
    assert sorted(project.scripts()) == ["orders", "refunds"]

    wait_for(lambda: "1 file:" in str(project.sql(UNSELECTED)))
    answer(project, fixes["notes"], 2)
    assert project.sql(UNSELECTED) == []


def test_a_table_with_only_a_header_gets_its_types_and_keeps_them_through_apply(project):
    project.write({"orders/1.csv": "id,city\n1,Oslo\n", "refunds/1.csv": "id,amount\n"})
    project.init("--kind", "append")
    project.apply()
    project.write({"refunds/2.csv": "id,amount\n1,10.50\n"})
    project.expect("SELECT id, amount FROM shop.refunds", (1, Decimal("10.50")))

    project.apply()
    project.write({"refunds/3.csv": "id,amount\n2,0.25\n"})
    project.expect("SELECT sum(amount) FROM shop.refunds", (Decimal("10.75"),))
    project.stevedore("fix", "feeds", "--copy-changes")
    assert "amount DECIMAL(18, 2)" in project.scripts()["refunds"].read_text()
    assert "VARCHAR PROVISIONAL" not in project.scripts()["refunds"].read_text()


def test_a_snapshot_that_is_sent_again_waits_for_an_answer(project):
    project.write({"orders_2026-03-01.csv": "id,n\n1,1\n", "orders_2026-03-02.csv": "id,n\n1,2\n"})
    project.init("--kind", "snapshots", "--file-order", "YYYY-MM-DD", tables="{table}_20*.csv")
    project.apply()
    project.expect("SELECT id, n FROM shop.orders", (1, 2))
    project.write({"orders_2026-03-02 (1).csv": "id,n\n1,3\n"})
    wait_for(lambda: project.sql("SELECT * FROM system.fixes"))
    assert project.sql("SELECT id, n FROM shop.orders") == [(1, 2)]

    answer(project, questions(project)[0], 1)
    project.expect("SELECT id, n FROM shop.orders", (1, 3))


def test_a_directory_that_spark_overwrites_is_a_snapshot(project):
    first_run = {"orders/part-00000-a1.csv": "id,n\n1,1\n", "orders/part-00001-a1.csv": "id,n\n2,1\n"}
    project.write({**first_run, "orders/_SUCCESS": ""})
    project.init("--kind", "snapshots")
    project.apply()
    project.expect("SELECT id, n FROM shop.orders", (1, 1), (2, 1))

    shutil.rmtree(project.directory / "export" / "orders")
    project.write({"orders/part-00000-b2.csv": "id,n\n3,2\n", "orders/_SUCCESS": ""})
    project.expect("SELECT id, n FROM shop.orders", (3, 2))
