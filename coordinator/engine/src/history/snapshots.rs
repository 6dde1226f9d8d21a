//! Resolves `AT (…)` to a snapshot. A worker evaluates timestamps, like any other expression.

use arrow::array::{Array, TimestampMicrosecondArray};
use chrono::{DateTime, SecondsFormat};
use futures::StreamExt;
use iceberg::spec::TableMetadata;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{ObjectRef, TimeTravel};
use stevedore_proto::v1;
use stevedore_state::catalog::Table;
use stevedore_tables::committer::timeline::{self, Period};
use stevedore_tables::committer::{METADATA_SUFFIX, TRANSACTION_ID};
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::TableId;
use stevedore_types::quote::literal;
use stevedore_types::{Error, Result};

use super::History;

/// How errors refer to the time travel timestamp.
pub(crate) const AT_TIME: &str = "AT (TIMESTAMP => …)";

/// The pin key for a relation's snapshot, which is pinned in addition to its table's metadata.
pub(crate) fn pin_of(table: TableId, relation: &str) -> String {
    format!("{table}@{relation}")
}

/// The metadata file that a handle pins a table to. It is validated, because clients can put anything in their tickets.
///
/// # Errors
/// Permission denied, if the file does not belong to this table.
pub(crate) fn pinned_metadata(handle: &StatementHandle, table: &Table) -> Result<Option<String>> {
    let Some(pin) = handle.pin(&table.id.to_string()) else { return Ok(None) };
    if !is_sibling_metadata_file(pin, &table.metadata_location) {
        let message =
            format!("the ticket refers to a version that does not belong to table '{}'", table.name);
        return Err(Error::denied(message).hint("run the statement again"));
    }
    Ok(Some(pin.clone()))
}

/// Whether `pin` is a metadata file directly in the directory of `current`, with a name that no store interprets as a path.
fn is_sibling_metadata_file(pin: &str, current: &str) -> bool {
    let (Some((folder, name)), Some((own_folder, _))) = (pin.rsplit_once('/'), current.rsplit_once('/'))
    else {
        return false;
    };
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
    folder == own_folder && is_plain && name.ends_with(METADATA_SUFFIX)
}

/// Formats a timestamp for messages.
pub(crate) fn shown(micros: i64) -> String {
    match DateTime::from_timestamp_micros(micros) {
        Some(time) => time.to_rfc3339_opts(SecondsFormat::AutoSi, true),
        None => format!("{micros} µs after 1970"),
    }
}

fn hint_of(table: &ObjectRef) -> String {
    format!("SELECT * FROM system.snapshots({}) lists them", literal(&table.in_sql()))
}

/// Looks up a snapshot by id.
pub(crate) fn named(metadata: &TableMetadata, table: &ObjectRef, id: &str) -> Result<i64> {
    id.trim().parse().ok().filter(|id| metadata.snapshot_by_id(*id).is_some()).ok_or_else(|| {
        Error::not_found(format!("snapshot '{id}' of table '{table}' does not exist"))
            .about(&table.name)
            .hint(hint_of(table))
    })
}

/// Each statement of a transaction has a snapshot, but only the last one was ever visible to others.
fn committed_periods(metadata: &TableMetadata) -> Vec<Period> {
    let transaction_of = |period: &Period| {
        metadata.snapshot_by_id(period.snapshot)?.summary().additional_properties.get(TRANSACTION_ID)
    };
    let all = timeline::periods(metadata);
    let mut committed: Vec<Period> = Vec::new();
    for (index, period) in all.iter().enumerate() {
        let transaction = transaction_of(period);
        if transaction.is_none() || transaction != all.get(index + 1).and_then(transaction_of) {
            committed.push(*period);
        } else if let Some(previous) =
            committed.last_mut().filter(|previous| previous.until_ms == period.from_ms)
        {
            previous.until_ms = period.until_ms;
        }
    }
    committed
}

