//! Authentication, the audit log, and the encryption of secrets.

pub mod audit;
pub mod flight_tokens;
pub mod key_ring;
pub mod sign_in;
