"""Nested JSON through the commands that people type."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from support.init_fixture import Project, start_project

pytestmark = pytest.mark.own_server


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    with start_project(tmp_path) as project:
        yield project


def lines(records) -> str:
    return "".join(json.dumps(record) + "\n" for record in records)


def test_init_flattens_objects_names_maps_and_aliases_only_a_field_that_was_always_there(project: Project) -> None:
    def order(number, town_key, rare_key):
        rare = {rare_key: "ring twice"} if number == 0 else {}
        to = {town_key: f"Town {number}", **rare}
        return {"id": number, "to": to, "visits": {f"2026-03-{number + 1:02}": 1}, "raw": {"a": number}}

    project.write({"orders/1.ndjson": lines(order(number, "town", "note") for number in range(25))})
    project.write({"orders/2.ndjson": lines(order(number, "place", "notes") for number in range(25))})
    project.init("--kind", "append", "--types", "raw=VARIANT")
    [script] = project.scripts().values()
    text = script.read_text()
    assert text.count("ALIASES ('") == 1 and "to__place VARCHAR ALIASES ('to__town')" in text
    assert "raw VARIANT" in text and "raw__a" not in text
    assert any(line.startswith("--") and "'visits' look like data" in line for line in text.splitlines())
    project.apply()
    project.expect("SELECT count(to__place), count(to__note), count(to__notes) FROM shop.orders", (50, 1, 1))
    assert "0 created, 0 altered" in project.apply()


def test_a_result_names_a_nested_field_after_its_key(project: Project) -> None:
    query = """SELECT stats.likes FROM (SELECT '{"likes": 4}'::VARIANT AS stats)"""
    assert project.stevedore("sql", "--format", "csv", "-c", query).split() == ["likes", "4"]
