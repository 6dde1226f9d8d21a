//! Restrictions on callers that did not sign in as the user. A program with a user's access token, or a task of that user,
//! cannot change the user's credentials. Otherwise a leaked token could be used to keep access after it ends.
//!
//! An administrator's token can still manage other users, because the command line has no other credential after `stevedore
//! login`.

use stevedore_parser::ast::{CreateMode, Statement};
use stevedore_state::accounts::{Identity, Principal};
use stevedore_types::{Error, Result};

/// Rejects a statement that requires signing in with a password.
///
/// # Errors
/// Permission denied.
pub(crate) fn check(who: &Identity, name: &str, statement: &Statement) -> Result<()> {
    let by = match &who.principal {
        Principal::User(_) if !who.by_token => return Ok(()),
        Principal::User(_) => "an access token",
        Principal::Owner(_) | Principal::Nobody => "a task",
    };
    let is_own = |user: Option<&String>| user.is_none_or(|user| user == name);
    let what = match statement {
        Statement::CreateToken(_) => "create tokens",
        Statement::AlterUser(alter) if alter.identified.is_some() && is_own(alter.name.as_ref()) => {
            "change the password of its own user"
        }
        Statement::CreateUser(create)
            if create.mode == CreateMode::OrReplace && is_own(Some(&create.name)) =>
        {
            "replace its own user"
        }
        Statement::WithSettings { settings: _, statement } => return check(who, name, statement),
        _ => return Ok(()),
    };
    Err(Error::denied(format!("{by} cannot {what}")).hint("sign in with the user's password to do that"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_state::accounts::Grantee;

    use super::*;

    #[test]
    fn changing_credentials_requires_a_direct_sign_in() {
        let ada = Principal::User("ada".into());
        let by = |principal: &Principal, by_token, sql: &str| {
            let who = Identity { principal: principal.clone(), by_token, ..Identity::default() };
            check(&who, "ada", &stevedore_parser::parse(sql).unwrap()).map_err(|error| error.to_string())
        };
        let task = Principal::Owner(Grantee::User("ada".into()));
        for sql in [
            "CREATE TOKEN t",
            "CREATE TOKEN t FOR USER bob",
            "SETTINGS (timezone = 'UTC') CREATE TOKEN t",
            "ALTER USER USER() IDENTIFIED BY 'a-password'",
            "ALTER USER ada IDENTIFIED BY 'a-password'",
            "CREATE OR REPLACE USER ada IDENTIFIED BY 'a-password'",
        ] {
            assert_eq!(by(&ada, false, sql), Ok(()), "{sql}");
            assert!(by(&ada, true, sql).unwrap_err().starts_with("an access token cannot "), "{sql}");
            assert!(by(&task, false, sql).unwrap_err().starts_with("a task cannot "), "{sql}");
        }
        for sql in ["SELECT 1", "DROP TOKEN t", "SHOW TOKENS", "ALTER USER bob IDENTIFIED BY 'a-password'"] {
            assert_eq!(by(&ada, true, sql), Ok(()), "{sql}");
        }
    }
}
