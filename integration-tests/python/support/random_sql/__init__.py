"""Random SQL, compared with DuckDB.

`expressions` and `queries` fill a `grammar` with forms over the `tables`. The `generator` draws trees from it, and
`routes` turns them into statements. `comparison` runs these here and in the `reference`, and `shrinking` reduces those
that fail. `differences` lists what may differ.
"""
