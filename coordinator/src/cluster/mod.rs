//! The replicated state and its members, the workers, backup and restore.

pub mod backup;
pub(crate) mod data_folder;
pub(crate) mod leadership;
pub(crate) mod members;
pub(crate) mod message_levels;
pub(crate) mod node_metrics;
pub(crate) mod node_stats;
pub(crate) mod pause_point;
pub(crate) mod peers;
pub(crate) mod proposal;
pub mod replica;
pub mod restore;
pub(crate) mod state_machine;
pub(crate) mod supervisor;
pub mod worker_directory;
pub mod workers;

pub use members::cluster_marker::ClusterMarker;
