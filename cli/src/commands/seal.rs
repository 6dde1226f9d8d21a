//! `stevedore seal`: shows and rotates the keys that encrypt a cluster's secrets.

use std::time::{Duration, Instant};

use chrono::DateTime;
use clap::{Args, Subcommand};
use stevedore_proto::v1;
use stevedore_status::error_of_status;
use stevedore_types::{Error, Result};

use super::server::AddressArgs;
use crate::client::Client;

/// How often to check the leader's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long to keep retrying while no server responds.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(super) struct SealArgs {
    #[command(subcommand)]
    command: SealCommand,
}

#[derive(Debug, Subcommand)]
enum SealCommand {
    /// Show which keys each coordinator has and what each key encrypts.
    Status {
        #[command(flatten)]
        server: AddressArgs,
    },
    /// Re-encrypt all secrets with the coordinators' newest key, and wait until no older key is needed.
    Rotate {
        #[command(flatten)]
        server: AddressArgs,
    },
}

pub(super) async fn run(args: SealArgs) -> Result<()> {
    match args.command {
        SealCommand::Status { server } => {
            print!("{}", described(&status(&server.connect().await?).await?));
            Ok(())
        }
        SealCommand::Rotate { server } => rotate(&server).await,
    }
}

async fn status(client: &Client) -> Result<v1::SealingStatusResponse> {
    let answer = client.admin().sealing_status(v1::SealingStatusRequest {}).await;
    Ok(answer.map_err(|status| error_of_status(&status))?.into_inner())
}

