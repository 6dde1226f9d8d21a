//! `stevedore login` and `stevedore logout`: manage this machine's access token, which is stored in a profile.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use stevedore_parser::quote::literal;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, ErrorKind, Result};

use super::account::{AccountArgs, secret_in};
use super::server::{ServerAddress, connect_as};
use crate::client::{Client, single_value};
use crate::profile::{DEFAULT_PROFILE, Profile, Profiles};

#[derive(Debug, Args)]
pub(super) struct LoginArgs {
    /// The server address [env: STEVEDORE_ADDR] [default: grpc://127.0.0.1:8900]
    #[arg(long)]
    addr: Option<String>,
    /// A PEM file with the server's CA [env: STEVEDORE_TLS_CA] [default: the system trust store]
    #[arg(long)]
    tls_ca: Option<PathBuf>,
    #[command(flatten)]
    account: AccountArgs,
    /// Save the access token from this file instead of creating one. Use - for standard input.
    #[arg(long, conflicts_with_all = ["password_file", "expires_in"])]
    token_file: Option<PathBuf>,
    /// How long the new token is valid, such as '30 days' [default: 90 days]
    #[arg(long)]
    expires_in: Option<String>,
    /// The profile to save the login in. Commands that specify no server use 'default'.
    #[arg(long, default_value = DEFAULT_PROFILE)]
    profile: String,
}

#[derive(Debug, Args)]
pub(super) struct LogoutArgs {
    /// The profile to delete.
    #[arg(long, default_value = DEFAULT_PROFILE)]
    profile: String,
    /// Delete the profile without contacting the server. Its token remains valid.
    #[arg(long)]
    offline: bool,
}

fn profiles() -> Result<Profiles> {
    Profiles::own().ok_or_else(|| {
        Error::invalid("cannot determine the directory for profiles")
            .hint("set HOME or XDG_CONFIG_HOME to a directory")
    })
}

/// Names a profile's token after the local user and host.
fn token_name(profile: &str) -> String {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let user = variable("USER").or_else(|| variable("LOGNAME")).unwrap_or_else(|| "somebody".to_owned());
    let host = stevedore_server::platform::host_name();
    let host = host.or_else(|| variable("HOSTNAME")).unwrap_or_else(|| "localhost".to_owned());
    match profile {
        DEFAULT_PROFILE => format!("{user}@{host}"),
        other => format!("{user}@{host}/{other}"),
    }
}

fn print_line(text: &str) -> Result<()> {
    Ok(writeln!(std::io::stdout(), "{text}")?)
}

pub(super) async fn login(args: LoginArgs) -> Result<()> {
    let profiles = profiles()?;
    profiles.file(&args.profile)?;
    // An unreadable profile is overwritten.
    let before = profiles.load(&args.profile).unwrap_or_default();
    let mut place = ServerAddress::from_flags_or_env(args.addr.as_deref(), args.tls_ca.as_deref());
    // Later commands may run in a different working directory.
    place.tls_ca = place.tls_ca.map(std::path::absolute).transpose()?;
    let client = place.connect().await?;
    let profile = match &args.token_file {
        Some(file) => keep_token(&args.account, place, client, file).await?,
        None => make_token(&args, place, client).await?,
    };
    let path = profiles.save(&args.profile, &profile)?;
    let who = profile.user.as_deref().map_or_else(String::new, |user| format!(" as {user}"));
    print_line(&format!("signed in to {}{who}; token saved in '{}'", profile.address, path.display()))?;
    let of = |profile: &Profile| (profile.address.clone(), profile.user.clone(), profile.token_name.clone());
    match before.filter(|before| of(before) != of(&profile)) {
        Some(Profile { address, token_name: Some(name), .. }) => print_line(&format!(
            "token '{name}' from the previous login to {address} is still valid; use DROP TOKEN to revoke it"
        )),
        _ => Ok(()),
    }
}

async fn keep_token(
    account: &AccountArgs,
    place: ServerAddress,
    client: Client,
    file: &Path,
) -> Result<Profile> {
    let token = match file.to_str() {
        Some("-") => Secret::new(std::io::read_to_string(std::io::stdin())?.trim().to_owned()),
        _ => secret_in(file, "token file")?,
    };
    let user = account.user().map(str::to_owned);
    let client = match &user {
        Some(user) => client.sign_in(user, &token).await?,
        None => client.sign_in_with_token(&token).await?,
    };
    client.close().await;
    Ok(Profile { address: place.address, tls_ca: place.tls_ca, user, token_name: None, token })
}

async fn make_token(args: &LoginArgs, place: ServerAddress, client: Client) -> Result<Profile> {
    let (user, password) = args.account.asked()?;
    let client = client.sign_in(&user, &password).await?;
    let expires = args
        .expires_in
        .as_deref()
        .map_or_else(String::new, |text| format!(" EXPIRES_IN = {}", literal(text)));
    let name = token_name(&args.profile);
    let sql = format!("CREATE OR REPLACE TOKEN {}{expires} COMMENT = 'stevedore login'", literal(&name));
    let made = client.query(&sql).await;
    client.close().await;
    let made = made?;
    Ok(Profile {
        address: place.address,
        tls_ca: place.tls_ca,
        user: Some(single_value(&made, "user_name")?),
        token_name: Some(name),
        token: Secret::new(single_value(&made, "token_secret")?),
    })
}

pub(super) async fn logout(args: LogoutArgs) -> Result<()> {
    let profiles = profiles()?;
    let Some(profile) = profiles.load(&args.profile)? else {
        return Err(Error::not_found(format!("profile '{}' does not exist", args.profile))
            .hint("create it with stevedore login"));
    };
    let mut note = "";
    match &profile.token_name {
        Some(name) if !args.offline => match drop_token(&profile, name).await {
            Err(error) if error.kind() == ErrorKind::Unauthenticated => {
                note = "; its token was already invalid"
            }
            dropped => dropped.map_err(|error| {
                error.hint("the profile was kept; use --offline to delete it without revoking its token")
            })?,
        },
        _ => note = "; its token remains valid until it expires or is dropped",
    }
    profiles.remove(&args.profile)?;
    print_line(&format!("signed out of {}{note}", profile.address))
}

async fn drop_token(profile: &Profile, name: &str) -> Result<()> {
    let place = ServerAddress { address: profile.address.clone(), tls_ca: profile.tls_ca.clone() };
    let client = connect_as(profile, &place).await?;
    client.query(&format!("DROP TOKEN IF EXISTS {}", literal(name))).await.map(drop)
}
