//! Handles JSON fields that first appear beyond the sample that a new table was created from.
//!
//! Such a field fails the COPY, just like a value of a different type, and the table is then recreated from all records.

use stevedore_sql::load::FormatOptions;
use stevedore_types::{ErrorKind, Result};

const NAME: &str = "ERROR_ON_UNKNOWN_FIELD";
const OPTION: &str = " ERROR_ON_UNKNOWN_FIELD = TRUE";

/// Returns the text to append to the format options. `is_sampled` means that the table is created from a sample.
pub(super) fn option(format: &FormatOptions, is_sampled: bool) -> &'static str {
    if is_sampled && format.kind.is_json() && !format.shown().contains(NAME) { OPTION } else { "" }
}

/// Returns the COPY without the option, if a cluster with older members rejected it.
pub(super) fn for_older_cluster(copy: &str, ended: &Result<()>) -> Option<String> {
    let error = ended.as_ref().err()?;
    let is_refused = match error.kind() {
        ErrorKind::InvalidInput => error.message().contains(NAME),
        ErrorKind::Unsupported => error.message().contains("is new in Stevedore"),
        _ => false,
    };
    let (before, after) = copy.rsplit_once(OPTION).filter(|_| is_refused)?;
    Some(format!("{before}{after}"))
}

#[cfg(test)]
mod tests {
    use stevedore_types::Error;

    use super::*;

    #[test]
    fn only_a_refusal_of_the_option_removes_it() {
        let copy = format!("COPY INTO t FROM @s FILE_FORMAT = (TYPE = JSON{OPTION})");
        let refused = Err(Error::invalid(format!("JSON files have no option {NAME}")));
        let plain = "COPY INTO t FROM @s FILE_FORMAT = (TYPE = JSON)";
        assert_eq!(for_older_cluster(&copy, &refused).as_deref(), Some(plain));
        assert_eq!(for_older_cluster(plain, &refused), None);
        assert_eq!(for_older_cluster(&copy, &Err(Error::bad_data("field 'x' matches no column"))), None);
    }
}
