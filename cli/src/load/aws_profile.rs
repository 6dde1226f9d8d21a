//! Asks the `aws` program for the keys and settings of the user's profile, whether they come from a file, SSO or a role.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde::Deserialize;
use stevedore_types::{Error, Result};

use super::environment::Environment;

/// `aws` takes about a second to start, and a load of many tables asks for each. It renews keys long before they expire.
const REUSED_FOR: Duration = Duration::from_secs(60);
const MAX_MESSAGE_CHARS: usize = 400;
const NEEDS_PROGRAM: &str =
    "install version 2.9 or later of the AWS CLI, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/// It contains secrets, so it does not implement `Debug`.
#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Profile {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
    expiration: Option<String>,
    #[serde(skip)]
    region: Option<String>,
    #[serde(skip)]
    endpoint_url: Option<String>,
}

/// The profile that a variable selects.
pub(super) fn selected_name(environment: Environment<'_>) -> Option<String> {
    ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"].into_iter().filter_map(environment).find(|name| !name.is_empty())
}

/// The profile that `aws` would use. `None` if the user has not configured it.
pub(super) fn name(environment: Environment<'_>) -> Option<String> {
    let files = [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")];
    let has_file = files.into_iter().any(|(variable, file)| {
        let path = environment(variable).or_else(|| Some(format!("{}/.aws/{file}", environment("HOME")?)));
        path.is_some_and(|path| Path::new(&path).is_file())
    });
    selected_name(environment).or_else(|| has_file.then(|| "default".to_owned()))
}

/// Whether the profile is for another service than AWS. Blocks, but asks for no keys.
pub(super) fn has_endpoint() -> bool {
    static HAS_ENDPOINT: LazyLock<bool> = LazyLock::new(|| {
        configure(&["get", "endpoint_url"]).is_ok_and(|url| url.is_some_and(|url| !url.is_empty()))
    });
    *HAS_ENDPOINT
}

impl Profile {
    /// Blocks, also while `aws` asks for an MFA code on the terminal.
    pub(super) fn fetch() -> Result<Self> {
        static LAST: Mutex<Option<(Instant, Result<Profile>)>> = Mutex::new(None);
        let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((time, profile)) = &*last
            && time.elapsed() < REUSED_FOR
        {
            return profile.clone();
        }
        let profile = Self::from_program(&configure);
        *last = Some((Instant::now(), profile.clone()));
        profile
    }

    /// `configure` is like [`configure`].
    fn from_program(configure: &dyn Fn(&[&str]) -> Result<Option<String>>) -> Result<Self> {
        // `aws` fails if the setting is missing.
        let setting = |name| configure(&["get", name]).ok().flatten().filter(|value| !value.is_empty());
        let keys = match configure(&["export-credentials", "--format", "process"])? {
            // The parser's message may quote a key.
            Some(json) => serde_json::from_str(&json)
                .map_err(|_| Error::invalid("`aws configure export-credentials` returned no keys"))?,
            // Older versions can show only the keys that are written in the profile.
            None => {
                match (setting("aws_access_key_id"), setting("aws_secret_access_key"), setting("role_arn")) {
                    (Some(access_key_id), Some(secret_access_key), None) => Self {
                        access_key_id,
                        secret_access_key,
                        session_token: setting("aws_session_token"),
                        ..Self::default()
                    },
                    _ => {
                        return Err(Error::invalid("this version of `aws` cannot export the keys")
                            .hint(NEEDS_PROGRAM));
                    }
                }
            }
        };
        Ok(Self { region: setting("region"), endpoint_url: setting("endpoint_url"), ..keys })
    }

    pub(super) fn expires(&self) -> bool {
        self.session_token.is_some() || self.expiration.is_some()
    }

    /// The value of a standard variable for someone who uses this profile. The environment's region and endpoint win.
    pub(super) fn variable(&self, name: &str, environment: Environment<'_>) -> Option<String> {
        let own = environment(name).filter(|value| !value.is_empty());
        match name {
            "AWS_ACCESS_KEY_ID" => Some(self.access_key_id.clone()),
            "AWS_SECRET_ACCESS_KEY" => Some(self.secret_access_key.clone()),
            "AWS_SESSION_TOKEN" => self.session_token.clone(),
            "AWS_DEFAULT_REGION" => own.or_else(|| self.region.clone()),
            "AWS_ENDPOINT_URL" => own.or_else(|| self.endpoint_url.clone()),
            _ => own,
        }
    }
}

/// Runs `aws configure`. Returns `None` if its version lacks the subcommand.
fn configure(arguments: &[&str]) -> Result<Option<String>> {
    let output = Command::new("aws")
        .arg("configure")
        .args(arguments)
        .env("AWS_CLI_AUTO_PROMPT", "off")
        .stdin(Stdio::null())
        .output()
        .map_err(|error| Error::invalid(format!("cannot run `aws`: {error}")).hint(NEEDS_PROGRAM))?;
    if output.status.success() {
        return Ok(Some(String::from_utf8_lossy(&output.stdout).trim().to_owned()));
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    if stderr.contains("Invalid choice") {
        return Ok(None);
    }
    // A usage error follows the usage text.
    let reason =
        stderr.rsplit("aws: ").next().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    let reason = reason.trim_start_matches("[ERROR]: ").trim_end_matches('.');
    let error = Error::invalid(format!("`aws` failed: {reason:.MAX_MESSAGE_CHARS$}"));
    // Some of its messages about an SSO token name no remedy.
    Err(if reason.contains("Token") { error.hint("for SSO, run `aws sso login`") } else { error })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Each answer follows the subcommand or setting that returns it. Without `export-credentials`, this is version 1.
    fn profile(answers: &[(&str, &str)]) -> Result<Profile> {
        Profile::from_program(&|arguments| {
            let answer = answers.iter().find(|(word, _)| arguments.contains(word));
            Ok(answer.map(|(_, text)| (*text).to_owned()))
        })
    }

    #[test]
    fn the_environment_overrides_the_settings_of_a_profile_but_adds_no_token() {
        let keys = r#"{"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "key"}"#;
        let profile =
            profile(&[("export-credentials", keys), ("region", "r"), ("endpoint_url", "e")]).unwrap();
        assert!(!profile.expires());
        let names = ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL"];
        for (own, expected) in [(None, ["id", "", "r", "e"]), (Some("own"), ["id", "", "own", "own"])] {
            let values =
                names.map(|name| profile.variable(name, &|_| own.map(str::to_owned)).unwrap_or_default());
            assert_eq!(values, expected);
        }
    }

    #[test]
    fn version_1_supplies_only_the_keys_in_a_file() {
        let keys = [("aws_access_key_id", "id"), ("aws_secret_access_key", "key")];
        assert!(!profile(&keys).unwrap().expires());
        assert!(profile(&[keys[0], keys[1], ("aws_session_token", "t")]).unwrap().expires());
        for answers in [&[][..], &[keys[0], keys[1], ("role_arn", "arn")]] {
            assert_eq!(profile(answers).err().unwrap().hint_text(), Some(NEEDS_PROGRAM));
        }
    }

    #[test]
    fn unexpected_output_is_not_quoted() {
        let error = profile(&[("export-credentials", "\"hush\"")]).err().unwrap().to_string();
        assert!(error.contains("returned no keys") && !error.contains("hush"), "{error}");
    }
}
