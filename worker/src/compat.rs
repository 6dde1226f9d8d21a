//! Items of released versions, kept so that programs which name them still compile.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_root {
    #[deprecated(since = "0.3.0", note = "use `health`")]
    pub mod condition {
        #[deprecated(since = "0.3.0", note = "use `WorkerHealth`")]
        pub use crate::health::WorkerHealth as Condition;
        pub use crate::health::*;
    }
}

pub mod in_query {
    #[deprecated(since = "0.3.0", note = "use `query::scans::stage_scan`")]
    pub use crate::query::scans::stage_scan;
    #[deprecated(since = "0.3.0", note = "use `query::scans::table_scan`")]
    pub use crate::query::scans::table_scan;
}

pub mod in_session {
    #[deprecated(since = "0.3.0", note = "use `SessionStatus`")]
    pub use crate::session::SessionStatus as Standing;
}

pub mod in_transform {
    #[deprecated(since = "0.3.0", note = "use `HivePartitions`")]
    pub use crate::transform::HivePartitions as Folders;
}
