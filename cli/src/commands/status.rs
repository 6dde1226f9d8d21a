//! `stevedore status`: a one-screen summary of the cluster, as the connected coordinator sees it.

use std::fmt::Write as _;
use std::io::Write as _;

use clap::Args;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use console::{Term, measure_text_width, truncate_str};
use indicatif::{HumanBytes, HumanDuration};
use stevedore_problems::{
    DEFAULT_WARNING_HOURS, ObjectType, Problem, ProblemFilter, ProblemKind, process_problems,
};
use stevedore_proto::v1::{self, ClusterStatusResponse, Job};
use stevedore_status::error_of_status;
use stevedore_types::clock::{Clock, SystemClock, UnixMillis};
use stevedore_types::printable::printable;
use stevedore_types::{Error, Result};

use super::server::ServerArgs;
use crate::client::Client;

/// Maximum number of jobs shown, newest first.
const MAX_JOBS: usize = 15;
const MAX_PROBLEMS: usize = 30;
const MAX_PROBLEMS_IN_TERMINAL: usize = 6;
const MAX_LINES_PER_PROBLEM: usize = 2;
const NO_LEADER: &str = "There is no leader: writes are blocked until a majority of coordinators is running.";

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    server: ServerArgs,
    /// Exit with status 1 if anything needs attention.
    #[arg(long)]
    check: bool,
    /// Report the load warnings of this many hours; 0 ignores warnings.
    #[arg(long, value_name = "HOURS", default_value_t = DEFAULT_WARNING_HOURS)]
    warning_hours: u32,
}

/// What the server has reported.
struct Report {
    /// `None` without SUPER.
    cluster: Option<ClusterStatusResponse>,
    jobs: Vec<Job>,
    problems: Result<Vec<Problem>>,
}

pub(super) async fn run(args: StatusArgs) -> Result<()> {
    args.server.run(Vec::new(), async |client| show(client, &args).await).await
}

async fn show(client: Client, args: &StatusArgs) -> Result<()> {
    let report = Report::read(&client, args.warning_hours).await?;
    client.close().await;
    let width = Term::stdout().size_checked().map(|(_, columns)| usize::from(columns));
    std::io::stdout().write_all(report.screen(SystemClock.now_ms(), width).as_bytes())?;
    match report.problem_lines().len() {
        1 if args.check => Err(Error::conflict("1 problem needs attention")),
        count @ 2.. if args.check => Err(Error::conflict(format!("{count} problems need attention"))),
        _ => Ok(()),
    }
}

impl Report {
    async fn read(client: &Client, warning_hours: u32) -> Result<Self> {
        let cluster = match client.admin().cluster_status(v1::ClusterStatusRequest::default()).await {
            Err(status) if status.code() == tonic::Code::PermissionDenied => None,
            response => Some(response.map_err(|status| error_of_status(&status))?.into_inner()),
        };
        let request = v1::ListJobsRequest { only_live: true, page_size: 1_000, ..Default::default() };
        let mut service = client.jobs();
        let filter = ProblemFilter { warning_hours: Some(warning_hours), all_objects: true };
        // Neither can be read without a leader, but the rest of the status is still useful.
        let (jobs, problems) = tokio::join!(service.list_jobs(request), client.problems(&filter));
        if let Err(status) = &jobs
            && status.code() == tonic::Code::PermissionDenied
        {
            return Err(error_of_status(status));
        }
        Ok(Self { cluster, jobs: jobs.map(|jobs| jobs.into_inner().jobs).unwrap_or_default(), problems })
    }

    /// The cluster's own problems are first, because they may cause the others.
    fn problem_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(status) = &self.cluster {
            if status.leader_id == 0 {
                lines.push(NO_LEADER.to_owned());
            }
            // The list has these too, but needs a leader.
            let problems = process_problems(&status.coordinators, &status.workers).unwrap_or_default();
            lines.extend(problems.iter().map(problem_line));
        }
        lines.extend(waiting_jobs(&self.jobs));
        let is_new = |problem: &&Problem| {
            // The status lacks the problem of a copied data directory, which is the only one of a process with a remedy.
            self.cluster.is_none()
                || problem.remedy.is_some()
                || !matches!(problem.object_type, ObjectType::Coordinator | ObjectType::Worker)
        };
        match &self.problems {
            Ok(problems) => lines.extend(problems.iter().filter(is_new).map(problem_line)),
            Err(error) => lines.push(format!("Pipes, tasks and warnings could not be checked: {error}")),
        }
        lines
    }

    /// `width` is that of the terminal, if there is one.
    fn screen(&self, now_ms: UnixMillis, width: Option<usize>) -> String {
        let (mut text, all_well) = match &self.cluster {
            Some(status) => (
                format!("Cluster {}, feature level {}\n", status.cluster_id, status.feature_level),
                "Everything works.\n",
            ),
            None => (
                "Coordinators and workers are shown only with SUPER.\n".to_owned(),
                "Your pipes, tasks and loads work.\n",
            ),
        };
        let problems = self.problem_lines();
        if problems.is_empty() {
            text.push_str(all_well);
        }
        let limit = if width.is_some() { MAX_PROBLEMS_IN_TERMINAL } else { MAX_PROBLEMS };
        let mut is_cut = false;
        for problem in problems.iter().take(limit) {
            // Names and values from files must not control the terminal.
            let line = format!("! {}", printable(problem, &[]));
            let room = width.map_or(usize::MAX, |width| width * MAX_LINES_PER_PROBLEM);
            is_cut |= measure_text_width(&line) > room;
            let _ = writeln!(text, "{}", truncate_str(&line, room, "…"));
        }
        if problems.len() > limit {
            let _ = writeln!(text, "… and {} more: SHOW PROBLEMS lists them all", problems.len() - limit);
        } else if is_cut {
            text.push_str("SHOW PROBLEMS has the whole causes and remedies.\n");
        }
        if self.problems.iter().flatten().any(|problem| problem.has_fix) {
            text.push_str("To answer the questions about held files, run: stevedore fix\n");
        }
        if let Some(status) = &self.cluster {
            add_processes(&mut text, status);
        }
        add_jobs(&mut text, &self.jobs, now_ms);
        text
    }
}

