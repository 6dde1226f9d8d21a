//! The messages that announce a problem and its resolution.
//!
//! A webhook that watches problems gets PROBLEM_OPENED, PROBLEM_UPDATED and PROBLEM_RESOLVED. The ERROR_INTEGRATION of a pipe, task
//! or keyed table gets the same news as one of that object's alerts, because its receiver may know only their types and fields.

use serde_json::{Value, json};
use stevedore_state::alerts::{Detail, Kind, Sender};
use stevedore_state::problems::{Announcement, Notice, Phase};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::derived_id;
use uuid::Uuid;

use super::alert_messages::{detail_json, name_field, type_name};
use super::message::{Message, timestamp};

/// The part of a message that depends on who receives it.
struct Body {
    type_name: &'static str,
    fields: Vec<(&'static str, Value)>,
    item: Value,
}

/// `is_grouped` is whether the webhook's alerts have the field `count`.
pub(super) fn problem_message(announcement: &Announcement, phase: Phase, is_grouped: bool) -> Message {
    let notice = &announcement.notice;
    let body = match &notice.sender {
        Some(sender) => alert_body(announcement, phase, sender, is_grouped),
        None => problem_body(announcement, phase),
    };
    let incident = incident_id(announcement);
    // Receivers drop a message whose id they have seen. An update differs from the last one by its number of files.
    let name_in_incident = format!("{}/{}", problem_type(announcement, phase), notice.failed_files);
    Message {
        id: derived_id(incident, name_in_incident.as_bytes()),
        incident,
        type_name: body.type_name,
        time_ms: match (phase, announcement.resolved_on_ms) {
            (Phase::Resolved, Some(resolved_on_ms)) => resolved_on_ms,
            _ => announcement.announced_on_ms,
        },
        is_resolution: phase == Phase::Resolved,
        is_warning: notice.severity.eq_ignore_ascii_case("warning"),
        fields: body.fields,
        items: vec![body.item],
        headline: headline(notice, phase),
        lines: detail_lines(notice, phase),
    }
}

/// The same for all messages about one problem, whichever leader sends them.
fn incident_id(announcement: &Announcement) -> Uuid {
    derived_id(Uuid::from_u64_pair(u64::MAX, announcement.problem), &announcement.since_ms.to_be_bytes())
}

fn problem_type(announcement: &Announcement, phase: Phase) -> &'static str {
    match phase {
        Phase::Opened if announcement.is_update => "PROBLEM_UPDATED",
        Phase::Opened => "PROBLEM_OPENED",
        Phase::Resolved => "PROBLEM_RESOLVED",
    }
}

fn problem_body(announcement: &Announcement, phase: Phase) -> Body {
    let notice = &announcement.notice;
    let item = json!({
        "objectType": notice.object_type,
        "database": notice.database,
        "name": notice.name,
        "code": notice.code,
        "severity": notice.severity,
        "since": timestamp(announcement.since_ms),
        "cause": notice.cause,
        "remedy": notice.remedy,
    });
    Body { type_name: problem_type(announcement, phase), fields: Vec::new(), item }
}

fn qualified_name(notice: &Notice) -> String {
    match &notice.database {
        Some(database) => format!("{database}.{}", notice.name),
        None => notice.name.clone(),
    }
}

fn headline(notice: &Notice, phase: Phase) -> String {
    let object = describe_object(notice);
    let problem = notice.code.replace('_', " ");
    match phase {
        Phase::Opened => format!("{object} has a problem: {problem}"),
        Phase::Resolved => format!("{object} no longer has an open problem: {problem}"),
    }
}

/// As at the start of a sentence: `Keyed table 'sales.orders'`.
fn describe_object(notice: &Notice) -> String {
    let mut noun = notice.object_type.to_ascii_lowercase().replace('_', " ");
    // The names of pipes and tasks are unique in the cluster.
    let name = if noun == "pipe" || noun == "task" { notice.name.clone() } else { qualified_name(notice) };
    if let Some(initial) = noun.get_mut(..1) {
        initial.make_ascii_uppercase();
    }
    format!("{noun} '{name}'")
}

fn detail_lines(notice: &Notice, phase: Phase) -> Vec<String> {
    match (phase, &notice.remedy) {
        (Phase::Opened, Some(remedy)) => vec![notice.cause.clone(), format!("remedy: {remedy}")],
        (Phase::Opened, None) => vec![notice.cause.clone()],
        (Phase::Resolved, _) => vec![format!("the cause was: {}", notice.cause)],
    }
}

