"""Benchmarks the loads that the manual recommends, beside other engines. `__main__.py` has the usage.

| Module | Job |
|---|---|
| `loads` | the list of loads |
| `data` | generates their files |
| `our_runs`, `our_engine`, `init_scripts` | how Stevedore runs them |
| `peer_runs`, `peer_engines`, `polars_readers` | how the other engines run them |
| `comparison`, `checksum`, `report` | runs the engines in turn, compares their rows, and prints the table |

The peers' Python imports their three modules, `measurement` and `schemas`. These import only the standard library at
the top, so that a process loads just the engine that it measures.
"""
