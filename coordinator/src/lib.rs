//! The coordinator: catalog, ledger, planning, scheduling, commits, and the services that clients, workers and the other
//! coordinators call.
//!
//! A statement enters at the top (`api`), is bound and run by the `engine`, planned by `jobs`, made durable through the replica
//! in `cluster`, carried out by the scheduler of `jobs` on the leader, and committed by `tables`. Only events and results flow back
//! up. The coordinator never decodes row data or runs queries; the workers do that.
//!
//! Each layer is a crate. This crate assembles them into a [`Coordinator`].

mod cron;
pub mod node;
pub mod process_clock;

pub use node::Coordinator;
