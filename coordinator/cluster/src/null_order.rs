//! The session setting that places NULL in an ORDER BY without NULLS FIRST or NULLS LAST.

pub const SETTING: &str = "default_order_by_null";

pub const DEFAULT: &str = "nulls_last_on_asc_first_on_desc";

/// The allowed values, which are case-insensitive.
pub const VALUES: [&str; 4] = ["nulls_first", "nulls_last", "nulls_first_on_asc_last_on_desc", DEFAULT];
