//! The services of the coordinator: thin, at the top. They decode requests, call what is below, encode
//! answers. Nothing below imports anything here.

pub mod admin_service;
pub mod auth;
pub mod databend;
pub mod flight_sql;
pub(crate) mod http;
pub mod job_service;
pub(crate) mod ledger_service;
pub mod probes;
pub mod raft_service;
pub mod scaling;
pub mod sessions;
pub mod stage_service;
mod transfers;
mod withheld;
pub mod worker_service;
pub use crate::compat::in_api::*;
