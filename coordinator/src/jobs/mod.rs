//! Planning and scheduling of jobs, and scheduled tasks.

pub mod cron;

pub use stevedore_jobs::{planner, progress, schedule, scheduler};
