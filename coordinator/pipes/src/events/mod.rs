//! Receives the events of stores, from queues and webhooks, and passes their files to the pipes.
//!
//! Takes only a bucket and a key from an event, and never fetches a URL that it names. A message is acknowledged only after its
//! files are durably pending, so every failure leads to another delivery. Messages that announce no file of a pipe are counted
//! and acknowledged.

mod health;
mod inbox;
mod parse;
mod receiver;
mod supervisor;

pub use self::inbox::Inbox;
pub use self::parse::parse;
pub use self::supervisor::open_queue;
pub(crate) use self::supervisor::receive;
