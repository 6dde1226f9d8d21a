//! Iceberg tables and their storage: commits, locks and maintenance.

pub(crate) mod catalog;
pub(crate) mod commit;
pub mod committer;
pub(crate) mod locks;
pub mod maintenance;
pub mod stores;
pub mod table_queues;
pub(crate) mod warehouse_health;
