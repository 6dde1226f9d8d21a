//! The problems of stages with MONITOR_FILES: files that no pipe selects, and pipes that the producer seems to have forgotten.

use stevedore_state::accounts::Object;
use stevedore_state::catalog;
use stevedore_state::keyed::ranking_tables_of;
use stevedore_state::pipes::{self, ListingMode, Pipe, Rhythm};
use stevedore_state::problems::{self, StageSurvey, Subject};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::StageId;
use stevedore_types::privilege::Privilege;

use super::Check;
use super::pipes::{IDLE, STALLED};
use crate::finding::{Delay, Finding, format_duration};
use crate::problem::ProblemKind;
use crate::target::Target;

const WITHHELD: &str = "withheld: the cause names files, and needs READ on the stage";

/// When a pipe has received files.
#[derive(Debug, Clone, Copy)]
struct Arrivals {
    last_ms: UnixMillis,
    rhythm: Option<Rhythm>,
    /// The start of its last sweep, if its other listings are polls.
    swept_on_ms: Option<UnixMillis>,
}

impl Check<'_> {
    pub(super) fn stages(&mut self) -> Result<()> {
        for (id, survey) in problems::stage_surveys(self.view)? {
            let scope = &self.facts.scope;
            if scope.is_whole {
                self.unselected_files(id, &survey);
            }
            if scope.pipes.iter().any(|pipe| survey.pipes.contains(&pipe.name)) {
                self.stopped_pipes(&survey)?;
            }
        }
        Ok(())
    }

    fn unselected_files(&mut self, id: StageId, survey: &StageSurvey) {
        let examples = survey.examples.join("', '");
        let cause = match (&survey.error, survey.files) {
            (Some(error), _) => format!("files that no pipe loads cannot be found: {error}"),
            (None, 0) => return,
            (None, files) => {
                let subject =
                    if files == 1 { "1 file:".to_owned() } else { format!("{files} files, such as") };
                format!(
                    "no pipe loads {subject} '{examples}'; for a new table, stevedore fix DIR writes and applies \
                     its script, and IGNORE_PATTERN in the stage's definition excludes other files"
                )
            }
        };
        let target = Target::new(Subject::Stage(id), &survey.name, Object::Stage(id));
        let finding = Finding::new(&target, "unselected_files", ProblemKind::Warning, cause)
            .guarded(Privilege::Read, Object::Stage(id), WITHHELD)
            .acknowledgeable(survey.occurrence)
            .delayed(Delay::Short);
        self.report(finding);
    }

    fn stopped_pipes(&mut self, survey: &StageSurvey) -> Result<()> {
        let mut all: Vec<(Pipe, Arrivals)> = Vec::new();
        for name in &survey.pipes {
            let Some(pipe) = pipes::pipe(self.view, name)? else { continue };
            if pipe.definition.auto_ingest && !pipe.definition.is_paused {
                let progress = pipes::progress(self.view, pipe.id)?;
                let pace = pipes::listing_pace(self.view, pipe.id, &progress)?;
                let arrivals = Arrivals {
                    last_ms: progress.idle_since(&pipe),
                    rhythm: progress.rhythm,
                    swept_on_ms: (pace.mode == ListingMode::Polling).then_some(pace.sweep.started_on_ms),
                };
                all.push((pipe, arrivals));
            }
        }
        let arrivals: Vec<Arrivals> = all.iter().map(|(_, arrivals)| *arrivals).collect();
        for (pipe, own) in &all {
            let target = Target::from_pipe(pipe);
            // Overlapping stages share pipes, and IDLE_ALERT_AFTER says the same.
            let is_known = self.found(&target.subject, &["files_stopped", IDLE, STALLED]).is_some();
            if is_known || !has_stopped(*own, &arrivals) || self.loads_changes(pipe)? {
                continue;
            }
            if may_have_missed_files(*own, &arrivals) {
                self.leave_undecided(&target, &["files_stopped"]);
                continue;
            }
            let cause = format!(
                "no file has arrived for {}, although the other pipes of its stage keep receiving files; \
                 its table keeps its last rows",
                format_duration(self.now_ms - own.last_ms)
            );
            let finding = Finding::new(&target, "files_stopped", ProblemKind::Warning, cause)
                .since(own.last_ms)
                .acknowledgeable(own.last_ms.unsigned_abs())
                .delayed(Delay::Extended);
            self.report(finding);
        }
        Ok(())
    }

    /// A replicated table gets files only when it changes.
    fn loads_changes(&self, pipe: &Pipe) -> Result<bool> {
        let Some(table) = catalog::table_by_uuid(self.view, pipe.scope.ledger.0)? else { return Ok(false) };
        Ok(ranking_tables_of(self.view, table.id)?.iter().any(|keyed| !keyed.definition.with_ties))
    }
}

