//! A coordinator's sealing keys, either configured directly or printed by a command, such as a key service client.

use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::Duration;

use clap::Args;
use stevedore_storage::protect_local_path;
use stevedore_types::secret::SealingKey;
use stevedore_types::{Error, Result};
use tokio::process::Command;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of characters reported from the command's standard error.
const MAX_REPORTED: usize = 1_000;

#[derive(Debug, Args)]
pub(super) struct SealingKeyArgs {
    /// The key that encrypts secrets: 32 bytes in base64, the same on all coordinators. During a rotation, list several keys,
    /// newest first.
    #[arg(long, env = "STEVEDORE_SEALING_KEY", hide_env_values = true)]
    sealing_key: Option<String>,
    /// A shell command that prints the sealing key or keys, for example by calling a key management service.
    #[arg(long, env = "STEVEDORE_SEALING_KEY_COMMAND", conflicts_with = "sealing_key")]
    sealing_key_command: Option<String>,
}

impl SealingKeyArgs {
    /// Returns the keys as a string. These arguments take precedence over those from the configuration file.
    pub(super) async fn load(self, of_file: Self) -> Result<Option<String>> {
        let is_told = self.sealing_key.is_some() || self.sealing_key_command.is_some();
        match if is_told { self } else { of_file } {
            Self { sealing_key: Some(_), sealing_key_command: Some(_) } => {
                Err(Error::invalid("sealing_key and sealing_key_command cannot be used together"))
            }
            Self { sealing_key, sealing_key_command: None } => Ok(sealing_key),
            Self { sealing_key: None, sealing_key_command: Some(command) } => {
                files_named_by(&command).iter().for_each(|file| protect_local_path(file));
                let text = printed(&command, RESPONSE_TIMEOUT).await;
                text.map(Some).map_err(|e| e.context("sealing_key_command"))
            }
        }
    }

    /// Wraps the values from a configuration file.
    pub(super) fn of_file(sealing_key: Option<String>, sealing_key_command: Option<String>) -> Self {
        Self { sealing_key, sealing_key_command }
    }
}

/// The script that a command runs and the files that it reads, as in `cat key`, `kms --in=key` or `kms fileb://key`.
fn files_named_by(command: &str) -> Vec<PathBuf> {
    let words = shlex::split(command).unwrap_or_default();
    let parts = words.iter().flat_map(|word| word.split(['=', '<', '|', ';', '&', '(', ')']));
    let paths = parts.map(|part| part.split_once("://").map_or(part, |(_, path)| path));
    paths.map(PathBuf::from).filter(|path| path.is_file()).collect()
}

/// Runs a command with a shell or, where there is none, as in the container image, as a program with arguments.
async fn output(shell: &str, command: &str) -> Result<Output> {
    let run = |program: &str, arguments: &[String]| {
        Command::new(program).args(arguments).stdin(Stdio::null()).kill_on_drop(true).output()
    };
    match run(shell, &["-c".to_owned(), command.to_owned()]).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        output => return Ok(output?),
    }
    let words = shlex::split(command).filter(|_| !command.contains(['|', '&', ';', '<', '>', '$', '`']));
    let Some((program, arguments)) = words.as_deref().and_then(<[String]>::split_first) else {
        return Err(Error::invalid(
            "there is no shell, so the command must be one program with its arguments",
        )
        .hint("remove pipes, redirections and variables"));
    };
    run(program, arguments).await.map_err(|e| Error::from(e).context(format!("running '{program}'")))
}

/// Runs a command and returns the keys that it prints.
async fn printed(command: &str, patience: Duration) -> Result<String> {
    let output = tokio::time::timeout(patience, output("sh", command))
        .await
        .map_err(|_| Error::unavailable(format!("timed out after {} seconds", patience.as_secs())))??;
    // Standard output may contain part of a key, so it is never reported.
    let told: String = String::from_utf8_lossy(&output.stderr).trim().chars().take(MAX_REPORTED).collect();
    let told = if told.is_empty() { "no error output".to_owned() } else { told };
    if !output.status.success() {
        return Err(Error::unavailable(format!("failed ({}): {told}", output.status)));
    }
    let text = String::from_utf8(output.stdout).unwrap_or_default();
    SealingKey::all_from_text(&text)
        .map_err(|e| e.context(format!("the output is not a valid key ({told})")))?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    async fn failure(command: &str) -> String {
        printed(command, Duration::from_secs(1)).await.unwrap_err().to_string()
    }

    #[test]
    fn the_files_of_a_command_are_found_among_its_words() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for command in
            ["cat 'KEY'", "base64 <KEY|head", "kms --in=KEY /", "kms --blob fileb://KEY", "echo $(cat KEY)"]
        {
            let command = command.replace("KEY", file.path().to_str().unwrap());
            assert_eq!(files_named_by(&command), [file.path()], "{command}");
        }
    }

    #[tokio::test]
    async fn without_a_shell_a_program_runs_directly() {
        let run = async |command| output("no-such-shell", command).await;
        assert_eq!(run("echo 'a  b' c").await.unwrap().stdout, b"a  b c\n");
        assert!(run("echo a | cat").await.unwrap_err().to_string().contains("no shell"));
        assert!(run("no-such-program").await.unwrap_err().to_string().contains("'no-such-program'"));
    }

    #[tokio::test]
    async fn a_command_prints_the_key_or_says_why_not() {
        let key = SealingKey::generate_text().expose().clone();
        let args = |key: Option<&str>, command: Option<String>| {
            SealingKeyArgs::of_file(key.map(str::to_owned), command)
        };
        let none = || args(None, None);
        let told = args(None, Some(format!("echo {key}"))).load(args(Some("of the file"), None)).await;
        assert_eq!(told.unwrap().unwrap().trim(), key);
        assert_eq!(none().load(args(Some("of the file"), None)).await.unwrap().unwrap(), "of the file");
        assert_eq!(none().load(none()).await.unwrap(), None);
        assert!(none().load(args(Some("a"), Some("b".to_owned()))).await.is_err());

        let told = failure("echo no such key >&2; echo s3cr3t; exit 3").await;
        assert!(told.contains("no such key") && told.contains('3') && !told.contains("s3cr3t"), "{told}");
        let told = failure("echo s3cr3t; echo wrong region >&2").await;
        assert!(told.contains("wrong region") && !told.contains("s3cr3t"), "{told}");
        assert!(failure("true").await.contains("is empty"));
        assert!(failure("exec sleep 60").await.contains("timed out after 1 seconds"));
    }
}
