//! Decides which data files and segments can have rows of the sources that a scan asks for.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use iceberg::spec::DataFile;
use stevedore_iceberg::row_source::Segment;
use stevedore_iceberg::source_bounds;
use stevedore_proto::v1::LoadedFiles;
use stevedore_types::Result;
use stevedore_types::ids::JobId;

use super::source_columns::SourceColumn;

/// The ascending indexes of some files of each job.
#[derive(Debug)]
struct Loads(BTreeMap<JobId, Vec<u32>>);

impl Loads {
    fn overlaps(&self, range: &RangeInclusive<(JobId, u32)>) -> bool {
        self.0.range(range.start().0..=range.end().0).any(|(job, files)| {
            let first = files.partition_point(|file| (*job, *file) < *range.start());
            files.get(first).is_some_and(|file| (*job, *file) <= *range.end())
        })
    }
}

/// Conditions that the source of every returned row meets. `None` allows any value.
#[derive(Debug, Clone, Default)]
pub(crate) struct SourceFilter {
    loads: Option<Arc<Loads>>,
    jobs: Option<BTreeSet<JobId>>,
    names: Option<BTreeSet<Vec<u8>>>,
    only_foreign: bool,
}

impl SourceFilter {
    /// The filter for `TableScan.loads`.
    ///
    /// # Errors
    /// Invalid input for a malformed job id.
    pub(super) fn of_loads(loads: Vec<LoadedFiles>) -> Result<Self> {
        let mut by_job: BTreeMap<JobId, Vec<u32>> = BTreeMap::new();
        for load in loads {
            by_job.entry(load.job_id.parse()?).or_default().extend(load.files);
        }
        by_job.values_mut().for_each(|files| files.sort_unstable());
        Ok(Self { loads: (!by_job.is_empty()).then(|| Arc::new(Loads(by_job))), ..Self::default() })
    }

    /// Adds what a query's filters imply about a hidden column.
    pub(super) fn restrict(&mut self, column: SourceColumn, filters: &[Expr]) {
        let conditions = || filters.iter().flat_map(split_conjunction);
        let values =
            conditions().filter_map(|condition| allowed_values(condition, column)).min_by_key(Vec::len);
        match (column, values) {
            (SourceColumn::Job, Some(ids)) => {
                self.jobs = Some(ids.iter().filter_map(|id| id.parse().ok()).collect())
            }
            (SourceColumn::File, Some(names)) => {
                self.names = Some(names.into_iter().map(Vec::from).collect())
            }
            (SourceColumn::Foreign, _) => {
                self.only_foreign = conditions().any(|condition| is_column(condition, column))
            }
            _ => {}
        }
    }

    /// Whether only the rows of [matching](Self::matches) segments are wanted, and so none whose source is unknown.
    pub(super) fn selects_segments(&self) -> bool {
        self.loads.is_some() || self.jobs.is_some() || self.names.is_some()
    }

    pub(super) fn matches(&self, segment: &Segment) -> bool {
        let load = (segment.job, segment.file);
        self.overlaps(&(load..=load))
            && self.names.as_ref().is_none_or(|names| names.contains(segment.name.as_bytes()))
    }

    /// Whether a data file may have wanted rows, according to its manifest entry.
    pub(super) fn may_match(&self, file: &DataFile) -> bool {
        let Some(loads) = source_bounds::loads(file) else { return true };
        // A data file is named after the job that wrote it. If that is a load, it contains no other engine's rows.
        let name = file.file_path().rsplit('/').next().unwrap_or_default();
        if self.only_foreign && name.starts_with(&loads.start().0.to_string()) {
            return false;
        }
        let has_name = self.names.as_ref().zip(source_bounds::names(file)).is_none_or(|(names, bounds)| {
            names.range(bounds.start().to_vec()..=bounds.end().to_vec()).next().is_some()
        });
        has_name && self.overlaps(&loads)
    }

    fn overlaps(&self, range: &RangeInclusive<(JobId, u32)>) -> bool {
        self.loads.as_ref().is_none_or(|loads| loads.overlaps(range))
            && self
                .jobs
                .as_ref()
                .is_none_or(|jobs| jobs.range(range.start().0..=range.end().0).next().is_some())
    }
}

/// The only values of a column for which a condition is true, if it consists of `=`, IN and OR.
fn allowed_values(condition: &Expr, column: SourceColumn) -> Option<Vec<&str>> {
    let mut values: Vec<&Expr> = Vec::new();
    for alternative in split_binary(condition, Operator::Or) {
        match alternative {
            // The optimizer moves literals to the right.
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) if is_column(left, column) => {
                values.push(right)
            }
            Expr::InList(list) if !list.negated && is_column(&list.expr, column) => values.extend(&list.list),
            _ => return None,
        }
    }
    values.into_iter().map(|value| value.as_literal()?.try_as_str()?).collect()
}

fn is_column(expr: &Expr, column: SourceColumn) -> bool {
    expr.try_as_col().is_some_and(|named| named.name == column.name())
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::{ident, lit};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_range_overlaps_only_the_loads_within_it() {
        let job = |number| JobId(Uuid::from_u128(number));
        let loads = Loads([(job(1), vec![1, 3]), (job(2), vec![]), (job(4), vec![0])].into());
        let all: Vec<_> = (0..6).flat_map(|number| (0..5).map(move |file| (job(number), file))).collect();
        for (index, first) in all.iter().enumerate() {
            for range in all[index..].iter().map(|last| *first..=*last) {
                let expected =
                    [(job(1), 1), (job(1), 3), (job(4), 0)].iter().any(|load| range.contains(load));
                assert_eq!(loads.overlaps(&range), expected, "{range:?}");
            }
        }
    }

    #[test]
    fn only_equalities_with_literals_restrict_a_column() {
        let file = || ident("source$file");
        let either = file().eq(lit("a")).or(file().in_list(vec![lit("b"), lit("c")], false));
        assert_eq!(allowed_values(&either, SourceColumn::File), Some(vec!["a", "b", "c"]));
        for condition in [
            either.clone().or(file().is_null()),
            either.or(ident("other").eq(lit("a"))),
            file().not_eq(lit("a")),
            file().in_list(vec![lit("a")], true),
            file().in_list(vec![lit("a"), ident("other")], false),
        ] {
            assert_eq!(allowed_values(&condition, SourceColumn::File), None, "{condition}");
        }
    }
}
