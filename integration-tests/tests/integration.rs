//! All tests with real processes, in one binary. Linking once makes the build much faster.
//!
//! `cargo test --workspace --test integration faults::` runs the tests of one module; add `-- --include-ignored` for its slow
//! tests.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod clock;
mod combinations;
mod coordinator_scale;
mod databend;
mod diagnostics;
mod faults;
mod flight_sql;
mod guide;
mod hub;
mod import_rules;
mod jdbc;
mod jobs;
mod lanes;
mod large_listing;
mod load;
mod members;
mod model;
mod operations;
mod pipeline;
mod procedures;
mod random_kills;
mod record_level;
mod recovery;
mod remote_warehouse;
mod repeated_loads;
mod shell;
mod shutdown;
mod soak;
mod storage_faults;
mod tasks;
mod tracing;
mod transactions;
mod typed_remedies;
mod unload_faults;
mod upgrade;
mod upkeep;
mod warehouses;
mod worker_faults;
