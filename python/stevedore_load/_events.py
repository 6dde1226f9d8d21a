"""The JSON that the binary writes. This module and the binary ship in the same wheel."""

import json
from collections.abc import Iterable, Iterator
from typing import Any, TypeAlias

EVENTS_VARIABLE = "STEVEDORE_EVENTS_FILE"
FROM_PYTHON = {"STEVEDORE_FROM_PYTHON": "1"}
"""Makes the messages of a load name arguments of `load` instead of flags."""

Event: TypeAlias = dict[str, Any]


def read_events(lines: Iterable[str]) -> Iterator[Event]:
    """Skips other output, and a line that a killed process left incomplete."""
    return (json.loads(line) for line in lines if line.startswith("{") and line.endswith("}\n"))
