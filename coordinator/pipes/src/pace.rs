//! Decides how often a pipe lists its location, and what that costs. Pure logic.

use stevedore_state::pipes::{Listing, ListingMode, ListingPace, Pipe, Sweep};
use stevedore_types::clock::DAY_MS;
use stevedore_types::sftp;
use stevedore_types::store_kind::StoreKind;

use crate::budget::Demand;

const MIN_POLL_INTERVAL_MS: u64 = 2_000;
/// Each listing signs in, and servers block clients that do so too often.
const SFTP_INTERVAL_MS: u64 = 60_000;
const EVENTS_INTERVAL_MS: u64 = 3_600_000;
pub(crate) const RETRY_INTERVAL_MS: u64 = 10_000;
/// The pause between listings is at least this multiple of their duration.
const IDLE_FACTOR: u64 = 20;
/// A quiet pipe waits this fraction of the time since its last file, within the two limits below.
const QUIET_DIVISOR: u64 = 15;
const MAX_SLOWDOWN: u64 = 20;
const MAX_QUIET_INTERVAL_MS: u64 = 300_000;
/// The budget of a stage is one request a second for polls, and half as many for sweeps.
const MS_PER_POLL_REQUEST: u64 = 1_000;
const MS_PER_SWEEP_REQUEST: u64 = 2_000;
/// A poll with more requests has found a backlog, or its store cannot skip paths. Neither should delay the next files for long.
const MAX_BUDGETED_POLL_REQUESTS: u64 = 6;
const MIN_SWEEP_INTERVAL_MS: u64 = 600_000;
/// Pipes that were created together sweep at this many different intervals, up to a quarter longer than the shortest.
const SWEEP_GROUPS: u64 = 16;
/// About five cents a day in S3.
const MANY_REQUESTS_PER_DAY: u64 = 10_000;
const FREQUENT_LISTINGS: &str =
    "frequent listings keep the delay short; use events (INTEGRATION), or set a longer LIST_INTERVAL";

/// The longest time from the end of a listing to the end of the next, however quiet the pipe is.
pub fn max_listing_interval_ms(pipe: &Pipe, last: &Listing, pace: &ListingPace) -> u64 {
    let pause_ms = own_interval_ms(pipe, last, u64::MAX).max(pace.pause_ms.unwrap_or(0));
    pause_ms.saturating_add(3 * last.duration_ms.max(pace.sweep.duration_ms))
}

pub(crate) fn listing_interval_ms(pipe: &Pipe, last: &Listing, pace: &ListingPace, quiet_ms: u64) -> u64 {
    match pace.pause_ms {
        Some(pause_ms) if last.error.is_none() && pipe.definition.list_interval_ms.is_none() => pause_ms,
        _ => own_interval_ms(pipe, last, quiet_ms),
    }
}

/// The pause of a pipe that has no budget to share. `quiet_ms` is the time without a new file before the end of the last listing.
fn own_interval_ms(pipe: &Pipe, last: &Listing, quiet_ms: u64) -> u64 {
    let definition = &pipe.definition;
    let of_store =
        if pipe.scope.store.kind == sftp::SCHEME { SFTP_INTERVAL_MS } else { MIN_POLL_INTERVAL_MS };
    if last.error.is_some() {
        let retry_ms = RETRY_INTERVAL_MS.max(of_store);
        return definition.list_interval_ms.unwrap_or(u64::MAX).min(retry_ms).max(last.duration_ms);
    }
    let shortest = if definition.integration.is_some() { EVENTS_INTERVAL_MS } else { of_store };
    // Object stores charge for each request, which returns 1,000 files. This averages one request a second.
    let by_requests = if pipe.scope.store.kind == StoreKind::Fs.as_str() { 0 } else { last.files };
    let busy_ms = shortest.max(by_requests).max(last.duration_ms.saturating_mul(IDLE_FACTOR));
    let slowed_ms =
        (quiet_ms / QUIET_DIVISOR).min(busy_ms.saturating_mul(MAX_SLOWDOWN)).min(MAX_QUIET_INTERVAL_MS);
    definition.list_interval_ms.unwrap_or(busy_ms.max(slowed_ms))
}

