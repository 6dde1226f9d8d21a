//! Drives the pipe `p` of a site. After its first listing, it lists only when the test advances the clock.

use std::cell::Cell;
use std::time::Duration;

use chrono::NaiveDateTime;
use serde_json::json;
use stevedore_types::clock::Clock;

use super::{EVENT_TOKEN, Row, Site};
use crate::wait;

pub const LIST_INTERVAL: Duration = Duration::from_secs(120);

/// The statement that creates or replaces `p`.
pub fn create_pipe(options: &str, copy: &str) -> String {
    let seconds = LIST_INTERVAL.as_secs();
    format!(
        "CREATE OR REPLACE PIPE p AUTO_INGEST = TRUE MAX_DELAY = 0 LIST_INTERVAL = {seconds} SECOND \
         ERROR_INTEGRATION = 'alerts' {options} AS {copy}"
    )
}

impl Site {
    /// Creates or replaces `p`, which loads `t` from `s`, and lets it settle.
    pub async fn pipe(&self, copy_options: &str) {
        self.run(&create_pipe("", &format!("COPY INTO t FROM @s {copy_options}"))).await;
        self.settle().await;
    }

    /// The row of SHOW PIPES.
    pub async fn status(&self) -> Row {
        self.run("DESC PIPE p").await.remove(0)
    }

    /// `<file>: <state>` for each file that is not loaded, sorted.
    pub async fn pipe_files(&self) -> Vec<String> {
        let rows = self.run("SELECT file, state FROM system.pipe_files ORDER BY file").await;
        rows.iter().map(|row| format!("{}: {}", row["file"], row["state"])).collect()
    }

    /// Sends the event for a new file of the stage to the integration `events`.
    pub async fn announce(&self, name: &str) {
        let object = json!({"bucket": {"name": "lake"}, "object": {"key": format!("in/{name}")}});
        let event =
            json!({"Records": [{"eventSource": "aws:s3", "eventName": "ObjectCreated:Put", "s3": object}]});
        let address = self.with_server(|server| server.http_address);
        let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
        let request = client.post(format!("http://{address}/v1/events/events")).bearer_auth(EVENT_TOKEN);
        request.body(event.to_string()).send().await.unwrap().error_for_status().unwrap();
    }

    /// Polls `condition`, and advances the clock meanwhile so that listings, retries and alerts become due.
    pub async fn advance_until(&self, what: &str, condition: impl AsyncFn() -> bool) {
        let polls = Cell::new(0_u32);
        wait::until(what, async || {
            let holds = condition().await;
            if !holds && polls.replace(polls.get() + 1) % 4 == 3 {
                self.clock.advance(LIST_INTERVAL);
            }
            holds
        })
        .await;
    }

    /// Waits until the pipe has listed the current files and has done all that it can. Returns its status.
    pub async fn settle(&self) -> Row {
        // The first listing may have begun before this call.
        self.list_and_load().await;
        self.list_and_load().await
    }

    /// Lets one listing end, and waits for the batches and retries that follow it.
    pub async fn list_and_load(&self) -> Row {
        let due_ms = self.clock.now_ms() + LIST_INTERVAL.as_millis() as i64;
        self.clock.advance(LIST_INTERVAL);
        let last = Cell::new(Row::new());
        self.advance_until("the pipe settles", async || {
            let status = self.status().await;
            let listed = NaiveDateTime::parse_from_str(&status["last_listing_on"], "%F %T%.f");
            let has_listed = listed.is_ok_and(|time| time.and_utc().timestamp_millis() >= due_ms);
            let is_settled = if status["state"] != "RUNNING" {
                status["job_id"] == "NULL"
            } else {
                has_listed
                    && status["job_id"] == "NULL"
                    && (status["pending_files"] == "0" || !self.has_due_files().await)
            };
            last.set(status);
            is_settled
        })
        .await;
        last.take()
    }

    async fn has_due_files(&self) -> bool {
        let files = self.run("SELECT state FROM system.pipe_files").await;
        files
            .iter()
            .any(|file| !["waiting", "failed", "skipped", "dismissed"].contains(&file["state"].as_str()))
    }
}
