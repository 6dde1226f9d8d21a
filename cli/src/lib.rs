//! The `stevedore` binary: an embedded instance, the servers, and the client verbs.
//!
//! The library is what the binary is made of, so that tests can start the very same instance.

pub mod client;
pub mod commands;
mod compat;
pub mod config;
pub mod instance;
pub mod load;
mod local_files;
pub mod profile;
pub mod quickstart;
pub mod session;
pub mod shell;
mod source;
mod sql_text;
pub mod transfer;