fn problem_line(problem: &Problem) -> String {
    let Problem { name, cause, .. } = problem;
    let table = format!("{}.{name}", problem.database.as_deref().unwrap_or_default());
    let line = match (problem.kind, problem.object_type) {
        (ProblemKind::Cluster, ObjectType::Warehouse) => format!("Warehouse '{name}': {cause}"),
        (ProblemKind::Cluster, ObjectType::Integration) => {
            format!("Notification integration '{name}': {cause}")
        }
        (ProblemKind::Cluster, _) => cause.clone(),
        (ProblemKind::Stream, _) => format!("Stream {table}: {cause}"),
        (ProblemKind::Stalled, _) => format!("Pipe '{name}' is stalled: {cause}"),
        (ProblemKind::Failing, _) => format!("Task '{name}' is failing: {cause}"),
        (ProblemKind::FailedFiles | ProblemKind::Idle, _) => format!("Pipe '{name}': {cause}"),
        (ProblemKind::Warning, object @ (ObjectType::Stage | ObjectType::Pipe | ObjectType::Coordinator)) => {
            format!("Warning for {} '{name}': {cause}", object.as_str())
        }
        (ProblemKind::Warning, _) => format!("Warning for table {table}: {cause}"),
        (ProblemKind::RefreshFailing, _) => format!("Keyed table {table} cannot be refreshed: {cause}"),
        (ProblemKind::Behind, _) => format!("Keyed table {table} is behind: {cause}"),
    };
    match &problem.remedy {
        // The first answer of a fix should not be run without reading its question.
        Some(remedy) if !problem.has_fix => format!("{line} [{remedy}]"),
        _ => line,
    }
}

fn add_processes(text: &mut String, status: &ClusterStatusResponse) {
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
        text,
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
    add(text, "Workers", header, rows);
}

fn add_jobs(text: &mut String, jobs: &[Job], now_ms: UnixMillis) {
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
    add(text, "Jobs", ["id", "kind", "table", "phase", "files", "rows", "for"], rows);
    if jobs.len() > MAX_JOBS {
        let _ = writeln!(text, "… and {} more", jobs.len() - MAX_JOBS);
    }
}

fn newest(status: &ClusterStatusResponse) -> u64 {
    let applied = status.coordinators.iter().map(|member| member.applied_index);
    applied.max().unwrap_or_default().max(status.commit_index)
}

fn waiting_jobs(jobs: &[Job]) -> Vec<String> {
    let mut troubles = Vec::new();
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
    table.load_style(NOTHING).set_header(header).add_rows(rows);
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
        let text =
            Report { cluster: Some(cluster()), jobs: Vec::new(), problems: Ok(Vec::new()) }.screen(0, None);
        assert!(text.starts_with("Cluster road, feature level 0\nEverything works.\n"), "{text}");
        assert!(text.contains("\nCoordinators\n") && text.contains("\nJobs: none\n"), "{text}");
    }

    #[test]
    fn a_terminal_shows_two_lines_of_a_problem() {
        let report =
            Report { cluster: None, jobs: Vec::new(), problems: Err(Error::unavailable("x".repeat(900))) };
        let text = report.screen(0, Some(80));
        assert_eq!(text.lines().map(measure_text_width).max(), Some(160), "{text}");
        assert!(text.contains("SHOW PROBLEMS"), "{text}");
        assert!(report.screen(0, None).contains(&"x".repeat(900)));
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
        let problems = Err(Error::unavailable("no leader"));
        assert_eq!(
            Report { cluster: Some(status), jobs: vec![job.clone(), job], problems }.problem_lines(),
            [
                "There is no leader: writes are blocked until a majority of coordinators is running.",
                "Coordinator 'east' (id 1) is unreachable.",
                "Coordinator 2 is 4999 entries behind.",
                "Worker w: folder '/w' is full",
                "2 jobs are waiting for a worker of warehouse 'etl'.",
                "Pipes, tasks and warnings could not be checked: no leader",
            ]
        );
    }
}
