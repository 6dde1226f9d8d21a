//! `stevedore status`: a one-screen summary of the cluster, as the connected coordinator sees it.

use std::fmt::Write as _;
use std::io::Write as _;

use clap::Args;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use indicatif::{HumanBytes, HumanDuration};
use stevedore_proto::v1::{self, ClusterStatusResponse, Job};
use stevedore_status::error_of_status;
use stevedore_types::Result;
use stevedore_types::clock::{Clock, SystemClock, UnixMillis};

use super::server::ServerArgs;
use crate::client::Client;

/// Maximum number of jobs shown, newest first.
const MAX_JOBS: usize = 15;
/// A coordinator that lags by up to this many log entries is not reported, because they may be in flight.
const ON_THE_WAY: u64 = 1_000;

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    server: ServerArgs,
}

pub(super) async fn run(args: StatusArgs) -> Result<()> {
    args.server.run(Vec::new(), show).await
}

async fn show(client: Client) -> Result<()> {
    let status = client.admin().cluster_status(v1::ClusterStatusRequest::default()).await;
    let status = status.map_err(|status| error_of_status(&status))?.into_inner();
    let request = v1::ListJobsRequest { only_live: true, page_size: 1_000, ..Default::default() };
    // Jobs cannot be listed without a leader, but the rest of the status is still useful.
    let jobs = client.jobs().list_jobs(request).await.map(|jobs| jobs.into_inner().jobs);
    let text = screen(&status, &jobs.unwrap_or_default(), SystemClock.now_ms());
    client.close().await;
    std::io::stdout().write_all(text.as_bytes())?;
    Ok(())
}

fn screen(status: &ClusterStatusResponse, jobs: &[Job], now_ms: UnixMillis) -> String {
    let mut text = format!("Cluster {}, feature level {}\n", status.cluster_id, status.feature_level);
    let troubles = find_problems(status, jobs);
    if troubles.is_empty() {
        text.push_str("Everything works.\n");
    }
    for trouble in troubles {
        let _ = writeln!(text, "! {trouble}");
    }
    let newest = newest(status);
    let rows = status.coordinators.iter().map(|member| {
        let behind = newest.saturating_sub(member.applied_index);
        vec![
            member.node_id.to_string(),
            member.name.clone(),
            if member.reachable { member.role.clone() } else { format!("{}, unreachable", member.role) },
            member.version.clone(),
            if member.applied_index == 0 { String::new() } else { behind.to_string() },
            member.disk_free.map(|free| HumanBytes(free).to_string()).unwrap_or_default(),
            member.client_address.clone(),
        ]
    });
    add(
        &mut text,
        "Coordinators",
        ["id", "name", "role", "version", "entries behind", "disk free", "address"],
        rows,
    );
    let rows = status.workers.iter().map(|worker| {
        let state = match worker {
            worker if !worker.connected => "disconnected",
            worker if worker.stopping => "stopping",
            _ => "",
        };
        vec![
            worker.worker_id.clone(),
            worker.group.clone(),
            worker.version.clone(),
            format!("{} of {}", worker.running, worker.slots),
            format!("{} of {}", HumanBytes(worker.memory_used), HumanBytes(worker.memory_budget)),
            worker.disk_free.map(|free| HumanBytes(free).to_string()).unwrap_or_default(),
            state.to_owned(),
        ]
    });
    let header = ["id", "warehouse", "version", "slots taken", "memory", "disk free", ""];
    add(&mut text, "Workers", header, rows);
    let rows = jobs.iter().take(MAX_JOBS).map(|job| {
        let progress = job.progress.unwrap_or_default();
        let age = u64::try_from(now_ms.saturating_sub(job.created_at_ms)).unwrap_or_default();
        vec![
            job.job_id.clone(),
            job.kind.clone(),
            job.table.clone(),
            job.phase().as_str_name().to_lowercase(),
            format!("{} of {}", progress.files_done, progress.files_total),
            progress.rows.to_string(),
            HumanDuration(std::time::Duration::from_millis(age)).to_string(),
        ]
    });
    add(&mut text, "Jobs", ["id", "kind", "table", "phase", "files", "rows", "for"], rows);
    if jobs.len() > MAX_JOBS {
        let _ = writeln!(text, "… and {} more", jobs.len() - MAX_JOBS);
    }
    text
}

