//! The format of rendered SQL, and the requirements on the engine that runs it.
//!
//! This module has no code. It is the contract between [`crate::ast::AnalyzedQuery`] (and [`crate::ast::AnalyzedTransform`])
//! and the worker's engine, which parses the text again with the generic dialect of `sqlparser`.
//!
//! # Names
//! Every column, alias and relation name is double-quoted. Function names are unquoted and in lower case. It therefore does not
//! matter whether the engine normalises unquoted names.
//! - **Relations** are `"__rel_0"`, `"__rel_1"` …. Register each under exactly that name. A table without an alias is aliased
//!   to its own name in lower case, so that `t.c` works.
//! - **Columns are case-insensitive**: every name in the text is in lower case. Register each relation with lower-case column
//!   names (including non-ASCII letters: `str::to_lowercase`), and remember the spelling in the table or file. If columns of a
//!   relation differ only in case, the first gets the lower-case name. The others keep their spelling and cannot be referenced.
//! - **Output names**: an alias in the outermost SELECT keeps the user's spelling. An expression without an alias is aliased to
//!   its own text (`"count(*)"`, `"a::INT"`). Plain columns and `*` have no alias, so their output fields are still qualified
//!   by a relation (`DFSchema::qualified_field`). After planning, give each *qualified* output field the spelling of its column
//!   in that relation, and leave unqualified fields unchanged. In `ORDER BY`, `GROUP BY` and `HAVING` of the outermost query,
//!   an alias is spelled as in its definition.
//! - **`$n`** is the column `"$n"` of a stage relation. `metadata$filename` and similar names are the columns
//!   `"metadata$filename"` …. Register the ones that the plan needs for each stage relation. In a format with named columns,
//!   `"$1"` is the whole row as a VARIANT.
//!
//! # Functions to register
//! - `__cast(expr, 'TYPE')` and `__try_cast(expr, 'TYPE')` cast by the dialect's rules. TYPE is the canonical text that
//!   `SqlType::parse` reads, and determines the result type. `__try_cast` returns NULL where `__cast` fails. Typed literals
//!   (`DATE '…'`, `TIMESTAMP '…'`) become `__cast` too.
//! - `__variant_get(expr, '["a","b",0]')` returns the element at a path, which is a JSON array of names and 0-based indexes. On
//!   a VARIANT the result is a VARIANT, or NULL if the path does not exist. It must also accept MAP (a single name is a key)
//!   and TUPLE/struct columns (names are case-insensitive), because `column.field` and `column['key']` are rendered with it
//!   too. `{"field": 2}` in a path represents `.2`: the second field of a TUPLE, or element 2 of a VARIANT (a 0-based index for
//!   an array, or else the object field with that name).
//! - `__json_each` and `__json_array_elements` return a list. In FROM, they are `__flatten` with fewer columns.
//! - `__flatten(input, 'path', outer, recursive, 'mode')` in FROM is FLATTEN. It always has an alias, and its options are
//!   literals. Like `UNNEST` in FROM, it may refer to the relations before it, also in a transform.
//! - `__reject_duplicate(n, key, …)` returns NULL, or fails if n is above 1 and no part of the key is NULL.
//!
//! `(VALUES …) AS __col_values (name "TYPE", …)` has values for columns of these types, to be converted as in an INSERT.
//!
//! # Operators
//! Operands are parenthesised as the generic dialect requires. `DIV`, `//`, `^`, `RLIKE`, `->`, `->>` and `?` become calls.
//!
//! # Literals and parameters
//! String literals are standard SQL (`''` for a quote, no other escapes). Parameters are `$1` … `$n` placeholders, numbered in
//! the order of their `?`.
//!
//! # Depth
//! A chain of casts and paths becomes nested calls, so the text may nest deeper than the statement did. Let the engine's parser
//! recurse to at least 1,100 levels (DataFusion: `sql_parser.recursion_limit`), and give the parser and the planner enough
//! stack for that (`stacker::maybe_grow`, or a thread with 64 MiB).
//!
//! # Transforms
//! A transform is rendered as `SELECT e AS "__col_0", … FROM "__rel_0" [AS "alias"] [WHERE …]`. Only the order of the outputs
//! matters, not their names. A transform of `*` is `SELECT * FROM "__rel_0"`. An item that is a plain column or a cast of one
//! is described by its `source` and `cast` fields, and can be evaluated without the engine. An output whose alias may be
//! referred to is named `"__col_0 alias"`.
