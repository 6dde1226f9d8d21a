//! Job helpers for clusters whose coordinators may be down. A job is submitted with an idempotency key and looked up by that
//! key on any coordinator that responds.

use std::time::{Duration, Instant};

use stevedore_proto::v1;
use stevedore_proto::v1::JobPhase;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;

/// Whether the job has reached a final phase.
pub fn has_ended(job: &v1::Job) -> bool {
    matches!(job.phase(), JobPhase::Committed | JobPhase::Aborted | JobPhase::Cancelled)
}

impl Cluster {
    /// Submits a statement through a coordinator without waiting for it to finish.
    pub async fn submit(&self, coordinator: usize, sql: &str, key: &str) -> String {
        let client = self.client(coordinator).await;
        let request =
            v1::SubmitJobRequest { sql: sql.into(), idempotency_key: key.into(), ..Default::default() };
        client.jobs().submit_job(request).await.unwrap().into_inner().job_id
    }

    /// Looks up a job by its idempotency key on any coordinator that responds.
    pub async fn find_job(&self, key: &str) -> Option<v1::Job> {
        for coordinator in 0..self.coordinators() {
            let ask = async {
                let client = self.connect(coordinator).await.ok()?;
                let request = v1::GetJobRequest { idempotency_key: key.into(), ..Default::default() };
                Some(client.jobs().get_job(request).await.ok()?.into_inner())
            };
            if let Ok(Some(job)) = timeout(Duration::from_secs(3), ask).await {
                return Some(job);
            }
        }
        None
    }

    /// Polls a job until it satisfies the condition, for at most `patience`.
    pub async fn find_job_until(
        &self,
        key: &str,
        patience: Duration,
        what: &str,
        reached: impl Fn(&v1::Job) -> bool,
    ) -> v1::Job {
        let start = Instant::now();
        let mut last = None;
        loop {
            if let Some(job) = self.find_job(key).await {
                if reached(&job) {
                    return job;
                }
                last = Some(job);
            }
            assert!(start.elapsed() < patience, "the job is not {what}: {last:?}");
            // Each poll opens a connection, which takes CPU time from the job.
            sleep((start.elapsed() / 10).clamp(Duration::from_millis(20), Duration::from_millis(200))).await;
        }
    }
}
