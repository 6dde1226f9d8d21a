//! The coordinator: catalog, ledger, planning, scheduling, commits, and the services that clients, workers and the other
//! coordinators call.
//!
//! A statement enters at the top ([`api`]), is bound and run by the [`engine`], planned by the [`jobs::planner`], made durable
//! through the [`cluster::replica`], carried out by the [`jobs::scheduler`]'s driver on the leader, and committed by the
//! [`tables::committer`]. Only events and results flow back up. The coordinator never decodes row data or runs queries; the
//! workers do that.

pub mod api;
pub mod cluster;
mod compat;
pub mod config;
pub mod context;
pub mod engine;
pub mod jobs;
pub mod node;
mod pipes;
pub mod security;
pub mod tables;

pub use config::CoordinatorConfig;
pub use node::Coordinator;

pub use crate::compat::in_root::*;