/// The snapshot that was current at the given time. If it has expired, no other one is substituted.
fn as_of(metadata: &TableMetadata, table: &ObjectRef, at_us: i64) -> Result<i64> {
    let about = |error: Error| error.about(&table.name);
    let periods = committed_periods(metadata);
    let Some(first) = periods.first() else {
        return Err(about(
            Error::not_found(format!("table '{table}' has no snapshot yet")).diagnosed(Code::MISSING_TABLE),
        ));
    };
    let at_ms = at_us.div_euclid(1000);
    let shown_ms = |time_ms: i64| shown(time_ms.saturating_mul(1000));
    let Some(index) = periods.iter().rposition(|period| period.from_ms <= at_ms) else {
        return Err(about(
            Error::not_found(format!(
                "table '{table}' has no snapshot at or before {}; its oldest is from {}",
                shown(at_us),
                shown_ms(first.from_ms)
            ))
            .diagnosed(Code::MISSING_TABLE),
        )
        .hint(hint_of(table)));
    };
    if at_ms < periods[index].until_ms {
        return Ok(periods[index].snapshot);
    }
    let nearest: Vec<String> =
        periods[index..].iter().take(2).map(|period| shown_ms(period.from_ms)).collect();
    Err(about(Error::not_found(format!(
        "the snapshot of table '{table}' at {} has expired; the nearest are from {}",
        shown(at_us),
        nearest.join(" and ")
    )))
    .hint(
        "use one of these times, or a round one such as a full hour: older history is kept at coarser steps",
    ))
}

impl History {
    /// The snapshot of a table that `AT (…)` names.
    pub(crate) async fn snapshot_at(
        &self,
        handle: &StatementHandle,
        metadata: &TableMetadata,
        table: &ObjectRef,
        at: &TimeTravel,
    ) -> Result<i64> {
        match at {
            TimeTravel::Snapshot(id) => named(metadata, table, id),
            TimeTravel::Timestamp(time) => as_of(metadata, table, self.instant(handle, time, AT_TIME).await?),
        }
    }

    /// Like [`Self::snapshot_at`], for the offset of a stream. `None` if the table existed, but had no snapshot yet.
    pub(crate) async fn offset_at(
        &self,
        handle: &StatementHandle,
        metadata: &TableMetadata,
        (table, name): (&Table, &ObjectRef),
        at: &TimeTravel,
    ) -> Result<Option<i64>> {
        let TimeTravel::Timestamp(time) = at else {
            return self.snapshot_at(handle, metadata, name, at).await.map(Some);
        };
        let at_us = self.instant(handle, time, AT_TIME).await?;
        let at_ms = at_us.div_euclid(1000);
        let oldest = metadata.snapshots().min_by_key(|snapshot| snapshot.sequence_number());
        let was_empty =
            oldest.is_none_or(|oldest| oldest.sequence_number() == 1 && oldest.timestamp_ms() > at_ms);
        if was_empty && at_ms >= table.created_on_ms {
            Ok(None)
        } else {
            as_of(metadata, name, at_us).map(Some)
        }
    }

    /// Evaluates a constant expression as a TIMESTAMP, in microseconds. Errors refer to it as `what`.
    pub(crate) async fn instant(&self, handle: &StatementHandle, time: &str, what: &str) -> Result<i64> {
        let context = |e: Error| e.context(what);
        let spec = v1::QuerySpec {
            sql: format!("SELECT __cast({time}, 'TIMESTAMP') AS at"),
            settings: handle.settings.clone().into_iter().collect(),
            traceparent: stevedore_server::telemetry::current_traceparent().unwrap_or_default(),
            ..v1::QuerySpec::default()
        };
        let (_, mut batches) = self.workers.run(&handle.group()?, &spec).await.map_err(context)?;
        while let Some(batch) = batches.next().await {
            let batch = batch.map_err(context)?;
            let times =
                batch.columns().first().and_then(|c| c.as_any().downcast_ref::<TimestampMicrosecondArray>());
            if let Some(times) = times.filter(|times| !times.is_empty()) {
                return match times.is_valid(0) {
                    true => Ok(times.value(0)),
                    false => Err(Error::invalid(format!("{what} is NULL; expected a timestamp"))),
                };
            }
        }
        Err(Error::internal(format!("a worker returned no value for {what}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_is_a_metadata_file_of_its_own_table() {
        let is_taken = |pin: &str| {
            is_sibling_metadata_file(&format!("s3://b/{pin}"), "s3://b/t/metadata/2-b.metadata.json")
        };
        assert!(is_taken("t/metadata/1-a.metadata.json"));
        assert!(is_taken("t/metadata/1-a.gz.metadata.json"));
        for pin in [
            "u/metadata/1.metadata.json",
            "t/metadata2/1.metadata.json",
            "t/metadata/../../u/metadata/1.metadata.json",
            "t/metadata/..%2F..%2Fu%2Fmetadata%2F1.metadata.json",
            "t/metadata/..\\1.metadata.json",
            "t/metadata/x?.metadata.json",
            "t/metadata/..",
            "t/metadata/",
        ] {
            assert!(!is_taken(pin), "{pin}");
        }
    }
}