pub(crate) fn demand(pace: &ListingPace) -> Demand {
    let sweep_requests = pace.sweep.requests;
    match pace.mode {
        ListingMode::Unbudgeted => Demand::default(),
        ListingMode::Events => Demand { polling_pipes: 0, sweep_requests },
        ListingMode::Polling => Demand { polling_pipes: 1, sweep_requests },
        ListingMode::Small | ListingMode::Unordered | ListingMode::Delivering => {
            Demand { polling_pipes: 1, sweep_requests: 0 }
        }
    }
}

pub(crate) fn sweep_interval_ms(pipe: &Pipe, last: &Sweep, stage: Demand) -> u64 {
    let shortest_ms = (stage.sweep_requests * MS_PER_SWEEP_REQUEST)
        .max(last.duration_ms.saturating_mul(IDLE_FACTOR))
        .max(MIN_SWEEP_INTERVAL_MS);
    shortest_ms + shortest_ms * (pipe.id.0 % SWEEP_GROUPS) / (4 * SWEEP_GROUPS)
}

/// Sets the pause and the cost of a pace, if its next listing is like `next` and takes `requests`.
pub(crate) fn schedule(
    pace: &mut ListingPace,
    pipe: &Pipe,
    (next, requests): (&Listing, u64),
    stage: Demand,
    quiet_ms: u64,
) {
    let own_ms = own_interval_ms(pipe, next, quiet_ms);
    let sweep_ms = sweep_interval_ms(pipe, &pace.sweep, stage);
    let turn_ms = stage.polling_pipes * MS_PER_POLL_REQUEST;
    let budgeted_ms = match pace.mode {
        ListingMode::Unbudgeted => None,
        ListingMode::Events => Some(sweep_ms),
        ListingMode::Polling => {
            Some((turn_ms * requests.min(MAX_BUDGETED_POLL_REQUESTS)).max(requests * MS_PER_POLL_REQUEST))
        }
        // A large location then exceeds the budget, rather than delay its files.
        ListingMode::Small | ListingMode::Unordered | ListingMode::Delivering => Some(turn_ms),
    };
    pace.pause_ms = budgeted_ms.map(|ms| ms.max(own_ms));
    pace.requests_per_day =
        per_day(requests, pace.pause_ms.unwrap_or(own_ms).saturating_add(next.duration_ms));
    if pace.mode == ListingMode::Polling {
        pace.requests_per_day += per_day(pace.sweep.requests, sweep_ms);
    }
}

/// At least 1 for any request, because zero means that they are free.
fn per_day(requests: u64, interval_ms: u64) -> u64 {
    (requests * DAY_MS.unsigned_abs() / interval_ms.max(1)).max(requests.min(1))
}

/// How to lower a high number of requests.
pub(crate) fn request_advice(pipe: &Pipe, pace: &ListingPace) -> Option<String> {
    if pace.requests_per_day < MANY_REQUESTS_PER_DAY {
        return None;
    }
    let definition = &pipe.definition;
    let advice = match pace.mode {
        _ if definition.list_interval_ms.is_some() => {
            "LIST_INTERVAL makes each listing complete, at a fixed pace; raise it, or unset it"
        }
        ListingMode::Unbudgeted | ListingMode::Events => {
            "the location is large; remove loaded files, as PURGE does, or set a long LIST_INTERVAL"
        }
        ListingMode::Unordered => {
            return Some(format!(
                "each listing is complete, because '{}' was late or overwritten; use events (INTEGRATION) or PURGE, or, if that \
                 was an exception, replace the pipe to list only the newest names again",
                pace.late_file.as_deref().unwrap_or_default()
            ));
        }
        ListingMode::Delivering => {
            "each listing is complete while deliveries or snapshots arrive; use events (INTEGRATION) or PURGE"
        }
        ListingMode::Small | ListingMode::Polling => FREQUENT_LISTINGS,
    };
    Some(advice.to_owned())
}

#[cfg(test)]
mod tests {
    use stevedore_state::pipes::{PipeDefinition, PipeId, Scope};
    use stevedore_types::location::internal_identity;

    use super::*;

    fn pipe(definition: &PipeDefinition) -> Pipe {
        let (name, user, folder, prefix) = Default::default();
        let scope = Scope {
            ledger: Default::default(),
            store: internal_identity(1),
            folder,
            prefix,
            pattern: None,
            marker_file: None,
        };
        Pipe {
            id: PipeId(1),
            name,
            user,
            definition: definition.clone(),
            scope,
            version: 1,
            created_on_ms: 0,
            first_created_on_ms: None,
        }
    }

