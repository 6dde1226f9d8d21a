"""A status line for a long step of a load, in a terminal or a notebook. Elsewhere, nothing is written.

The line is gone when the step ends, so that it never appears next to the result.
"""

import contextlib
import contextvars
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

from ._display import escape, format_count, truncate

DELAY_SECONDS = 2.0
"""A step that ends sooner shows nothing."""
_REFRESH_SECONDS = 0.5

_Item = TypeVar("_Item")


class Progress:
    """What a step has done so far."""

    def __init__(self, step: str) -> None:
        self._step = escape(step)
        self._rows = 0
        self._started = time.monotonic()

    def add_rows(self, count: int) -> None:
        self._rows += count

    def count_rows(self, rows: Iterable[_Item]) -> Iterator[_Item]:
        for row in rows:
            self._rows += 1
            yield row

    def status(self) -> str:
        rows = f"{format_count(self._rows, 'row')}, " if self._rows else ""
        return f"{self._step}: {rows}{time.monotonic() - self._started:.0f} s"


class _TerminalLine:
    def show(self, text: str) -> None:
        # A wrapped line could not be erased.
        text = truncate(text, shutil.get_terminal_size().columns - 1)
        sys.stderr.write(f"\r{text}\x1b[K")
        sys.stderr.flush()


class _NotebookLine:
    """An output of its own, because a notebook shows standard error as a warning, and cannot erase it."""

    def __init__(self) -> None:
        self._handle: Any = None

    def show(self, text: str) -> None:
        output = {"text/plain": text} if text else {}
        if self._handle is None:
            self._handle = sys.modules["IPython.display"].display(output, raw=True, display_id=True)
        else:
            self._handle.update(output, raw=True)


@contextlib.contextmanager
def show_progress(step: str) -> Iterator[Progress]:
    progress = Progress(step)
    line = _find_line()
    if line is None:
        yield progress
        return
    ended = threading.Event()
    # The context tells a kernel which cell the output belongs to.
    thread = threading.Thread(
        target=contextvars.copy_context().run, args=(_refresh, line.show, progress, ended), daemon=True
    )
    thread.start()
    try:
        yield progress
    finally:
        ended.set()
        thread.join()


def _find_line() -> _TerminalLine | _NotebookLine | None:
    ipython = sys.modules.get("IPython")
    if ipython is not None and hasattr(ipython.get_ipython(), "kernel"):
        return _NotebookLine()
    # Programs replace standard error with None, or with an object that can only write.
    with contextlib.suppress(AttributeError, ValueError):
        if sys.stderr.isatty():
            return _TerminalLine()
    return None


def _refresh(show: Callable[[str], None], progress: Progress, ended: threading.Event) -> None:
    if ended.wait(DELAY_SECONDS):
        return
    # The load continues if its terminal is closed.
    with contextlib.suppress(OSError):
        show(progress.status())
        while not ended.wait(_REFRESH_SECONDS):
            show(progress.status())
        show("")
