"""Repeatable random values and text, computed a column at a time."""

import itertools
from pathlib import Path

import numpy
import pyarrow as pa
import pyarrow.compute

from benchmarks.speed.peer_engines import connect_duckdb

MIN_ROWS = 100
VOCABULARY_SIZE = 30_000
# With these frequencies, the text compresses about as well as English.
ZIPF_EXPONENT = 1.15

# Equal seeds give equal values. The salt makes the columns of a row independent.
MACROS = """
    CREATE MACRO bits(seed, salt) AS hash(xor(hash(seed), hash(salt)));
    CREATE MACRO signed_bits(seed, salt) AS (bits(seed, salt)::HUGEINT - 9223372036854775808)::BIGINT;
    CREATE MACRO below(top, seed, salt) AS (bits(seed, salt) % top::UBIGINT)::BIGINT;
    CREATE MACRO fraction(seed, salt) AS below(1000000000, seed, salt) / 1e9;
    CREATE MACRO chance(share, seed, salt) AS fraction(seed, salt) < share;
    CREATE MACRO log_uniform(top, seed, salt) AS trunc(exp(ln(top) * fraction(seed, salt)))::BIGINT;
    CREATE MACRO any_of(choices, seed, salt) AS choices[1 + below(len(choices), seed, salt)];
    CREATE MACRO mostly_first(choices, seed, salt) AS choices[log_uniform(len(choices) + 1, seed, salt)];
"""


def build_vocabulary() -> pa.Array:
    """Pronounceable words. As in a language, the frequent ones come first and are short."""
    syllables = ["".join(letters) for letters in itertools.product("bdfghklmnprstvz", "aeiou", ["", "", *"lnrs"])]
    drawn = numpy.random.default_rng(0).choice(syllables, (VOCABULARY_SIZE, 3)).tolist()
    words = []
    for rank, parts in enumerate(drawn):
        length = 1 if rank < 64 else 2 if rank < 2_400 else 3
        words.append("".join(parts[:length]))
    return pa.array(words)


class Target:
    """A directory to fill, and a DuckDB database with `MACROS` to compute its files."""

    def __init__(self, directory: Path, scale: float, peers_python: str) -> None:
        self.directory = directory
        self.scale = scale
        self.peers_python = peers_python
        self.random = numpy.random.default_rng(7)
        self.vocabulary = build_vocabulary()
        self.db = connect_duckdb()
        self.db.execute(MACROS)

    def scaled(self, rows: int) -> int:
        return max(MIN_ROWS, round(rows * self.scale))

    def create_texts(self, table: str, rows: int, **word_counts: tuple[int, int]) -> None:
        """Creates a table of row numbers `n`, and a column for each keyword with between so many words."""
        weights = numpy.arange(2.0, VOCABULARY_SIZE + 2) ** -ZIPF_EXPONENT
        columns = {"n": pa.array(numpy.arange(rows))}
        for name, (fewest, most) in word_counts.items():
            ends = self.random.integers(fewest, most, rows, endpoint=True).cumsum()
            words = self.vocabulary.take(self.random.choice(VOCABULARY_SIZE, ends[-1], p=weights / weights.sum()))
            columns[name] = pyarrow.compute.binary_join(pa.ListArray.from_arrays(numpy.append(0, ends), words), " ")
        self.db.from_arrow(pa.table(columns)).create(table)

    def write(self, name: str, query: str, options: str = "FORMAT csv") -> Path:
        file = self.directory / name
        self.db.execute(f"COPY ({query}) TO '{file}' ({options})")
        return file

    def write_lines(self, name: str, query: str) -> None:
        """Writes the query's only column without quoting. A name that ends in .gz is compressed."""
        self.write(name, query, "FORMAT csv, HEADER false, QUOTE '', ESCAPE ''")
