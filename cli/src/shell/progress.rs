//! A progress bar on standard error for a job or query. If progress is unknown, it shows the elapsed time.
//!
//! The bar appears only after a short delay and is cleared before the rows are printed. If a job cannot be watched, the
//! statement continues without a bar.

use std::time::{Duration, Instant};

use indicatif::{HumanBytes, HumanCount, HumanDuration, ProgressBar, ProgressStyle};
use stevedore_proto::v1::{Job, JobPhase};
use stevedore_status::progress::{percent, seconds_left};
use stevedore_types::ErrorKind;

use crate::client::{Client, Statement};

/// A job that ends sooner shows no bar.
const TIMEOUT: Duration = Duration::from_millis(300);
/// Poll interval for a job that does not exist yet, and for a query's progress.
const RETRY: Duration = Duration::from_millis(200);

/// The message is truncated to the terminal's width, because a wrapped line could not be erased.
const BAR: &str = "{spinner} [{bar:24}] {percent:>3}% {wide_msg}";
/// The template for unknown progress, which shows the elapsed time.
const SPINNER: &str = "{spinner} {elapsed_precise} {wide_msg}";

/// Cleared on drop, so that it never appears next to the result.
struct Bar(ProgressBar);

impl Bar {
    fn since(started: Instant) -> Self {
        let bar = ProgressBar::new(100).with_style(style(SPINNER)).with_elapsed(started.elapsed());
        bar.enable_steady_tick(Duration::from_millis(120));
        Self(bar)
    }

    fn show(&self, fraction: Option<f64>, message: String) {
        self.0.set_style(style(if fraction.is_some() { BAR } else { SPINNER }));
        self.0.set_position(fraction.map_or(0, percent));
        self.0.set_message(message);
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

/// Shows a job's progress until it ends or this future is dropped.
pub(crate) async fn follow(client: &Client, job_id: &str) {
    let started = Instant::now();
    tokio::time::sleep(TIMEOUT).await;
    let mut jobs = loop {
        match client.watch(job_id).await {
            Ok(jobs) => break jobs,
            Err(error) if error.kind() == ErrorKind::NotFound => tokio::time::sleep(RETRY).await,
            Err(_) => return,
        }
    };
    let bar = Bar::since(started);
    while let Ok(Some(job)) = jobs.message().await {
        bar.show(fraction(&job), description(&job, started.elapsed()));
    }
}

/// Shows the progress of a statement that is not a job, until this future is dropped.
pub(super) async fn follow_query(client: &Client, statement: &Statement, started: Instant) {
    tokio::time::sleep_until((started + TIMEOUT).into()).await;
    let bar = Bar::since(started);
    while let Ok(progress) = client.query_progress(statement).await {
        // Once all input is read, the remaining time is unknown.
        let fraction = progress.fraction.filter(|done| *done < 1.0);
        bar.show(fraction, fraction.and_then(|done| time_left(done, started.elapsed())).unwrap_or_default());
        tokio::time::sleep(RETRY).await;
    }
    bar.show(None, String::new());
    std::future::pending().await
}

/// Runs `work` while `shown` displays its progress.
pub(super) async fn beside<T>(work: impl Future<Output = T>, shown: impl Future<Output = ()>) -> T {
    tokio::pin!(work);
    tokio::select! {
        done = &mut work => done,
        () = shown => work.await,
    }
}

/// Estimates the time to read the remaining input at the rate so far, as `system.jobs` does.
fn time_left(done: f64, elapsed: Duration) -> Option<String> {
    let left = seconds_left(done, elapsed).filter(|seconds| *seconds > 0)?;
    Some(format!("{} left", HumanDuration(Duration::from_secs(left))))
}

fn style(template: &str) -> ProgressStyle {
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner());
    style.progress_chars("=> ")
}

/// The fraction of its input that a job has read, if known.
fn fraction(job: &Job) -> Option<f64> {
    let progress = job.progress?;
    match job.phase() {
        JobPhase::Claiming => Some(0.0),
        _ => progress.fraction,
    }
}

/// A one-line summary of a job's progress.
fn description(job: &Job, elapsed: Duration) -> String {
    let progress = job.progress.unwrap_or_default();
    let mut parts = Vec::new();
    if !job.waits_for.is_empty() {
        parts.push(format!("waiting for {}", job.waits_for));
    }
    match job.phase() {
        JobPhase::Claiming => parts.push("finding files".to_owned()),
        JobPhase::Committing => parts.push("committing".to_owned()),
        JobPhase::Purging => parts.push("removing loaded files".to_owned()),
        // This comes before the counts, because a narrow terminal truncates the end.
        JobPhase::Running if job.waits_for.is_empty() => {
            parts.extend(fraction(job).and_then(|done| time_left(done, elapsed)));
        }
        _ => {}
    }
    if progress.files_total > 0 {
        parts.push(format!("{}/{} files", HumanCount(progress.files_done), HumanCount(progress.files_total)));
    }
    parts.push(format!("{} rows", HumanCount(progress.rows)));
    if progress.bytes_done > 0 {
        let second = progress.bytes_done as f64 / elapsed.as_secs_f64().max(0.001);
        parts.push(format!("{}/s", HumanBytes(second as u64)));
    }
    if progress.errors > 0 {
        parts.push(format!("{} errors", HumanCount(progress.errors)));
    }
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use stevedore_proto::v1::Progress;

    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate_and_is_not_guessed_without_one() {
        let told = |fraction| {
            let progress = Some(Progress { fraction, ..Progress::default() });
            let job = Job { phase: JobPhase::Running.into(), progress, ..Default::default() };
            description(&job, Duration::from_secs(10))
        };
        assert_eq!([Some(0.25), Some(0.999)].map(told), ["30 seconds left, 0 rows", "1 second left, 0 rows"]);
        assert_eq!([Some(0.0), Some(0.001), Some(1.0), None].map(told), ["0 rows"; 4]);
    }

    #[test]
    fn a_job_tells_files_rows_speed_and_errors() {
        let progress = Progress {
            files_total: 200,
            files_done: 3,
            rows: 1_234_567,
            bytes_total: 4 << 20,
            bytes_done: 2 << 20,
            errors: 2,
            fraction: Some(0.5),
        };
        let mut job = Job { phase: JobPhase::Running.into(), progress: Some(progress), ..Default::default() };
        assert_eq!(
            description(&job, Duration::from_secs(2)),
            "2 seconds left, 3/200 files, 1,234,567 rows, 1.00 MiB/s, 2 errors"
        );
        assert_eq!(fraction(&job), Some(0.5));
        job.waits_for = "a worker of warehouse 'etl'".to_owned();
        assert!(
            description(&job, Duration::from_secs(2))
                .starts_with("waiting for a worker of warehouse 'etl', 3/200")
        );
        job.waits_for.clear();
        job.phase = JobPhase::Committing.into();
        assert!(description(&job, Duration::from_secs(2)).starts_with("committing, 3/200"));
        let unknown = Job { progress: Some(Progress::default()), ..Default::default() };
        assert_eq!(fraction(&unknown), None);
    }
}
