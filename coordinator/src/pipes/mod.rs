//! Continuous loading. Events, requests and listings add files to a pipe's records in the replicated state, and the leader
//! loads them in batches, each of which is an ordinary COPY job.
//!
//! Only the name of a file is taken from an event. The store reports its version, and the ledger decides whether it is loaded.
//! Any step can be interrupted and repeated by another leader.

mod alerts;
mod baseline;
mod batch_result;
mod batching;
pub(crate) mod bound;
pub(crate) mod driver;
pub(crate) mod events;
mod inspection;
pub(crate) mod intake;
mod ledger_status;
mod lister;
pub(crate) mod listing;
mod loader;
mod selection;
mod transitions;
