"""The only results that may differ from those of the latest release. Empty this list after each release.

An entry must say why the old result was wrong. A difference from another database is no reason.
"""

import re

# A regular expression that occurs in the statement or in the name of the case, and the reason.
CORRECTIONS: dict[str, str] = {}


def is_corrected(case: str) -> bool:
    return any(re.search(pattern, case) for pattern in CORRECTIONS)
