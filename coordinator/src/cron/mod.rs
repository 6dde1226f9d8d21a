//! Runs scheduled tasks on the leader: turns ticks into runs, executes the runs, and reports failures.
//!
//! [`task_driver`] polls the state and starts work, including the delivery to webhooks. `run` executes one run, from its
//! condition to its end. Both only read views and propose commands. The ids of a run's statements are derived from the run's
//! id, so a new leader that takes over a run can find out what its statements have already done.

mod run;
pub mod task_driver;
mod triggers;
