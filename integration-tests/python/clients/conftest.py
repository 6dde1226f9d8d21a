import importlib
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from stevedore_server import Server, binary


@pytest.fixture
def module(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> ModuleType:
    """`stevedore_load`, from the source tree."""
    monkeypatch.syspath_prepend(Path(__file__).resolve().parents[3] / "python")
    (tmp_path / "stevedore").symlink_to(Path(binary()).resolve())
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    return importlib.import_module("stevedore_load")


@pytest.fixture
def mine(module: ModuleType, server: Server, database: str) -> Iterator[object]:
    """A connection of the module, in the test's database."""
    with module.connect(server.address) as mine:
        mine.sql(f"USE {database}")
        yield mine


@pytest.fixture
def load(mine: Any, database: str) -> Callable[..., Any]:  # noqa: ANN401
    """Loads through `mine`, by default into the table `t`."""
    return lambda files, into="t", **options: mine.load(files, into, database=database, **options)