    fn interval(definition: &PipeDefinition, files: u64, duration_ms: u64) -> u64 {
        quiet_interval(definition, files, duration_ms, 0)
    }

    fn quiet_interval(definition: &PipeDefinition, files: u64, duration_ms: u64, quiet_ms: u64) -> u64 {
        own_interval_ms(
            &pipe(definition),
            &Listing { request: 1, ended_on_ms: 0, duration_ms, files, error: None },
            quiet_ms,
        )
    }

    #[test]
    fn a_quiet_pipe_lists_up_to_twenty_times_less_often_unless_the_interval_is_set() {
        for (list_interval_ms, files, quiet_seconds, expected_seconds) in [
            (None, 10, 30, 2),
            (None, 10, 60, 4),
            (None, 10, 600, 40),
            (None, 10, 86_400, 40),
            (None, 10_000, 86_400, 200),
            (None, 100_000, 86_400, 300),
            (None, 1_000_000, 86_400, 1_000),
            (Some(1_000), 10, 86_400, 1),
        ] {
            let definition = PipeDefinition { list_interval_ms, ..PipeDefinition::default() };
            assert_eq!(
                quiet_interval(&definition, files, 5, quiet_seconds * 1_000),
                expected_seconds * 1_000
            );
        }
    }

    #[test]
    fn the_interval_grows_with_the_cost_of_a_listing_unless_it_is_set() {
        let mut definition = PipeDefinition::default();
        assert_eq!(interval(&definition, 10, 5), 2_000);
        assert_eq!(interval(&definition, 10, 1_000), 20_000);
        assert_eq!(interval(&definition, 100_000, 1_000), 100_000);
        definition.integration = Some("queue".into());
        assert_eq!(interval(&definition, 100_000, 1_000), 3_600_000);
        definition.list_interval_ms = Some(500);
        assert_eq!(interval(&definition, 100_000, 1_000), 500);
    }

    /// The pause in seconds and the requests per day of each of these busy pipes, whose locations have `pages` pages.
    fn budgeted(mode: ListingMode, pipes: u64, pages: u64) -> (Option<u64>, u64) {
        let integration = (mode == ListingMode::Events).then(|| "queue".to_owned());
        let pipe = pipe(&PipeDefinition { integration, ..PipeDefinition::default() });
        let sweep = Sweep { requests: pages, ..Sweep::default() };
        let mut pace = ListingPace { mode, sweep, ..ListingPace::default() };
        let own = demand(&pace);
        let stage =
            Demand { polling_pipes: pipes * own.polling_pipes, sweep_requests: pipes * own.sweep_requests };
        let requests = if mode == ListingMode::Polling { 1 } else { pages };
        let next =
            Listing { request: 1, ended_on_ms: 0, duration_ms: 0, files: requests * 1_000, error: None };
        schedule(&mut pace, &pipe, (&next, requests), stage, 0);
        (pace.pause_ms.map(|ms| ms / 1_000), pace.requests_per_day)
    }

    #[test]
    fn the_pipes_of_a_stage_share_its_requests() {
        for (mode, pipes, pages, expected) in [
            (ListingMode::Unbudgeted, 100, 100, (None, 86_400)),
            (ListingMode::Small, 1, 1, (Some(2), 43_200)),
            (ListingMode::Small, 100, 1, (Some(100), 864)),
            (ListingMode::Polling, 1, 5, (Some(2), 43_908)),
            // Ten million objects cost 1.5 requests a second.
            (ListingMode::Polling, 100, 100, (Some(100), 1_289)),
            (ListingMode::Events, 5, 1, (Some(3_600), 24)),
            (ListingMode::Events, 100, 100, (Some(20_312), 425)),
            // As often as without a budget.
            (ListingMode::Unordered, 1, 5, (Some(5), 86_400)),
            (ListingMode::Unordered, 100, 100, (Some(100), 86_400)),
        ] {
            assert_eq!(budgeted(mode, pipes, pages), expected, "{mode:?}, {pipes} pipes, {pages} pages");
        }
    }
}
