//! Support code for the integration tests: instances and clusters, mock stores, input files, and an oracle that reads tables
//! without using our own scan.
//!
//! Everything cleans up on drop: processes are killed and directories removed. The operating system chooses the ports. This
//! crate uses only the public API of the code under test.

#![allow(clippy::unwrap_used, clippy::expect_used)]

pub mod certs;
pub mod cluster;
pub mod cluster_jobs;
pub mod collector;
pub mod files;
pub mod hub;
pub mod instance;
pub mod ipfs;
pub mod issuer;
pub mod large_bucket;
pub mod memory_store;
pub mod objectstore;
pub mod oracle;
pub mod script;
pub mod server;
pub mod settings;
pub mod sftp_server;
pub mod show;
pub mod site;
pub mod wait;
pub mod web;
