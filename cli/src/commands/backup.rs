//! `stevedore backup`: backs up the catalog and ledger of a running cluster to its warehouse or a local directory.

use std::io::Write;
use std::path::{Path, PathBuf};

use chrono::DateTime;
use clap::{Args, Subcommand};
use stevedore_proto::v1;
use stevedore_proto::v1::create_backup_response::Part;
use stevedore_status::error_of_status;
use stevedore_types::local_file::NewFile;
use stevedore_types::{Error, Result};
use tonic::Streaming;

use super::server::AddressArgs;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Write the backup to this local directory instead of the warehouse.
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
    #[command(flatten)]
    server: AddressArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// List the backups in the warehouse.
    List {
        #[command(flatten)]
        server: AddressArgs,
    },
}

pub(super) async fn run(args: BackupArgs) -> Result<()> {
    if let Some(BackupCommand::List { server }) = args.command {
        return list(&server).await;
    }
    let client = args.server.connect().await?;
    let request = v1::CreateBackupRequest { download: args.to.is_some() };
    let answer = client.admin().create_backup(request).await.map_err(|status| error_of_status(&status))?;
    let parts = answer.into_inner();
    let backup = match &args.to {
        Some(folder) => download(parts, folder).await?,
        None => last(parts).await?,
    };
    let place = match &args.to {
        Some(folder) => folder.join(&backup.name).display().to_string(),
        None => backup.uri,
    };
    println!("{place} ({} bytes)", backup.size);
    if !backup.note.is_empty() {
        eprintln!("note: {}", backup.note);
    }
    Ok(())
}

fn cut_off() -> Error {
    Error::unavailable("the backup was not received completely").retryable(true)
}

async fn next(parts: &mut Streaming<v1::CreateBackupResponse>) -> Result<Option<Part>> {
    let answer = parts.message().await.map_err(|status| error_of_status(&status))?;
    Ok(answer.and_then(|answer| answer.part))
}

async fn last(mut parts: Streaming<v1::CreateBackupResponse>) -> Result<v1::Backup> {
    match next(&mut parts).await? {
        Some(Part::Backup(backup)) => Ok(backup),
        _ => Err(cut_off()),
    }
}

/// Downloads a backup into a directory. The file gets its final name only when it is complete.
async fn download(mut parts: Streaming<v1::CreateBackupResponse>, folder: &Path) -> Result<v1::Backup> {
    let failed = |e: std::io::Error| Error::from(e).context(format!("writing to '{}'", folder.display()));
    let Some(Part::Backup(begun)) = next(&mut parts).await? else { return Err(cut_off()) };
    // The name comes from the server and is used as a local path.
    if begun.name.contains(['/', '\\']) || begun.name.starts_with('.') {
        return Err(Error::bad_data(format!("'{}' is not a valid backup name", begun.name)));
    }
    tokio::fs::create_dir_all(folder).await.map_err(failed)?;
    let mut file = NewFile::create(&folder.join(&begun.name))?;
    let mut size = 0;
    let backup = loop {
        match next(&mut parts).await? {
            Some(Part::Data(data)) => {
                file.write_all(&data).map_err(failed)?;
                size += data.len() as u64;
            }
            Some(Part::Backup(backup)) if backup.size == size => break backup,
            _ => return Err(cut_off()),
        }
    };
    file.finish()?;
    Ok(backup)
}

async fn list(server: &AddressArgs) -> Result<()> {
    let client = server.connect().await?;
    let answer = client.admin().list_backups(v1::ListBackupsRequest {}).await;
    let backups = answer.map_err(|status| error_of_status(&status))?.into_inner().backups;
    if backups.is_empty() {
        println!("There are no backups. Run `stevedore backup` to create one.");
    }
    for backup in backups {
        let made = DateTime::from_timestamp_millis(backup.created_on_ms).unwrap_or_default();
        println!("{}  {:>12} bytes  {}", made.format("%Y-%m-%d %H:%M:%S"), backup.size, backup.name);
    }
    Ok(())
}
