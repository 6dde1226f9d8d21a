"""Every delivery has the same outcome on every route, except as differences.py states.

The diagonal has each delivery once, and the routes in turn. `.ci/run` runs it, and the suite `matrix` the rest.
"""

import itertools
from contextlib import closing
from dataclasses import asdict

import pytest

from clients.conftest import module  # noqa: F401
from matrix.deliveries import DELIVERIES
from matrix.differences import DIFFERENCES, EXTRA_WARNINGS, LIMITS
from matrix.feed import Feed
from matrix.routes import ROUTES
from support.console_fixture import Console

# The main process of pytest-xdist cannot import StevedoreWarning, and would fail to report one.
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")

numbers = itertools.count(1)


def can_carry(route, delivery):
    return not any(route in limit.routes.split() and limit.applies(DELIVERIES[delivery]) for limit in LIMITS)


def names_cell(entry, delivery, route):
    return route in entry.routes.split() and delivery in entry.deliveries.split()


def cells():
    turns = list(ROUTES)
    for delivery in DELIVERIES:
        routes = [route for route in turns if can_carry(route, delivery)]
        turns.remove(routes[0])
        turns.append(routes[0])
        for route in routes:
            part = "diagonal" if route == routes[0] else "rest"
            yield pytest.param(delivery, route, id=f"{part}-{delivery}-{route}")


def expected_outcome(delivery, route):
    outcome = asdict(DELIVERIES[delivery].outcome)
    for difference in DIFFERENCES:
        if names_cell(difference, delivery, route):
            outcome |= difference.outcome
    return outcome


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    with Console(tmp_path_factory.mktemp("console")) as console:
        yield console


@pytest.fixture
def feed(console, module, route, tmp_path):  # noqa: F811
    name = f"feed_{next(numbers)}"
    directory = (tmp_path if ROUTES[route].uploads else console.files) / name
    with closing(Feed(console, module, name, directory, tmp_path)) as feed:
        yield feed


@pytest.mark.parametrize(("delivery", "route"), list(cells()))
def test_a_delivery_has_one_outcome(feed, delivery, route):
    found = asdict(ROUTES[route].run(feed, DELIVERIES[delivery]))
    found["warnings"] -= {extra.code for extra in EXTRA_WARNINGS if route in extra.routes.split()}
    expected = expected_outcome(delivery, route)
    reported = ROUTES[route].reports
    assert {name: found[name] for name in reported} == {name: expected[name] for name in reported}