/// Whether half of the other pipes have had two deliveries since this one's last, and for longer than it usually pauses.
fn has_stopped(own: Arrivals, all: &[Arrivals]) -> bool {
    let overdue_ms = own.last_ms + own.rhythm.map_or(0, |rhythm| rhythm.longest_gap_ms * 3 / 2);
    let has_continued = |other: &&Arrivals| {
        // The delivery before may only have been a little later than this pipe's.
        let is_later_delivery = |rhythm: Rhythm| {
            rhythm.previous_arrival_ms - own.last_ms > (other.last_ms - rhythm.previous_arrival_ms) / 10
        };
        other.last_ms > overdue_ms && other.rhythm.is_some_and(is_later_delivery)
    };
    let continuing = all.iter().filter(has_continued).count();
    continuing > 0 && 2 * continuing + 1 >= all.len()
}

/// Whether the files may have arrived under names that polls skip. A sweep settles that if half of the other pipes had two
/// deliveries before it: their last ones, or any, judging by their rhythm.
fn may_have_missed_files(own: Arrivals, all: &[Arrivals]) -> bool {
    let Some(swept_on_ms) = own.swept_on_ms else { return false };
    let is_before_sweep = |other: &&Arrivals| {
        let second_delivery_ms = other.rhythm.map(|rhythm| own.last_ms + 2 * rhythm.longest_gap_ms);
        other.last_ms > own.last_ms
            && second_delivery_ms.is_some_and(|ms| ms.min(other.last_ms) < swept_on_ms)
    };
    let settled = all.iter().filter(is_before_sweep).count();
    settled == 0 || 2 * settled + 1 < all.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From the times of a pipe's deliveries.
    fn arrivals(times: &[UnixMillis]) -> Arrivals {
        let longest_gap_ms = times.windows(2).map(|pair| pair[1] - pair[0]).max();
        Arrivals {
            last_ms: times[times.len() - 1],
            swept_on_ms: None,
            rhythm: longest_gap_ms
                .map(|longest_gap_ms| Rhythm { previous_arrival_ms: times[times.len() - 2], longest_gap_ms }),
        }
    }

    #[test]
    fn a_pipe_has_stopped_when_it_has_missed_two_deliveries_of_the_others() {
        let cases: [(&str, &[&[UnixMillis]], bool); 7] = [
            ("the others come first today", &[&[0], &[1, 100]], false),
            ("one is missed", &[&[0, 100], &[1, 101, 201]], false),
            ("two are missed", &[&[0, 100], &[1, 101, 201, 301]], true),
            ("only the first has come", &[&[0], &[1, 101, 201]], true),
            ("it is weekly", &[&[0, 700], &[1, 801, 901, 1001]], false),
            ("all have stopped", &[&[0, 100], &[1, 101]], false),
            ("only one of many continues", &[&[0], &[0], &[0], &[0, 100, 200]], false),
        ];
        for (case, times, expected) in cases {
            let all: Vec<Arrivals> = times.iter().map(|times| arrivals(times)).collect();
            assert_eq!(has_stopped(all[0], &all), expected, "{case}");
        }
    }

    #[test]
    fn only_a_sweep_shows_that_a_polling_pipe_has_stopped() {
        let others = arrivals(&[1, 101, 201, 301, 401]);
        for (swept_on_ms, expected) in
            [(None, false), (Some(150), true), (Some(250), true), (Some(350), false)]
        {
            let own = Arrivals { swept_on_ms, ..arrivals(&[0, 100]) };
            assert_eq!(may_have_missed_files(own, &[own, others]), expected, "{swept_on_ms:?}");
        }
    }
}
