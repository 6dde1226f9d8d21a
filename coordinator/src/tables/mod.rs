//! Iceberg tables and their storage: commits, locks and maintenance.

pub(crate) mod catalog;
pub(crate) mod commit;
pub mod committer;
pub(crate) mod external;
pub(crate) mod file_versions;
pub(crate) mod loaded_files;
pub(crate) mod locks;
pub mod maintenance;
pub(crate) mod rest_client;
pub mod stores;
pub mod table_queues;
pub(crate) mod warehouse_health;
