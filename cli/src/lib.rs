//! The `stevedore` binary: an embedded instance, the servers and the client commands.
//!
//! The binary is built from this library, so that tests can start exactly the same instance.

mod apply;
pub mod client;
pub mod commands;
pub mod config;
pub mod events;
mod fix;
mod init;
pub mod instance;
pub mod json_output;
pub mod load;
mod local_files;
pub mod profile;
pub mod quickstart;
pub mod session;
pub mod shell;
mod size;
mod source;
mod terminal;
mod transcript;
pub mod transfer;
