//! Sends problems to the webhooks of integrations: at least once, and subject to the egress policy.
//!
//! A message stays in the `backlog` until a webhook accepts it, or it is discarded. The leader's `deliverer` gives each webhook a
//! `lane`, which decides what to try next. Lanes are only in memory, so a new leader tries everything again.

mod backlog;
mod deliverer;
mod lane;
mod message;
pub mod options;
mod problem_messages;
mod request;
mod response;
mod template;
mod test_message;

pub use self::deliverer::deliver;
pub use self::message::timestamp;
pub use self::response::Reply;
pub use self::template::has_any_placeholder;
pub use self::test_message::send_test;
