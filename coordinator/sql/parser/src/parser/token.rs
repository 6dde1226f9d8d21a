//! Access tokens of users.

use std::time::Duration;

use stevedore_types::{Error, Result};

use crate::ast::{CreateToken, Statement};
use crate::syntax::Parser;

const OPTIONS: &str = "EXPIRES_IN = '90 days' and COMMENT = '…'";
/// Duration units, in seconds. Months are not included because their length varies.
const UNITS: [(&str, u64); 5] =
    [("second", 1), ("minute", 60), ("hour", 3_600), ("day", 24 * 3_600), ("week", 7 * 24 * 3_600)];

/// Parses a duration such as `90 days`.
fn duration(text: &str) -> Option<Duration> {
    let text = text.trim().to_lowercase();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let unit = unit.trim();
    let unit = unit.strip_suffix('s').unwrap_or(unit);
    let (_, seconds) = UNITS.iter().find(|(name, _)| *name == unit)?;
    number.parse::<u64>().ok()?.checked_mul(*seconds).map(Duration::from_secs)
}

impl Parser<'_> {
    /// `[FOR [USER] name]`.
    pub(super) fn for_user(&mut self) -> Result<Option<String>> {
        if !self.eat_kw("FOR") {
            return Ok(None);
        }
        if self.rest().len() > 1 {
            self.eat_kw("USER");
        }
        self.user_name().map(Some)
    }

    /// After CREATE [OR REPLACE] TOKEN.
    pub(super) fn create_token(&mut self, or_replace: bool) -> Result<Statement> {
        let mode = self.create_mode(or_replace)?;
        let name = self.account_name("the name of a token")?;
        let user = self.for_user()?;
        let (mut lives_for, mut comment) = (None, None);
        while !self.at_end() {
            if !self.eat_sym(",") {
                self.eat_kw("WITH");
            }
            let token = self.peek();
            let option = self.name("EXPIRES_IN or COMMENT")?.text.to_ascii_uppercase();
            match option.as_str() {
                "EXPIRES_IN" => {
                    self.expect_equals()?;
                    let value = self.peek();
                    let text = self.string("the token's lifetime, as in '90 days'")?;
                    let parsed = duration(&text).ok_or_else(|| {
                        let error = Error::invalid(format!("'{text}' is not a valid duration"));
                        self.at_token(
                            error.hint("write seconds, minutes, hours, days or weeks: '90 days'"),
                            value,
                        )
                    })?;
                    self.once(&mut lives_for, parsed, &option, token)?;
                }
                // Snowflake's name for it.
                "DAYS_TO_EXPIRY" => {
                    self.expect_equals()?;
                    let days: u32 = self.number("a number of days")?;
                    let parsed = Duration::from_secs(u64::from(days) * 24 * 3_600);
                    self.once(&mut lives_for, parsed, "EXPIRES_IN", token)?;
                }
                "COMMENT" => {
                    self.expect_equals()?;
                    let text = self.string("a comment, in single quotes")?;
                    self.once(&mut comment, text, &option, token)?;
                }
                "ROLE_RESTRICTION" => {
                    let error = Error::not_supported_yet("tokens restricted to one role").hint(
                        "a token has all the privileges of its user: create a user with only that role for \
                         the program",
                    );
                    return Err(self.at_token(error, token));
                }
                _ => {
                    let error = Error::invalid(format!("unknown token option {option}"))
                        .hint(format!("options are {OPTIONS}"));
                    return Err(self.at_token(error, token));
                }
            }
        }
        let comment = comment.unwrap_or_default();
        Ok(Statement::CreateToken(Box::new(CreateToken { name, mode, user, lives_for, comment })))
    }

    /// After DROP TOKEN.
    pub(super) fn drop_token(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists();
        let name = self.account_name("the name of a token")?;
        Ok(Statement::DropToken { name, user: self.for_user()?, if_exists })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_a_number_and_a_unit() {
        for (text, seconds) in [("90 days", 90 * 86_400), ("1 Hour", 3_600), (" 2weeks ", 14 * 86_400)] {
            assert_eq!(duration(text), Some(Duration::from_secs(seconds)), "{text}");
        }
        for text in [
            "",
            "90",
            "days",
            "-1 day",
            "1 month",
            "1.5 days",
            "99999999999999999999 days",
            "9999999999999999 weeks",
        ] {
            assert_eq!(duration(text), None, "{text}");
        }
    }
}
