//! Options for the OpenID Connect issuer, from flags, environment variables or the configuration file.

use std::path::PathBuf;

use clap::Args;
use stevedore_cluster::config::IssuerConfig;
use stevedore_storage::protect_local_path;
use stevedore_types::{Error, Result};

use crate::config::IssuerFile;

const USER_CLAIM: &str = "sub";
const ROLES_CLAIM: &str = "groups";

#[derive(Debug, Args)]
pub(super) struct IssuerArgs {
    /// Accept tokens from this OpenID Connect issuer, such as https://id.example.com/realms/company.
    #[arg(long, env = "STEVEDORE_ISSUER")]
    issuer: Option<String>,
    /// The audience that tokens must have to be accepted by this cluster.
    #[arg(long, env = "STEVEDORE_ISSUER_AUDIENCE")]
    issuer_audience: Option<String>,
    /// The claim that contains the user name [default: sub]
    #[arg(long, env = "STEVEDORE_ISSUER_USER_CLAIM")]
    issuer_user_claim: Option<String>,
    /// The claim that lists the user's groups [default: groups]
    #[arg(long, env = "STEVEDORE_ISSUER_ROLES_CLAIM")]
    issuer_roles_claim: Option<String>,
    /// Map a group to a role, as in analysts=analyst. May be repeated.
    #[arg(
        long = "issuer-role",
        env = "STEVEDORE_ISSUER_ROLES",
        value_delimiter = ',',
        value_name = "GROUP=ROLE"
    )]
    issuer_roles: Vec<String>,
    /// A file with the issuer's signing keys (JWKS), for when the issuer is not reachable.
    #[arg(long, env = "STEVEDORE_ISSUER_JWKS_FILE")]
    issuer_jwks_file: Option<PathBuf>,
    /// Additional CAs to trust for the issuer's certificate (PEM).
    #[arg(long, env = "STEVEDORE_ISSUER_CA")]
    issuer_ca: Option<PathBuf>,
}

impl IssuerArgs {
    /// Returns the issuer's configuration, or `None` if no issuer is set.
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
            return Err(Error::invalid("the issuer's roles claim is set, but no group is mapped to a role")
                .hint("map groups to roles in [issuer.roles] or with --issuer-role GROUP=ROLE"));
        }
        let jwks_file = self.issuer_jwks_file.or(file.jwks_file);
        let ca = self.issuer_ca.or(file.ca);
        for path in jwks_file.iter().chain(&ca) {
            protect_local_path(path);
        }
        Ok(Some(IssuerConfig {
            url,
            audience,
            user_claim: self.issuer_user_claim.or(file.user_claim).unwrap_or_else(|| USER_CLAIM.to_owned()),
            roles_claim: roles_claim.unwrap_or_else(|| ROLES_CLAIM.to_owned()),
            roles,
            jwks_file,
            ca,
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
            (&["--issuer=https://a"][..], "its audience is not"),
            (&["--issuer-audience=a"], "the issuer URL is not"),
            (
                &["--issuer=a", "--issuer-audience=a", "--issuer-roles-claim=g"],
                "no group is mapped to a role",
            ),
            (&["--issuer-role=a"], "GROUP=ROLE"),
        ] {
            let error = load(arguments, "").unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
        }
    }
}
