//! `system.audit_log`: the newest records of all coordinators.

use futures::future::join_all;
use stevedore_access::row_values::redacted_statement;
use stevedore_bind::columns::system::AUDIT_LOG;
use stevedore_bind::results::Value;
use stevedore_bind::rows::{MAX_BYTES, MAX_ROWS, row_bytes};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::config::Peer;
use stevedore_cluster::security::audit::{Newest, Record};
use stevedore_parser::ColumnValues;
use stevedore_state::accounts::{self, Grantee, Object, Rights};
use stevedore_types::privilege::Privilege;
use stevedore_types::{ErrorKind, Result};

use super::Listings;
use super::scan::{Scan, stream_of};

/// Marks the row of a coordinator whose records are missing.
const MISSING: &str = "missing";

fn row(record: Record) -> Vec<Value> {
    let objects: Vec<String> =
        record.objects.iter().map(|object| format!("{} {}", object.kind, object.name)).collect();
    vec![
        Value::Int(record.time),
        record.coordinator.into(),
        record.user.into(),
        record.role.into(),
        record.client.into(),
        record.session.into(),
        record.action.into(),
        objects.join(", ").into(),
        record.outcome.as_str().into(),
        record.error.into(),
        record.statement.into(),
        record.job.into(),
        record.duration_ms.into(),
        record.left_out.into(),
    ]
}

/// The row for a coordinator that did not respond, so that the remaining records are not mistaken for the complete log.
fn missing(now_ms: i64, peer: Peer, error: ErrorKind) -> Vec<Value> {
    let name = if peer.name.is_empty() { peer.id.to_string() } else { peer.name };
    let known = |column: &str| match column {
        "time" => Value::Int(now_ms),
        "coordinator" => name.as_str().into(),
        "outcome" => MISSING.into(),
        "error" => error.as_str().into(),
        _ => Value::Null,
    };
    AUDIT_LOG.iter().map(|(column, _)| known(column)).collect()
}

/// Merges the records of all responses, newest first, as far back as every response reaches.
fn merged(responses: Vec<Newest>) -> Vec<Record> {
    let since_ms = responses.iter().map(|response| response.since_ms).max().unwrap_or_default();
    let lines = responses.into_iter().flat_map(|response| response.lines);
    // A newer coordinator may send records that this one cannot parse.
    let records = lines.filter_map(|line| serde_json::from_str::<Record>(&line).ok());
    let mut records: Vec<Record> = records.filter(|record| record.time >= since_ms).collect();
    // The sort is stable, so each coordinator's records keep their order.
    records.sort_by_key(|record| std::cmp::Reverse(record.time));
    records
}

fn without_row_values(rights: &Rights, record: Record) -> Result<Record> {
    let by = record.user.clone().map(Grantee::User);
    let statement = record.statement.map(|sql| redacted_statement(rights, by.as_ref(), record.time, sql));
    Ok(Record { statement: statement.transpose()?, ..record })
}

impl Listings {
    pub(super) async fn audit_scan<'a>(
        &self,
        handle: &StatementHandle,
        rights: &Rights,
        wanted: &'a ColumnValues,
    ) -> Result<Scan<'a>> {
        let mut rows = self.audit_rows(handle, rights).await?;
        // Like those that the coordinators have not sent, the records that one statement cannot read remain in the files.
        let mut bytes = 0;
        let fits = |row: &&Vec<Value>| {
            bytes += row_bytes(row);
            bytes <= MAX_BYTES
        };
        let fitting = rows.iter().take(MAX_ROWS).take_while(fits).count();
        rows.truncate(fitting);
        Ok(Scan::new("system.audit_log", AUDIT_LOG, wanted, stream_of(rows)))
    }

    /// The rows of `system.audit_log`: all for cluster administrators, and their own for other users.
    async fn audit_rows(&self, handle: &StatementHandle, rights: &Rights) -> Result<Vec<Vec<Value>>> {
        let sees_all = rights.may(Privilege::Super, &Object::Everything)?;
        if !sees_all && rights.is_role() {
            return Ok(Vec::new());
        }
        let user = (!sees_all).then(|| rights.name().to_owned());
        // Older records with this name belong to a user who was dropped.
        let since_ms = match &user {
            Some(name) => accounts::user(&**rights.view(), name)?.map_or(i64::MAX, |user| user.created_on_ms),
            None => i64::MIN,
        };
        let (peers, user) = (self.context.replica.peers(), &user);
        let asked = peers.all().into_iter().map(|peer| async move {
            let response = if peer.id == peers.me().id {
                self.audit.newest(user.clone()).await
            } else {
                let response = peers.audit_records(peer.id, user.clone()).await;
                response.map(|response| Newest { lines: response.records, since_ms: response.since_ms })
            };
            response.map_err(|error| (peer, error))
        });
        let (mut responses, mut rows) = (Vec::new(), Vec::new());
        for response in join_all(asked).await {
            match response {
                Ok(response) => responses.push(response),
                Err((peer, error)) => {
                    tracing::info!(coordinator = %peer.id, %error, "the audit log of a coordinator is missing");
                    rows.push(missing(self.context.replica.now_ms(), peer, error.kind()));
                }
            }
        }
        if responses.iter().any(|response| response.since_ms > since_ms.max(0)) {
            self.note_partial_history(handle, "audit records", "search the files of the audit log");
        }
        for record in merged(responses).into_iter().filter(|record| record.time >= since_ms) {
            rows.push(row(if sees_all { without_row_values(rights, record)? } else { record.as_told() }));
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn responses_are_merged_over_their_common_time_range() {
        let response = |name: &str, times: &[i64], since_ms| {
            let line = |time: &i64| {
                let record = Record { time: *time, coordinator: name.into(), ..Record::default() };
                serde_json::to_string(&record).unwrap()
            };
            Newest { lines: times.iter().map(line).collect(), since_ms }
        };
        let records = merged(vec![response("a", &[9, 5, 2], 0), response("b", &[8, 4], 4)]);
        let found: Vec<_> = records.iter().map(|record| (record.coordinator.as_str(), record.time)).collect();
        assert_eq!(found, [("a", 9), ("b", 8), ("a", 5), ("b", 4)]);
    }
}
