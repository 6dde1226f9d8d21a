"""Replaces command-line flags in the binary's advice with what a Python program can set.

The binary renders the remedies of a load as arguments itself. This covers the rest: the server's hints, which are the
same for all clients, and the errors of the argument parser.
"""

import re

# A phrase precedes those that it contains. Every server reads these variables, and a background server inherits them.
_REPLACEMENTS = {
    "--allow-ambient-credentials": "STEVEDORE_ALLOW_AMBIENT_CREDENTIALS=true",
    "--allow-fs": "STEVEDORE_ALLOW_FS",
    "--allow-private-network": "STEVEDORE_ALLOW_PRIVATE_NETWORK=true",
    "--private-endpoints": "STEVEDORE_PRIVATE_ENDPOINTS",
    "--take-over-warehouse": "STEVEDORE_TAKE_OVER_WAREHOUSE=true",
    "--tls-ca": "connect(tls_ca=…)",
    "stevedore sql --data-dir": "connect(data_dir=…)",
    "--data-dir": "connect(data_dir=…)",
    "stevedore sql --user NAME": "connect(user=…, password=…)",
    "on the command line, use --user": "use connect(user=…, password=…)",
}
_FLAG_IN_USAGE_ERROR = re.compile(r"(?<![\w-])--([a-z][a-z-]*)(?: <[^>]+>)?")


def reword_hint(hint: str) -> str:
    for phrase, replacement in _REPLACEMENTS.items():
        hint = hint.replace(phrase, replacement)
    return hint


def reword_usage_error(printed: str) -> str:
    """Keeps the first paragraph. The others show the usage of the command."""
    cause = " ".join(printed.partition("\n\n")[0].split())
    return _FLAG_IN_USAGE_ERROR.sub(lambda found: found[1].replace("-", "_"), cause)