async fn rotate(server: &AddressArgs) -> Result<()> {
    let client = server.connect().await?;
    let answer = client.admin().rotate_sealing_key(v1::RotateSealingKeyRequest {}).await;
    let begun = answer.map_err(|status| error_of_status(&status))?.into_inner();
    println!(
        "Key {} is now active. Re-encrypting existing secrets; you can safely interrupt this command.",
        begun.key_id
    );
    let mut told = String::new();
    let mut heard = Instant::now();
    loop {
        let status = match status(&client).await {
            // The leader may have just failed. Its successor continues the rotation.
            Err(error) if error.is_retryable() && heard.elapsed() < TIMEOUT => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            status => status?,
        };
        heard = Instant::now();
        let waits_for = left(&status)?;
        if waits_for.is_empty() {
            print!("{}", done(&status, &begun.key_file));
            return Ok(());
        }
        if waits_for != told {
            println!("{waits_for}");
            told = waits_for;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn older(status: &v1::SealingStatusResponse) -> impl Iterator<Item = &v1::SealingKeyStatus> {
    status.keys.iter().filter(|key| key.key_id != status.key_id)
}

fn joined<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    Vec::from_iter(words).join(", ")
}

/// Describes what still needs an older key. Returns an empty string if nothing does.
fn left(status: &v1::SealingStatusResponse) -> Result<String> {
    let needed = || older(status).filter(|key| key.needed);
    if let Some(key) = needed().find(|key| !key.lost.is_empty()) {
        return Err(Error::not_found(format!(
            "no coordinator has key {}, which encrypts the secrets of {}",
            key.key_id,
            joined(key.lost.iter().map(String::as_str))
        ))
        .hint("add that key to the coordinators, or recreate these objects with CREATE OR REPLACE"));
    }
    let jobs: u32 = needed().map(|key| key.jobs).sum();
    let secrets: u32 = needed().map(|key| key.secrets).sum();
    Ok(match needed().next() {
        None => String::new(),
        Some(_) if secrets > 0 => "Re-encrypting secrets.".to_owned(),
        Some(_) if jobs > 0 => format!("Waiting for running jobs that have their own secrets: {jobs}"),
        Some(_) => "Waiting for statements in progress.".to_owned(),
    })
}

fn time(ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(ms).unwrap_or_default();
    time.format("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// Returns the operator's remaining steps once no secret needs an older key.
fn done(status: &v1::SealingStatusResponse, key_file: &str) -> String {
    let ids = joined(older(status).map(|key| key.key_id.as_str()));
    let mut text = match key_file {
        "" => format!("No secret needs key {ids} any more: restart the coordinators without it.\n"),
        file => format!("No secret needs key {ids} any more. It remains in '{file}', after the new key.\n"),
    };
    text += &format!(
        "Backups made before {} can be decrypted only with that key: keep a copy.\n",
        time(status.since_ms)
    );
    if status.sessions_end_ms > 0 && key_file.is_empty() {
        text += &format!(
            "If you remove it before {}, clients that have been idle since the rotation must sign in again.\n",
            time(status.sessions_end_ms)
        );
    }
    text
}

fn described(status: &v1::SealingStatusResponse) -> String {
    let mut text = format!("{:<10} {:>7} {:>5}\n", "key", "secrets", "jobs");
    for key in &status.keys {
        let state = match () {
            () if key.key_id == status.key_id && status.since_ms == 0 => "active".to_owned(),
            () if key.key_id == status.key_id => format!("active since {}", time(status.since_ms)),
            () if !key.lost.is_empty() => {
                format!("missing on all coordinators: {}", joined(key.lost.iter().map(String::as_str)))
            }
            () if key.needed => "still needed".to_owned(),
            () => "needed only for older backups".to_owned(),
        };
        text += &format!("{:<10} {:>7} {:>5}  {state}\n", key.key_id, key.secrets, key.jobs);
    }
    text += &format!("\n{:<24} keys, newest first\n", "coordinator");
    for one in &status.coordinators {
        let keys = match one.reachable {
            true => one.key_ids.join(", "),
            false => "unreachable".to_owned(),
        };
        text += &format!("{:<24} {keys}\n", one.name);
    }
    text
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn key(id: &str, secrets: u32, jobs: u32, needed: bool) -> v1::SealingKeyStatus {
        v1::SealingKeyStatus { key_id: id.to_owned(), secrets, jobs, needed, lost: Vec::new() }
    }

    fn of(old: v1::SealingKeyStatus) -> v1::SealingStatusResponse {
        let coordinators = vec![
            v1::CoordinatorKeys {
                name: "a".into(),
                reachable: true,
                key_ids: vec!["new".into(), "old".into()],
            },
            v1::CoordinatorKeys { name: "b".into(), ..Default::default() },
        ];
        v1::SealingStatusResponse {
            key_id: "new".into(),
            since_ms: 1_000,
            keys: vec![key("new", 2, 0, true), old],
            coordinators,
            sessions_end_ms: 0,
        }
    }

    #[test]
    fn an_operator_reads_what_older_keys_are_needed_for() {
        assert!(left(&of(key("old", 1, 1, true))).unwrap().contains("Re-encrypting secrets"));
        assert!(left(&of(key("old", 0, 3, true))).unwrap().ends_with(": 3"));
        assert!(left(&of(key("old", 0, 0, true))).unwrap().contains("statements in progress"));
        assert_eq!(left(&of(key("old", 0, 0, false))).unwrap(), "");
        let lost = v1::SealingKeyStatus { lost: vec!["connection 'c'".into()], ..key("old", 1, 0, true) };
        let told = left(&of(lost.clone())).unwrap_err().to_string();
        assert!(told.contains("no coordinator has key old") && told.contains("connection 'c'"), "{told}");
        assert!(described(&of(lost)).contains("missing on all coordinators: connection 'c'"));

        let finished = of(key("old", 0, 0, false));
        let text = described(&finished);
        assert!(
            text.contains("active since 1970-01-01 00:00:01 UTC")
                && text.contains("needed only for older backups"),
            "{text}"
        );
        assert!(text.contains("new, old") && text.contains("unreachable"), "{text}");
        assert!(done(&finished, "").contains("key old any more: restart the coordinators without it"));
        assert!(done(&finished, "/d/sealing.key").contains("It remains in '/d/sealing.key'"));
    }
}
