//! Planning and scheduling of jobs, and table maintenance.
//!
//! The [`selector`] decides which files a load takes, the [`planner`] turns a job into slices,
//! and the [`scheduler`] leases them to workers and commits their results. Each phase is
//! recorded in the replicated state, so a new leader resumes a job where it stopped.

pub mod constraints;
pub mod keyed;
pub mod loads;
pub mod maintenance;
pub mod planner;
pub mod progress;
pub mod refresh;
pub mod schedule;
pub mod scheduler;
pub mod selector;
pub mod statement_timeout;
pub mod webhooks;
mod worker_requests;
