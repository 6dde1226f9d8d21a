//! The coordinator: catalog, ledger, planning, scheduling, commits, and the services that clients, workers and the other
//! coordinators call.
//!
//! A statement enters at the top ([`api`]), is bound and run by the [`engine`], planned by the [`jobs::planner`], made durable
//! through the [`cluster::replica`], carried out by the [`jobs::scheduler`]'s driver on the leader, and committed by the
//! [`tables::committer`]. Only events and results flow back up. The coordinator never decodes row data or runs queries; the
//! workers do that.
//!
//! Each layer is an internal crate. This crate assembles them into a [`Coordinator`], and defines their public paths.

mod compat;
pub mod jobs;
pub mod node;
mod process_clock;

pub use config::CoordinatorConfig;
pub use node::Coordinator;
pub use stevedore_cluster::config;
pub use stevedore_tables::context;

pub use crate::compat::in_root::*;

/// The gRPC and HTTP services.
pub mod api {
    pub use stevedore_api::*;
}

/// The replicated state and its members, the workers, backup and restore.
pub mod cluster {
    pub use stevedore_admin::{backup, restore};
    pub use stevedore_cluster::{ClusterMarker, replica, worker_directory, workers};
}

/// Runs statements, from their text to their results.
pub mod engine {
    pub use stevedore_engine::*;
}

/// Authentication and the audit log.
pub mod security {
    pub use stevedore_cluster::security::{audit, sign_in};
}

/// Iceberg tables, their storage and their maintenance.
pub mod tables {
    pub use stevedore_jobs::maintenance;
    pub use stevedore_tables::{committer, stores, table_queues};
}

#[doc(hidden)]
pub use stevedore_jobs::keyed::refresh_pending;
#[doc(hidden)]
pub use stevedore_jobs::selector::ClientFacts;
#[doc(hidden)]
pub use stevedore_pipes::labels::hide_pipe_names_in_metrics;
