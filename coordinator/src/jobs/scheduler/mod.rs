//! The leader's work: which slice runs where, and every job from phase to phase.
//!
//! [`decide`] decides and is pure; [`job_driver`] looks at the state and acts;
//! [`phases`] are the steps of a job that are the leader's own, `columns` those of a load that brings columns,
//! `loaded_files` what a commit leaves beside the table, `outages` how jobs wait for the warehouse,
//! [`table_commits`] whose turn it is to commit to a table, `housekeeping` what is done when nobody waits. All of it
//! reads views and proposes; none of it writes the state.

mod cleanup;
mod columns;
pub mod decide;
mod job_change;
pub mod job_driver;
mod loaded_files;
pub(crate) mod outages;
pub mod phases;
mod rejected_files;
pub mod table_commits;
pub(crate) mod transaction_commits;
pub(crate) mod transactions;
pub(crate) mod unload;
mod waits;
