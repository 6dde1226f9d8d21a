"""The status line of a load through the Python module."""

import io
import sys
import threading
import time
from types import SimpleNamespace

import pytest

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")


@pytest.fixture(autouse=True)
def no_delay(module, monkeypatch):
    monkeypatch.setattr(module._progress, "DELAY_SECONDS", 0)


def rows_until(is_shown):
    """Three rows, and a pause that lasts until they are reported."""
    yield from ({"id": id} for id in range(3))
    deadline = time.monotonic() + 60
    while not is_shown("reading dicts: 3 rows, "):
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_a_terminal_shows_each_step_and_is_cleared(load, monkeypatch):
    terminal = io.StringIO()
    terminal.isatty = lambda: True
    monkeypatch.setattr(sys, "stderr", terminal)
    assert load(rows_until(lambda text: text in terminal.getvalue())).rows == 3
    shown = terminal.getvalue()
    assert "\rloading into t: " in shown and shown.endswith("\r\x1b[K") and "\n" not in shown


def test_a_notebook_gets_outputs_that_end_empty(load, monkeypatch):
    outputs = []

    def display(first, **_):
        versions = [first]
        outputs.append(versions)
        return SimpleNamespace(update=lambda output, **_: versions.append(output))

    monkeypatch.setitem(sys.modules, "IPython", SimpleNamespace(get_ipython=lambda: SimpleNamespace(kernel=None)))
    monkeypatch.setitem(sys.modules, "IPython.display", SimpleNamespace(display=display))
    threads = set(threading.enumerate())
    load(rows_until(lambda text: text in str(outputs)))
    assert "loading into t: " in str(outputs[-1]) and all(versions[-1] == {} for versions in outputs)
    assert set(threading.enumerate()) <= threads


def test_a_log_gets_no_status_line(load, capsys):
    load([{"id": 1}])
    assert tuple(capsys.readouterr()) == ("", "")
