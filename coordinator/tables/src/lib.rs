//! Iceberg tables and their storage: metadata, catalogs, locks and the commit path.
//!
//! Every change of a table goes through [`commit`]. This layer proposes commands and never writes the state itself. It deletes the
//! files of a commit only if the commit was certainly not applied.

pub mod catalog;
pub mod commit;
pub mod committer;
pub mod context;
pub mod external;
pub mod file_versions;
pub mod loaded_files;
pub mod locks;
pub mod new_table;
pub mod rest_client;
pub mod scope;
pub mod staging;
pub mod stores;
pub mod table_queues;
pub mod unpurged;
pub mod vacuum;
