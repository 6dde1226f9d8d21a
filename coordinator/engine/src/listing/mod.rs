//! The rows of SHOW, DESC and LIST, of the tables in `system` and `information_schema`, and of table functions.
//!
//! Reads the state page by page, and table metadata. Returns a bounded number of rows, which never contain secrets.

mod accounts;
mod audit_log;
pub(crate) mod definitions;
pub(crate) mod external_catalogs;
pub(crate) mod files;
mod functions;
mod health;
mod integrations;
pub(crate) mod jobs;
pub(crate) mod like;
pub(crate) mod load_history;
mod members;
mod objects;
pub(crate) mod pipe_files;
mod pipe_status;
mod pipes;
mod show;
pub(crate) mod snapshots;
mod streams;
pub(crate) mod system_tables;
pub(crate) mod tables;
mod task_loads;
pub(crate) mod tasks;
mod transactions;
mod views;
pub(crate) mod warehouses;
