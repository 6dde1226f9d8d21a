//! The messages that announce a problem and its resolution.

use serde_json::json;
use stevedore_state::problems::{Announcement, Notice, Phase};
use stevedore_types::ids::derived_id;
use uuid::Uuid;

use super::message::{Message, timestamp};

pub(super) fn problem_message(announcement: &Announcement, phase: Phase) -> Message {
    let notice = &announcement.notice;
    let incident = incident_id(announcement);
    let type_name = problem_type(announcement, phase);
    // Receivers drop a message whose id they have seen. An update differs from the last one by its number of files.
    let name_in_incident = format!("{type_name}/{}", notice.failed_files);
    Message {
        id: derived_id(incident, name_in_incident.as_bytes()),
        incident,
        type_name,
        time_ms: announcement.time_ms(phase),
        is_resolution: phase == Phase::Resolved,
        is_warning: notice.severity.eq_ignore_ascii_case("warning"),
        item: json!({
            "objectType": notice.object_type,
            "database": notice.database,
            "name": notice.name,
            "code": notice.code,
            "severity": notice.severity,
            "since": timestamp(announcement.since_ms),
            "cause": notice.cause,
            "remedy": notice.remedy,
        }),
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_state::alerts::Kind;

    use super::*;

    fn announcement(problem: u64) -> Announcement {
        let notice = Notice {
            object_type: "keyed_table".into(),
            database: Some("d".into()),
            name: "t".into(),
            code: "no_workers".into(),
            severity: "error".into(),
            cause: "why".into(),
            remedy: Some("how".into()),
            failed_files: 0,
            kind: Kind::Stalled,
            sender: None,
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
    fn a_problem_and_its_resolution_share_only_the_incident() {
        let [first, last] = [Phase::Opened, Phase::Resolved]
            .map(|phase| problem_message(&announcement(1), phase).to_json("c"));
        assert_eq!([&first["messageType"], &last["messageType"]], ["PROBLEM_OPENED", "PROBLEM_RESOLVED"]);
        assert_eq!(first["messages"][0]["cause"], "why");
        assert_eq!(first["incidentKey"], last["incidentKey"]);
        assert_ne!(first["messageId"], last["messageId"]);
    }

    #[test]
    fn a_problem_has_a_readable_text_and_its_own_key() {
        let [first, second] = [1, 2].map(|number| problem_message(&announcement(number), Phase::Opened));
        assert_eq!(first.text(), "Keyed table 'd.t' has a problem: no workers\n- why\n- remedy: how");
        assert_ne!(first.incident_key("a"), second.incident_key("a"));
        assert_ne!(first.incident_key("a"), first.incident_key("b"));
    }
}
