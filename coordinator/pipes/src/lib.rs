//! Continuous loading. Events, requests and listings add files to a pipe's records in the replicated state, and the leader
//! loads them in batches, each of which is an ordinary COPY job.
//!
//! Only the name of a file is taken from an event. The store reports its version, and the ledger decides whether it is loaded.
//! Any step can be interrupted and repeated by another leader.

pub mod adoption;
mod baseline;
mod batch_result;
mod batching;
mod binding;
pub mod bound;
mod budget;
mod deliveries;
pub mod dismissal;
pub mod driver;
mod event_access;
pub mod events;
pub mod fixes;
mod inspection;
pub mod intake;
mod keyed_metrics;
pub mod keyed_status;
pub mod labels;
mod ledger_status;
mod lister;
pub mod listing;
mod loader;
mod outage;
pub mod pace;
mod pipe_metrics;
pub mod pipe_status;
mod poll_start;
mod reload;
mod routes;
mod selection;
pub mod settling;
mod stage_monitor;
mod store_access;
pub mod table_adoption;
mod table_directories;
mod transitions;
mod unselected;
mod warning_metrics;
mod warnings;
