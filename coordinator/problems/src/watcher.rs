//! The leader's loop: surveys the cluster, publishes the metrics, and records what opens, closes and is announced.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::Serialize;
use stevedore_cluster::leadership::while_leading;
use stevedore_cluster::supervisor::blocking;
use stevedore_pipes::intake::chunks;
use stevedore_state::problems::{self, ProblemCommand, ProblemKey};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use tokio_util::sync::CancellationToken;

use crate::finding::{Delay, Finding};
use crate::problem::DEFAULT_WARNING_HOURS;
use crate::recipients::{News, Recipients};
use crate::survey::{Coverage, Surveyor};
use crate::tracker::Tracker;

const MIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(20);
/// The pause is this multiple of the work, so that a large cluster spends 2 % of a core on it.
const PAUSE_FACTOR: u32 = 50;
const COVERAGE: Coverage = Coverage { warning_hours: DEFAULT_WARNING_HOURS, has_coordinators: true };
const METRIC: &str = "stevedore_problems";

/// The object type, code and severity. Metrics are served without sign-in, so they name no objects.
type Labels = [String; 3];
/// So that a healthy cluster differs from one that does not report.
const ALWAYS_PUBLISHED: [&str; 3] = ["pipe", "pipe_stalled", "error"];

/// Runs until shutdown.
pub fn watch(surveyor: Arc<Surveyor>, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
    let leader = surveyor.context.replica.clone();
    Box::pin(while_leading(leader, shutdown, move |term| {
        let watcher = Watcher {
            surveyor: surveyor.clone(),
            tracker: Tracker::default(),
            quiet_until: HashMap::new(),
            published: BTreeMap::from([(ALWAYS_PUBLISHED.map(str::to_owned), 0)]),
        };
        term.run_until_cancelled_owned(watcher.run()).map(drop)
    }))
}

struct Watcher {
    surveyor: Arc<Surveyor>,
    tracker: Tracker,
    /// When a webhook may hear again of a problem that keeps opening and closing.
    quiet_until: HashMap<(String, ProblemKey), UnixMillis>,
    published: BTreeMap<Labels, u32>,
}

impl Watcher {
    async fn run(mut self) {
        loop {
            let cost = self.step().await.unwrap_or_else(|error| {
                tracing::warn!(%error, "could not check for problems");
                Duration::ZERO
            });
            let pause = (cost * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
            self.surveyor.context.replica.timer().sleep(pause).await;
        }
    }

    /// Returns the time that it has kept a thread busy.
    async fn step(&mut self) -> Result<Duration> {
        let surveyor = self.surveyor.clone();
        let replica = &surveyor.context.replica;
        let view = replica.local();
        let survey = surveyor.survey(view.clone(), COVERAGE).await?;
        self.publish(&survey.findings.open);

        let changes =
            self.tracker.advance(&problems::open_problems(&*view)?, &survey.findings, survey.now_ms);
        self.propose_all(changes.closed, ProblemCommand::Close).await?;
        self.propose_all(changes.opened, ProblemCommand::Open).await?;
        self.propose_all(survey.unused_acknowledgements, ProblemCommand::Forget).await?;
        if changes.lasting.is_empty() {
            return Ok(survey.cost);
        }

        let inspector = surveyor.inspector.clone();
        let findings = survey.findings.open;
        let now_ms = survey.now_ms;
        let (all_news, cost) = blocking(move || {
            let started = Instant::now();
            let news = Recipients::new(&view, &*inspector, &findings).news(&changes.lasting, now_ms);
            (news, started.elapsed())
        })
        .await?;
        self.quiet_until.retain(|_, until_ms| *until_ms > now_ms);
        for news in all_news? {
            self.announce(news, now_ms).await?;
        }
        Ok(survey.cost + cost)
    }

    async fn announce(&mut self, news: News, now_ms: UnixMillis) -> Result<()> {
        let News { integration, interval_ms, mut notices } = news;
        notices.retain(|(key, _)| !self.quiet_until.contains_key(&(integration.clone(), key.clone())));
        let keys: Vec<ProblemKey> = notices.iter().map(|(key, _)| key.clone()).collect();
        self.propose_all(notices, |notices| ProblemCommand::Announce {
            integration: integration.clone(),
            notices,
        })
        .await?;
        for key in keys {
            self.quiet_until.insert((integration.clone(), key), now_ms.saturating_add_unsigned(interval_ms));
        }
        Ok(())
    }

    async fn propose_all<T: Serialize>(
        &self,
        items: Vec<T>,
        command: impl Fn(Vec<T>) -> ProblemCommand,
    ) -> Result<()> {
        for chunk in chunks(items) {
            self.surveyor.context.replica.propose(command(chunk).into()).await?;
        }
        Ok(())
    }

    /// Like webhooks, the metric leaves out what another problem explains, and what holds up nothing.
    fn publish(&mut self, findings: &[Finding]) {
        self.published.values_mut().for_each(|count| *count = 0);
        let is_counted =
            |finding: &&Finding| finding.explained_by.is_none() && finding.delay != Delay::Indefinite;
        for finding in findings.iter().filter(is_counted) {
            let labels = [finding.target.object_type().as_str(), &finding.code, finding.severity().as_str()];
            *self.published.entry(labels.map(str::to_owned)).or_default() += 1;
        }
        self.set_gauges();
    }

    fn set_gauges(&self) {
        for ([object_type, code, severity], count) in self.published.clone() {
            metrics::gauge!(METRIC, "object_type" => object_type, "code" => code, "severity" => severity)
                .set(count);
        }
    }
}

impl Drop for Watcher {
    /// The next leader counts them.
    fn drop(&mut self) {
        self.publish(&[]);
    }
}
