//! Items of released versions, kept so that programs which name them still compile.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_ast {
    #[deprecated(since = "0.3.0", note = "use `GrantsFilter`")]
    pub use crate::ast::GrantsFilter as GrantsShown;
}

pub mod in_script {
    #[deprecated(since = "0.3.0", note = "use `position_of_name`")]
    pub use crate::script::position_of_name as place_of_name;
    #[deprecated(since = "0.3.0", note = "use `split_script_with_positions`")]
    pub use crate::script::split_script_with_positions as split_script_with_places;
}
