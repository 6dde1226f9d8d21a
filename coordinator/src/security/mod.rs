//! Authentication, the audit log, and the encryption of secrets.

pub mod audit;
pub(crate) mod flight_tokens;
pub(crate) mod key_ring;
pub(crate) mod sealing;
pub mod sign_in;
