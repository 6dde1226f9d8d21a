//! Parses durations such as `5 SECOND`.

use stevedore_types::{Error, Result};

use super::Parser;
use crate::ast::{DURATION_UNITS, duration_text};

const MAX_DURATION_MS: u64 = 366 * 86_400_000;

impl Parser<'_> {
    /// Parses the value of an option: a whole number and a unit, in singular or plural. Zero needs no unit.
    pub(crate) fn duration_ms(&mut self, option: &str) -> Result<u64> {
        let token = self.peek();
        let count: u64 = self.number(&format!("a duration, as in {option} = 30 SECOND"))?;
        let unit =
            DURATION_UNITS.iter().find(|(name, _)| self.eat_kw(name) || self.eat_kw(&format!("{name}S")));
        match unit {
            None if count == 0 => Ok(0),
            None => {
                Err(self
                    .expected(&format!("the unit of {option} (MILLISECOND, SECOND, MINUTE, HOUR or DAY)")))
            }
            Some((name, ms)) => count.checked_mul(*ms).filter(|ms| *ms <= MAX_DURATION_MS).ok_or_else(|| {
                let max = duration_text(MAX_DURATION_MS);
                let error =
                    Error::invalid(format!("option {option} is {count} {name}; allowed: at most {max}"));
                self.at_token(error, token)
            }),
        }
    }
}
