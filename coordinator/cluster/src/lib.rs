//! The coordinator's lowest layer: the replicated state, the members and workers of the cluster, and its security.
//!
//! Every other layer reads the state and proposes commands through a [`replica::Replica`]. A proposal is applied, certainly not
//! applied, or of unknown outcome. Nothing here knows of table files or runs a statement.

pub mod background;
pub mod config;
pub mod connection_leases;
pub mod data_folder;
pub mod leadership;
pub mod member_files;
pub mod members;
pub mod node_metrics;
pub mod node_stats;
pub mod null_order;
pub mod pause_point;
pub mod peers;
pub mod proposal;
mod read_set;
pub mod replica;
pub mod security;
pub mod state_machine;
pub mod supervisor;
pub mod warehouse_health;
pub mod watched;
pub mod worker_directory;
pub mod worker_level;
pub mod workers;

pub use members::cluster_marker::ClusterMarker;
