//! The `limit` and `page_token` of lists.

use std::str::FromStr;

use stevedore_types::{Error, Result};

const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1_000;

pub(super) fn page_limit(limit: Option<usize>) -> Result<usize> {
    match limit.unwrap_or(DEFAULT_LIMIT) {
        limit @ 1..=MAX_LIMIT => Ok(limit),
        other => Err(Error::invalid(format!("limit is {other}")).hint(format!("allowed: 1 to {MAX_LIMIT}"))),
    }
}

/// Parses a page token, or a part of one.
pub(super) fn parse_token<T: FromStr>(text: &str) -> Result<T> {
    text.parse().map_err(|_| {
        Error::invalid("page_token is not valid").hint("use the next_page_token of the previous page")
    })
}
