//! The issuer of tokens that users may show, by flag, variable or file.

use std::path::PathBuf;

use clap::Args;
use stevedore_coordinator::config::IssuerConfig;
use stevedore_types::{Error, Result};

use crate::config::IssuerFile;

const USER_CLAIM: &str = "sub";
const ROLES_CLAIM: &str = "groups";

#[derive(Debug, Args)]
pub(super) struct IssuerArgs {
    /// Let in users who show a token of this issuer (OpenID Connect), as in https://id.example.com/realms/company.
    #[arg(long, env = "STEVEDORE_ISSUER")]
    issuer: Option<String>,
    /// The audience that tokens for this cluster have.
    #[arg(long, env = "STEVEDORE_ISSUER_AUDIENCE")]
    issuer_audience: Option<String>,
    /// The claim that is the user's name (sub).
    #[arg(long, env = "STEVEDORE_ISSUER_USER_CLAIM")]
    issuer_user_claim: Option<String>,
    /// The claim that lists the user's groups (groups).
    #[arg(long, env = "STEVEDORE_ISSUER_ROLES_CLAIM")]
    issuer_roles_claim: Option<String>,
    /// The role that a group stands for, as in analysts=analyst. Repeat it for more.
    #[arg(
        long = "issuer-role",
        env = "STEVEDORE_ISSUER_ROLES",
        value_delimiter = ',',
        value_name = "GROUP=ROLE"
    )]
    issuer_roles: Vec<String>,
    /// A file with the issuer's keys (JWKS), where the issuer cannot be reached.
    #[arg(long, env = "STEVEDORE_ISSUER_JWKS_FILE")]
    issuer_jwks_file: Option<PathBuf>,
    /// CAs of the issuer's certificate (PEM), besides those that the machine trusts.
    #[arg(long, env = "STEVEDORE_ISSUER_CA")]
    issuer_ca: Option<PathBuf>,
}

impl IssuerArgs {
    /// The issuer, if one is named.
    pub(super) fn load(self, file: IssuerFile) -> Result<Option<IssuerConfig>> {
        let mut roles = file.roles;
        for pair in &self.issuer_roles {
            let (group, role) = pair.rsplit_once('=').ok_or_else(|| {
                Error::invalid(format!("invalid --issuer-role {pair}: expected GROUP=ROLE")).about(pair)
            })?;
            roles.insert(group.to_owned(), role.to_owned());
        }
        let audience = self.issuer_audience.or(file.audience);
        let Some(url) = self.issuer.or(file.url) else {
            return match audience.is_none() && roles.is_empty() {
                true => Ok(None),
                false => Err(Error::invalid("issuer options are set, but the issuer URL is not")
                    .hint("set url in [issuer], --issuer or STEVEDORE_ISSUER")),
            };
        };
        let audience = audience.ok_or_else(|| {
            Error::invalid("an issuer is set, but its audience is not").hint(
                "set audience in [issuer], --issuer-audience or STEVEDORE_ISSUER_AUDIENCE; without it, \
                 tokens for other services would be accepted",
            )
        })?;
        let roles_claim = self.issuer_roles_claim.or(file.roles_claim);
        if roles_claim.is_some() && roles.is_empty() {
            return Err(Error::invalid(
                "the issuer's roles claim is set, but no group is mapped to a role",
            )
            .hint("map groups to roles in [issuer.roles] or with --issuer-role GROUP=ROLE"));
        }
        Ok(Some(IssuerConfig {
            url,
            audience,
            user_claim: self.issuer_user_claim.or(file.user_claim).unwrap_or_else(|| USER_CLAIM.to_owned()),
            roles_claim: roles_claim.unwrap_or_else(|| ROLES_CLAIM.to_owned()),
            roles,
            jwks_file: self.issuer_jwks_file.or(file.jwks_file),
            ca: self.issuer_ca.or(file.ca),
        }))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use clap::FromArgMatches;

    use super::*;

    fn load(arguments: &[&str], file: &str) -> Result<Option<IssuerConfig>> {
        let command = IssuerArgs::augment_args(clap::Command::new("server"));
        let matches = command.get_matches_from([&["server"], arguments].concat());
        IssuerArgs::from_arg_matches(&matches).unwrap().load(toml::from_str(file).unwrap())
    }

    #[test]
    fn flags_override_the_file_and_add_groups() {
        let file = "url = 'https://a'\naudience = 'b'\n[roles]\nx = 'one'\ny = 'two'";
        let arguments = ["--issuer=https://c", "--issuer-role=y=three", "--issuer-role=a=b=four"];
        let issuer = load(&arguments, file).unwrap().unwrap();
        assert_eq!((issuer.url.as_str(), issuer.audience.as_str()), ("https://c", "b"));
        assert_eq!((issuer.user_claim.as_str(), issuer.roles_claim.as_str()), ("sub", "groups"));
        let roles = [("x", "one"), ("y", "three"), ("a=b", "four")];
        assert_eq!(issuer.roles, roles.map(|(group, role)| (group.to_owned(), role.to_owned())).into());
        assert_eq!(load(&[], "").unwrap(), None);
    }

    #[test]
    fn half_a_description_is_an_error() {
        for (arguments, text) in [
            (&["--issuer=https://a"][..], "which audience"),
            (&["--issuer-audience=a"], "its URL is not set"),
            (&["--issuer=a", "--issuer-audience=a", "--issuer-roles-claim=g"], "no group stands for a role"),
            (&["--issuer-role=a"], "GROUP=ROLE"),
        ] {
            let error = load(arguments, "").unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
        }
    }
}
