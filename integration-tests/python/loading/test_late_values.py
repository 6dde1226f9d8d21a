"""Values beyond the sample from which `stevedore load` infers the columns of a new table."""

from decimal import Decimal

import pytest

from support.init_fixture import start_project

ROWS = 30_000


@pytest.fixture
def project(tmp_path):
    """The last row has the only missing ward, and the only fee."""
    with start_project(tmp_path) as project:
        rows = "".join(f"{number},{number % 50},,{'x' * 40}\n" for number in range(1, ROWS))
        project.write({"stays.csv": f"id,ward,fee,note\n{rows}0,NA,10.50,x\n"})
        yield project


def test_late_values_give_the_types_of_init(project):
    project.stevedore("load", "export/stays.csv", "--into", "stays")
    assert project.sql("SELECT max(ward), count(ward), sum(fee) FROM stays") == [(49, ROWS - 1, Decimal("10.50"))]
