"""The only results that may differ from those of the latest release. Empty this list after each release.

An entry must say why the old result was wrong. A difference from another database is no reason.
"""

import re

# A regular expression that occurs in the statement or in the name of the case, and the reason.
CORRECTIONS: dict[str, str] = {
    "running feed: check after": "an acknowledged warning about requested behavior returned with each file",
    "running feed: loads of a moved": "the keyed table ignored the changes from a directory that sorts earlier",
    "running feed: rows of invoices": "a FLOAT variable lost the digits that the user wrote",
    "running feed: (states of the task runs|rows of progress)": "a NULL variable failed beside a text fallback",
    "running feed: types of the messages": "a pipe that still lost a field was announced as recovered",
}


def is_corrected(case: str) -> bool:
    return any(re.search(pattern, case) for pattern in CORRECTIONS)
