//! Operations on the whole state of a cluster: backup, restore, relocation, and the rotation of sealing keys.

pub mod backup;
pub mod password_reset;
pub mod relocation;
pub mod restore;
pub mod sealing;
pub mod takeover;
