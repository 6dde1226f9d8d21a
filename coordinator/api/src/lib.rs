//! The coordinator's services: a thin top layer that decodes requests, calls the lower layers and encodes responses. Lower
//! layers never import from here.

pub mod admin_service;
pub mod auth;
mod connection_options;
pub mod databend;
pub mod flight_sql;
pub(crate) mod http;
pub mod iceberg;
pub mod job_service;
pub mod ledger_service;
mod notes;
pub mod pipes;
pub mod probes;
pub mod raft_service;
pub mod scaling;
mod session_store;
pub mod sessions;
pub mod stage_service;
mod transfers;
mod uploads;
pub mod web;
mod withheld;
pub mod worker_service;
