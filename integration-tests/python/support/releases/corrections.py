"""The only results that may differ from those of the latest release. Empty this list after each release.

An entry must say why the old result was wrong. A difference from another database is no reason.
"""

import re

# A regular expression that occurs in the statement or in the name of the case, and the reason.
CORRECTIONS: dict[str, str] = {
    "^changed_without_option$": "`load` appended a changed file, so its earlier rows were there twice.",
    "^new_column$": "`load` dropped the new field, and succeeded.",
    "^missing_column$": "`load` filled the columns that a CSV file lacks with NULL, and succeeded.",
    "^cents$": "An amount of money became a DOUBLE, which cannot hold 0.10, while `init` made it a DECIMAL.",
    "^list_or_number$": "The list `1,10` became the number 1.1 by a guess.",
    "^nested_object$": "An object became one VARIANT, so a renamed member went unnoticed, while `init` flattened it.",
    "^code_directory$": "`load` refused `0123` for a column that the user had declared as INT, while COPY loaded it.",
    r"^approx_median\((i|j::BIGINT)\)$": "The estimate for integers was truncated, so 0.75 became 0.",
    r"^(array|list)_(has|contains)\(\[i, 2\], j\)$": "A NULL element gave NULL, but false if the array was stored.",
}


def is_corrected(case: str) -> bool:
    return any(re.search(pattern, case) for pattern in CORRECTIONS)
