//! Items of released versions, kept so that programs which name them still compile.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_accounts {
    #[deprecated(since = "0.3.0", note = "use `Identity`")]
    pub use crate::accounts::Identity as Who;
    #[deprecated(since = "0.3.0", note = "use `MAX_LIFE_MS`")]
    pub use crate::accounts::MAX_LIFE_MS as LONGEST_LIFE_MS;
    #[deprecated(since = "0.3.0", note = "use `Requester`")]
    pub use crate::accounts::Requester as AskedBy;
}

pub mod in_jobs {
    #[deprecated(since = "0.2.0", note = "use `DataFiles`")]
    pub type DataFileCursor = (stevedore_types::ids::SliceIndex, u32);
}

pub mod in_sealing {
    #[deprecated(since = "0.3.0", note = "use `SecretLocation`")]
    pub use crate::sealing::SecretLocation as SecretPlace;
}

pub mod in_transactions {
    #[deprecated(since = "0.3.0", note = "use `MAX_OPEN`")]
    pub use crate::transactions::MAX_OPEN as MOST_OPEN;
    #[deprecated(since = "0.3.0", note = "use `MAX_STATEMENTS`")]
    pub use crate::transactions::MAX_STATEMENTS as MOST_STATEMENTS;
    #[deprecated(since = "0.3.0", note = "use `MAX_STREAMS`")]
    pub use crate::transactions::MAX_STREAMS as MOST_STREAMS;
    #[deprecated(since = "0.3.0", note = "use `MAX_TABLES`")]
    pub use crate::transactions::MAX_TABLES as MOST_TABLES;
}