fn alert_body(announcement: &Announcement, phase: Phase, sender: &Sender, is_grouped: bool) -> Body {
    let Announcement { notice, since_ms, .. } = announcement;
    let kind = alert_kind(notice.kind, sender);
    let sender_name = match sender {
        Sender::Pipe(name) | Sender::Task(name) => name.clone(),
        Sender::KeyedTable(_) => qualified_name(notice),
    };
    let mut fields = vec![(name_field(sender), json!(sender_name))];
    if phase == Phase::Opened && kind == Kind::FailedRuns {
        // No run has caused the problem, but receivers expect these fields.
        fields.extend(["taskId", "rootTaskName", "rootTaskId"].map(|field| (field, json!(""))));
    }
    // Keyed tables have only grouped alerts.
    if is_grouped || matches!(sender, Sender::KeyedTable(_)) {
        fields.push(("count", json!(1)));
    }
    match phase {
        Phase::Opened => {
            Body { type_name: type_name(kind, sender), fields, item: alert_item(kind, notice, *since_ms) }
        }
        Phase::Resolved => {
            let item = detail_json(&Detail::Recovered { from: kind, since_ms: *since_ms }, sender);
            Body { type_name: type_name(Kind::Recoveries, sender), fields, item }
        }
    }
}

/// Only tasks have failed runs, and only other objects stall, so each uses its own kind for both.
fn alert_kind(kind: Kind, sender: &Sender) -> Kind {
    match (kind, sender) {
        (Kind::Stalled | Kind::FailedRuns, Sender::Task(_)) => Kind::FailedRuns,
        (Kind::FailedRuns, _) => Kind::Stalled,
        (kind, _) => kind,
    }
}

/// The fields of [`detail_json`], without a run, file or job.
fn alert_item(kind: Kind, notice: &Notice, since_ms: UnixMillis) -> Value {
    let error = match &notice.remedy {
        Some(remedy) => format!("{} (remedy: {remedy})", notice.cause),
        None => notice.cause.clone(),
    };
    match kind {
        Kind::FailedFiles => json!({"fileName": "", "firstError": error}),
        Kind::Stalled => json!({"errorMessage": error}),
        Kind::Idle => json!({"idleSince": timestamp(since_ms)}),
        Kind::FailedRuns => json!({
            "runId": "",
            "scheduledTime": null,
            "queryStartTime": null,
            "completedTime": null,
            "queryId": "",
            "errorKind": "",
            "errorCode": "",
            "errorMessage": error,
        }),
        Kind::RejectedRows | Kind::SkippedFiles | Kind::SchemaChanges | Kind::Warnings | Kind::Recoveries => {
            json!({"fileName": null, "code": notice.code, "message": error, "rejectedRows": 0, "jobId": null})
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::ids::TableId;

    use super::*;

    fn announcement(problem: u64, kind: Kind, sender: Option<Sender>) -> Announcement {
        let notice = Notice {
            object_type: "keyed_table".into(),
            database: Some("d".into()),
            name: "t".into(),
            code: "no_workers".into(),
            severity: "error".into(),
            cause: "why".into(),
            remedy: Some("how".into()),
            failed_files: 0,
            kind,
            sender,
        };
        let stored = json!({
            "problem": problem,
            "since_ms": 1,
            "notice": notice,
            "announced_on_ms": 2,
            "resolved_on_ms": 3,
            "is_update": false,
            "is_opening_sent": false,
        });
        serde_json::from_value(stored).unwrap()
    }

    #[test]
    fn an_error_integration_receives_the_types_of_its_object() {
        let pipe = Some(Sender::Pipe("p".into()));
        let task = Some(Sender::Task("k".into()));
        let table = Some(Sender::KeyedTable(TableId(1)));
        for (kind, sender, opened, resolved, field) in [
            (Kind::Stalled, None, "PROBLEM_OPENED", "PROBLEM_RESOLVED", "cause"),
            (Kind::Stalled, pipe.clone(), "PIPE_STALLED", "PIPE_RECOVERED", "errorMessage"),
            (Kind::Warnings, pipe, "LOAD_WARNING", "PIPE_RECOVERED", "message"),
            (Kind::Stalled, task, "TASK_FAILED", "TASK_RECOVERED", "errorMessage"),
            (Kind::Stalled, table, "REFRESH_FAILED", "REFRESH_RECOVERED", "errorMessage"),
        ] {
            let announcement = announcement(1, kind, sender);
            let first = problem_message(&announcement, Phase::Opened, false).to_json("c");
            let last = problem_message(&announcement, Phase::Resolved, false).to_json("c");
            assert_eq!(first["messageType"], opened);
            assert_eq!(last["messageType"], resolved);
            assert!(first["messages"][0][field].as_str().unwrap().starts_with("why"), "{first}");
            assert_eq!(first["incidentKey"], last["incidentKey"]);
            assert_ne!(first["messageId"], last["messageId"]);
        }
    }

    #[test]
    fn a_problem_has_a_readable_text_and_its_own_key() {
        let [first, second] = [1, 2]
            .map(|number| problem_message(&announcement(number, Kind::Stalled, None), Phase::Opened, true));
        assert_eq!(first.text(), "Keyed table 'd.t' has a problem: no workers\n- why\n- remedy: how");
        assert_ne!(first.incident_key("a"), second.incident_key("a"));
        assert_ne!(first.incident_key("a"), first.incident_key("b"));
    }
}
