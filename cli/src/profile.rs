//! Profiles: the logins that `stevedore login` saves. Each is a file that only its owner can read.

use std::io::{ErrorKind, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use stevedore_types::local_file::{NewFile, create_private_directory};
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};

/// The profile that commands use if none is specified.
pub(crate) const DEFAULT_PROFILE: &str = "default";

/// A server and the credentials for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    /// The addresses, in the syntax of `--addr`.
    pub address: String,
    /// The CA of the servers' certificates. `None` means the system trust store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_ca: Option<PathBuf>,
    /// The user who signed in. May be `None` if an existing token was saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The name of the access token created for this profile. `None` if an existing token was saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_name: Option<String>,
    /// The access token.
    #[serde(serialize_with = "exposed", deserialize_with = "hidden")]
    pub token: Secret<String>,
}

fn exposed<S: Serializer>(token: &Secret<String>, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    serializer.serialize_str(token.expose())
}

fn hidden<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Secret<String>, D::Error> {
    String::deserialize(deserializer).map(Secret::new)
}

/// The profile directory of a local user.
#[derive(Debug, Clone)]
pub struct Profiles(PathBuf);

impl Profiles {
    pub fn new(folder: PathBuf) -> Self {
        Self(folder)
    }

    /// The current user's profiles, or `None` if they have no configuration directory.
    pub(crate) fn own() -> Option<Self> {
        let folder = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let config = folder("XDG_CONFIG_HOME").or_else(|| folder("HOME").map(|home| home.join(".config")))?;
        Some(Self::new(config.join("stevedore/profiles")))
    }

    /// The path of a profile's file.
    ///
    /// # Errors
    /// Invalid input, if the name is not valid.
    pub fn file(&self, name: &str) -> Result<PathBuf> {
        let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if name.is_empty() || name.len() > 64 || name.starts_with('.') || !name.chars().all(is_name) {
            return Err(Error::invalid(format!("'{}' is not a valid profile name", name.escape_debug()))
                .hint("use up to 64 letters, digits, '-', '_' and '.'"));
        }
        Ok(self.0.join(format!("{name}.toml")))
    }

    /// Reads a profile. Returns `None` if its file does not exist.
    ///
    /// # Errors
    /// Permission denied if other users can read the file; invalid input; I/O errors.
    pub fn load(&self, name: &str) -> Result<Option<Profile>> {
        let path = self.file(name)?;
        let about = |error: Error| error.context(format!("profile '{}'", path.display()));
        let mut file = match std::fs::File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file.map_err(|error| about(error.into()))?,
        };
        let mode = file.metadata().map_err(|error| about(error.into()))?.permissions().mode();
        if mode & 0o077 != 0 {
            return Err(about(Error::denied("other users of this machine can read its token").hint(
                format!(
                    "run chmod 600 '{}'; if the token may have been read, log out and log in again",
                    path.display()
                ),
            )));
        }
        let mut text = String::new();
        file.read_to_string(&mut text).map_err(|error| about(error.into()))?;
        // The full error would quote the line, which may contain the token.
        let profile = toml::from_str(&text).map_err(|error| about(Error::invalid(error.message())))?;
        Ok(Some(profile))
    }

    /// Writes a profile atomically and returns its path.
    pub(crate) fn save(&self, name: &str, profile: &Profile) -> Result<PathBuf> {
        let path = self.file(name)?;
        self.write(&path, profile).map_err(|error| error.context(format!("profile '{}'", path.display())))?;
        Ok(path)
    }

    fn write(&self, path: &Path, profile: &Profile) -> Result<()> {
        let text =
            toml::to_string(profile).map_err(|_| Error::internal("the profile cannot be written as TOML"))?;
        create_private_directory(&self.0)
            .map_err(|e| Error::from(e).context(format!("creating '{}'", self.0.display())))?;
        NewFile::create_private(path)?.finish_with(text)
    }

    /// Deletes a profile.
    pub fn remove(&self, name: &str) -> Result<()> {
        let path = self.file(name)?;
        std::fs::remove_file(&path)
            .map_err(|error| Error::from(error).context(format!("profile '{}'", path.display())))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_profile_is_its_owners_alone() {
        let folder = tempfile::tempdir().unwrap();
        let profiles = Profiles::new(folder.path().join("a/profiles"));
        assert_eq!(profiles.load("work").unwrap(), None);
        let profile = Profile {
            address: "grpc+tls://a:8900,b:8900".into(),
            tls_ca: Some("/ca.crt".into()),
            user: Some("ada".into()),
            token_name: None,
            token: Secret::new("hush".into()),
        };
        let path = profiles.save("work", &profile).unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&path), mode(path.parent().unwrap())), (0o600, 0o700));
        assert_eq!(profiles.load("work").unwrap(), Some(profile));

        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
        let error = profiles.load("work").unwrap_err().to_string();
        assert!(error.contains("can read its token") && error.contains("chmod 600"), "{error}");

        std::fs::write(&path, "address = 'a'\ntoken = \"hush\" x").unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
        let error = profiles.load("work").unwrap_err().to_string();
        assert!(error.contains("work.toml") && !error.contains("hush"), "{error}");
        profiles.remove("work").unwrap();
        assert_eq!(profiles.load("work").unwrap(), None);
        for bad in ["", "../x", ".x", "a/b", "a b"] {
            assert!(
                profiles.load(bad).unwrap_err().to_string().contains("not a valid profile name"),
                "{bad}"
            );
        }
    }
}
