//! Iceberg tables and their storage: commits, locks and maintenance.

pub mod committer;
pub mod stores;
pub mod table_queues;
pub(crate) mod table_turns;
pub mod upkeep;
pub(crate) mod warehouse_health;
