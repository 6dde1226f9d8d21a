//! The coordinator: catalog, ledger, planning, scheduling, commits, and the services that clients, workers
//! and the other coordinators speak to.
//!
//! A statement comes in at the top ([`api`]), is bound and run by the [`engine`], planned by the
//! [`planner`], made durable through the [`replica`], carried out by the [`scheduler`]'s driver on the
//! leader, and committed by the [`committer`]. What comes back up are events and results. No row data is
//! decoded here and no query is run: that is the workers' part.

pub mod api;
pub mod audit;
pub mod backup;
pub mod committer;
mod compat;
pub mod config;
pub mod context;
pub mod cron;
mod data_folder;
pub mod engine;
mod flight_tokens;
mod key_ring;
mod leadership;
mod measures;
mod members;
mod message_levels;
pub mod node;
mod pause_point;
mod peers;
pub mod planner;
pub mod progress;
mod proposal;
pub mod replica;
pub mod restore;
pub mod results;
pub mod schedule;
pub mod scheduler;
mod sealing;
pub mod sign_in;
mod state_machine;
mod statement_timeout;
pub mod stores;
mod supervisor;
pub mod table_queues;
mod table_turns;
pub mod upkeep;
mod vitals;
mod warehouse_health;
pub mod worker_directory;
pub mod workers;

pub use config::CoordinatorConfig;
pub use node::Coordinator;
