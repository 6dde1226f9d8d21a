//! `stevedore restore`: creates the first coordinator of a new cluster from a backup of a lost one.

use std::path::Path;
use std::time::Duration;

use chrono::DateTime;
use clap::Args;
use stevedore_admin::restore::{
    BackupSource, FullReport, Options, Outcome, Progress, Report, RestoredTable, restore, store_keys,
};
use stevedore_types::Result;

use super::coordinator::{CoordinatorArgs, assemble};
use crate::instance::LOCAL_CLUSTER;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// A backup file, or the name of a backup in the warehouse [default: the newest in the warehouse]
    backup: Option<String>,
    /// Continue even if the outcome of a commit, the offset of a stream or some loaded files are unknown.
    #[arg(long)]
    accept_gaps: bool,
    /// Discard commits whose outcome is unknown. With --accept-gaps alone, they are kept.
    #[arg(long)]
    discard_unconfirmed: bool,
    /// Do nothing if the data directory already contains a store. Use this to run the command before every pod start.
    #[arg(long)]
    if_empty: bool,
    #[command(flatten)]
    coordinator: CoordinatorArgs,
}

pub(super) async fn run(args: RestoreArgs) -> Result<()> {
    let config = assemble(args.coordinator).await?;
    if args.if_empty && config.data_dir.join("raft").exists() {
        println!("'{}' already contains a store; nothing was restored", config.data_dir.display());
        return Ok(());
    }
    let source = match args.backup {
        None => BackupSource::Newest,
        Some(name) if Path::new(&name).exists() => BackupSource::File(name.into()),
        Some(name) => BackupSource::Named(name),
    };
    let mut options = Options::default();
    options.accepts_gaps = args.accept_gaps;
    options.discards_unconfirmed = args.discard_unconfirmed;
    let progress = Progress::default();
    let mut restoring = std::pin::pin!(restore(&config, &source, options, &progress));
    let FullReport { report, pipes, warnings } = loop {
        eprintln!("Restoring: {progress}");
        if let Ok(result) = tokio::time::timeout(PROGRESS_INTERVAL, &mut restoring).await {
            break result?;
        }
    };
    print(&report);
    for pipe in pipes {
        println!("{pipe}");
    }
    for warning in warnings {
        println!("Warning: {warning}");
    }
    if config.cluster_id == LOCAL_CLUSTER && config.join.is_none() {
        // `stevedore local` reads its key only from its data directory.
        store_keys(&config)?;
        println!("Start `stevedore local` with the same --data-dir and --warehouse.");
        return Ok(());
    }
    println!("Start the coordinator with the same configuration. Other coordinators can then join it.");
    if report.backup.cluster_id == LOCAL_CLUSTER {
        println!(
            "To run `stevedore local` instead, restore into an empty directory with --cluster-id {LOCAL_CLUSTER}."
        );
    }
    Ok(())
}

fn print(report: &Report) {
    let made = DateTime::from_timestamp_millis(report.backup.created_on_ms).unwrap_or_default();
    println!(
        "Restored the {} UTC backup of cluster '{}' for coordinator {}.",
        made.format("%Y-%m-%d %H:%M:%S"),
        report.backup.cluster_id,
        report.coordinator
    );
    let is_as_it_was = |table: &&RestoredTable| table.outcome == Outcome::Unchanged && table.note.is_none();
    match report.tables.iter().filter(is_as_it_was).count() {
        1 => println!("1 table is unchanged."),
        tables => println!("{tables} tables are unchanged."),
    }
    for table in report.tables.iter().filter(|table| !is_as_it_was(table)) {
        println!("{}: {}", table.name, describe_table(table));
    }
    match report.streams {
        0 => {}
        1 => println!("1 stream was created or consumed after the backup and has its latest offset."),
        streams => println!(
            "{streams} streams were created or consumed after the backup and have their latest offsets."
        ),
    }
}

fn describe_table(table: &RestoredTable) -> String {
    let outcome = match table.outcome {
        Outcome::Unchanged => "unchanged",
        Outcome::Moved => "changed after the backup, restored to its latest state",
        Outcome::Added => "created after the backup",
        Outcome::Dropped => "dropped after the backup",
        Outcome::Gone => "dropped because its files are no longer in the warehouse",
    };
    let files = match table.loads.files {
        0 => String::new(),
        1 => "; 1 file was loaded after the backup".to_owned(),
        files => format!("; {files} files were loaded after the backup"),
    };
    let gap = match table.loads.gap {
        Some(_) => "; files loaded shortly after the backup may be loaded again",
        None => "",
    };
    let note = table.note.as_ref().map(|note| format!("; {note}")).unwrap_or_default();
    format!("{outcome}{files}{gap}{note}")
}

#[cfg(test)]
mod tests {
    use stevedore_admin::restore::Replayed;

    use super::*;

    #[test]
    fn a_table_that_keeps_its_old_name_says_so() {
        let table = RestoredTable {
            name: "default.a".to_owned(),
            outcome: Outcome::Unchanged,
            loads: Replayed::default(),
            note: Some("it was renamed to default.b after the backup".to_owned()),
        };
        assert_eq!(describe_table(&table), "unchanged; it was renamed to default.b after the backup");
    }
}
