//! The `stevedore` binary: an embedded instance, the servers and the client commands.
//!
//! The binary is built from this library, so that tests can start exactly the same instance.

mod apply;
pub mod client;
pub mod commands;
mod compat;
pub mod config;
#[doc(hidden)]
pub mod events;
mod fix;
mod init;
pub mod instance;
#[doc(hidden)]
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
