//! Planning and scheduling of jobs, and scheduled tasks.

pub mod cron;
pub(crate) mod loads;
pub mod planner;
pub mod progress;
pub mod schedule;
pub mod scheduler;
pub(crate) mod statement_timeout;
pub(crate) mod webhooks;
