//! The leader's scheduler. It decides which slice runs where, and moves every job through its phases.
//!
//! - `policy` and [`decide`] are the pure assignment logic, and `helpers` lends idle workers to lanes.
//! - [`job_driver`] polls the state and acts on it.
//! - [`phases`] has the steps of a job that the leader executes itself, and `columns` those of a load that adds columns.
//! - `purge` deletes loaded files, or moves them to an `archive`.
//! - [`table_commits`] commits jobs to their tables, and `external_commits` to those of external catalogs.
//! - `outages` makes jobs wait for the warehouse, and `cleanup` and `external_upkeep` do the background work.
//!
//! All of them read views and propose commands. None of them writes to the state directly.

pub mod archive;
mod cleanup;
mod column_rewrite;
mod columns;
pub mod decide;
mod deliveries;
pub mod external_commits;
mod external_refresh;
mod external_rejects;
mod external_upkeep;
mod helpers;
mod job_change;
pub mod job_driver;
pub mod outages;
pub mod phases;
mod policy;
mod purge;
mod rejected_files;
pub mod removal;
mod replaced_rows;
pub mod table_commits;
pub mod transaction_commits;
pub mod transactions;
pub mod unload;
pub mod unread_files;
mod waits;