fn newest(status: &ClusterStatusResponse) -> u64 {
    let applied = status.coordinators.iter().map(|member| member.applied_index);
    applied.max().unwrap_or_default().max(status.commit_index)
}

/// Returns the problems that need attention.
fn find_problems(status: &ClusterStatusResponse, jobs: &[Job]) -> Vec<String> {
    let mut troubles = Vec::new();
    if status.leader_id == 0 {
        troubles.push(
            "There is no leader: writes are blocked until a majority of coordinators is running.".to_owned(),
        );
    }
    let newest = newest(status);
    for member in &status.coordinators {
        let id = member.node_id;
        // A member that runs an older version may have no name.
        let who =
            if member.name.is_empty() { id.to_string() } else { format!("'{}' (id {id})", member.name) };
        let behind = newest.saturating_sub(member.applied_index);
        match member {
            member if !member.reachable => troubles.push(format!("Coordinator {who} is unreachable.")),
            member if member.applied_index > 0 && behind > ON_THE_WAY => {
                troubles.push(format!("Coordinator {who} is {behind} entries behind."));
            }
            _ => {}
        }
        if !member.trouble.is_empty() {
            troubles.push(format!("Coordinator {who}: {}", member.trouble));
        }
    }
    for worker in status.workers.iter().filter(|worker| !worker.trouble.is_empty()) {
        troubles.push(format!("Worker {}: {}", worker.worker_id, worker.trouble));
    }
    let mut waiting: Vec<&str> =
        jobs.iter().map(|job| job.waits_for.as_str()).filter(|waits_for| !waits_for.is_empty()).collect();
    waiting.sort_unstable();
    for group in waiting.chunk_by(|a, b| a == b) {
        let what = group.first().copied().unwrap_or_default();
        troubles.push(match group.len() {
            1 => format!("1 job is waiting for {what}."),
            count => format!("{count} jobs are waiting for {what}."),
        });
    }
    troubles
}

fn add<const N: usize>(
    text: &mut String,
    title: &str,
    header: [&str; N],
    rows: impl Iterator<Item = Vec<String>>,
) {
    let mut table = Table::new();
    table.load_preset(NOTHING).set_header(header).add_rows(rows);
    let _ = match table.row_count() {
        0 => writeln!(text, "\n{title}: none"),
        _ => writeln!(text, "\n{title}\n{}", table.trim_fmt()),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> ClusterStatusResponse {
        let member = |node_id, role: &str| v1::CoordinatorStatus {
            node_id,
            role: role.to_owned(),
            reachable: true,
            applied_index: 5_000,
            ..Default::default()
        };
        ClusterStatusResponse {
            cluster_id: "road".to_owned(),
            leader_id: 1,
            commit_index: 5_001,
            coordinators: vec![member(1, "leader"), member(2, "voter")],
            workers: vec![v1::WorkerStatus {
                worker_id: "w".to_owned(),
                connected: true,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn a_cluster_that_works_says_so() {
        let text = screen(&cluster(), &[], 0);
        assert!(text.starts_with("Cluster road, feature level 0\nEverything works.\n"), "{text}");
        assert!(text.contains("\nCoordinators\n") && text.contains("\nJobs: none\n"), "{text}");
    }

    #[test]
    fn what_needs_somebody_stands_first() {
        let mut status = cluster();
        status.leader_id = 0;
        status.coordinators[0].reachable = false;
        status.coordinators[0].name = "east".to_owned();
        status.coordinators[1].applied_index = 1;
        status.workers[0].trouble = "folder '/w' is full".to_owned();
        let job = Job { waits_for: "a worker of warehouse 'etl'".to_owned(), ..Default::default() };
        assert_eq!(
            find_problems(&status, &[job.clone(), job]),
            [
                "There is no leader: writes are blocked until a majority of coordinators is running.",
                "Coordinator 'east' (id 1) is unreachable.",
                "Coordinator 2 is 5000 entries behind.",
                "Worker w: folder '/w' is full",
                "2 jobs are waiting for a worker of warehouse 'etl'.",
            ]
        );
    }
}
