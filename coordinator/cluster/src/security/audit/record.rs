//! An audit log record, which is stored as one line of JSON.

use chrono::{DateTime, SecondsFormat, Utc};
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, ErrorKind};
use strum::IntoStaticStr;

/// The maximum length of a statement's text, in bytes.
const MAX_TEXT: usize = 4 * 1024;
/// How much of a statement is read to produce that text, since masking shortens it.
pub(super) const MAX_READ: usize = 2 * MAX_TEXT;
/// The maximum length of a name in bytes, and the maximum number of objects per record.
const MAX_NAME: usize = 256;
const MAX_OBJECTS: usize = 32;
/// The keywords that a statement may begin with. The first word of unparsable text is logged only if it is one of these.
const STATEMENT_KEYWORDS: [&str; 41] = [
    "ALTER", "BEGIN", "CALL", "COMMIT", "CONSUME", "COPY", "CREATE", "DELETE", "DESC", "DESCRIBE", "DROP",
    "EXECUTE", "EXPLAIN", "FROM", "GET", "GRANT", "INSERT", "LIST", "MERGE", "OPTIMIZE", "PRESIGN", "PUT",
    "REMOVE", "RENAME", "REPLACE", "REVERT", "REVOKE", "ROLLBACK", "SELECT", "SET", "SETTINGS", "SHOW",
    "TEST", "TRUNCATE", "UNDROP", "UNSET", "UPDATE", "USE", "VALUES", "VERIFY", "WITH",
];

/// The outcome of a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Outcome {
    /// It was allowed, and has completed.
    #[default]
    Done,
    /// It was allowed, and runs as a job that this request does not wait for.
    Submitted,
    /// It ended with an error.
    Failed,
    /// It was not allowed.
    Refused,
}

impl Outcome {
    /// The name in records.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// An object that the request accessed, or tried to access.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Touched {
    /// `table`, `stage`, `user`, …
    pub kind: String,
    /// For tables and streams, the name includes the database.
    pub name: String,
}

/// Who did what to which object, from where, and with what outcome. Unknown and empty fields are omitted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// When the request began.
    #[serde(with = "rfc3339")]
    pub time: UnixMillis,
    /// The coordinator that received the request.
    pub coordinator: String,
    /// `None` if the cluster has no accounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The current role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The client's address; `None` for a task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// The requested action, by its SQL name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<Touched>,
    pub outcome: Outcome,
    /// The kind of the error that the client received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The statement with its secrets masked, truncated if it is long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement: Option<String>,
    /// The job that executes the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    pub duration_ms: u64,
    /// The number of failed sign-ins that went unrecorded since the last recorded one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub left_out: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Record {
    /// Adds an object, unless it is a duplicate or the limit is reached.
    pub(super) fn touch(&mut self, kind: &str, name: &str) {
        let touched = Touched { kind: kind.to_owned(), name: cut(name, MAX_NAME) };
        if self.objects.len() < MAX_OBJECTS && !self.objects.contains(&touched) {
            self.objects.push(touched);
        }
    }

    /// Truncates the names that a client can control through its ticket.
    pub(super) fn cut_names(&mut self) {
        for name in [&mut self.user, &mut self.role, &mut self.session].into_iter().flatten() {
            *name = cut(name, MAX_NAME);
        }
    }

    /// Records the error. `is_hidden` means that the client got a not-found error for an object that does exist.
    pub(super) fn fail(&mut self, error: &Error, is_hidden: bool) {
        let is_refused = is_hidden || error.kind() == ErrorKind::PermissionDenied;
        self.outcome = if is_refused { Outcome::Refused } else { Outcome::Failed };
        self.error = Some(error.kind().as_str().to_owned());
    }

    /// The record as the requesting user may see it. It does not reveal that an object hidden from them exists.
    #[must_use]
    pub fn as_told(mut self) -> Self {
        if self.outcome == Outcome::Refused {
            self.outcome = match self.error.as_deref() {
                None => Outcome::Done,
                Some(error) if error == ErrorKind::NotFound.as_str() => Outcome::Failed,
                Some(_) => Outcome::Refused,
            };
        }
        self
    }
}

/// The text of a statement as it is logged.
pub(super) fn display_text(sql: &str) -> String {
    let mut read = sql.trim();
    if read.len() > MAX_READ {
        // Do not cut within a word, because the rest of it may be what identifies it as containing a secret.
        let end = read.floor_char_boundary(MAX_READ);
        let (begin, _) = read.split_at(end);
        read = begin.rfind(char::is_whitespace).and_then(|end| begin.get(..end)).unwrap_or_default();
    }
    let masked = stevedore_parser::mask_for_record(read);
    let shown = cut(&masked, MAX_TEXT);
    if read.len() < sql.trim().len() && !shown.ends_with('…') { format!("{shown}…") } else { shown }
}

/// The first word of unparsable text, if it is a statement keyword.
pub(super) fn first_word(sql: &str) -> Option<&'static str> {
    let sql = sql.trim_start();
    let end = sql.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(sql.len());
    let first = sql.get(..end)?;
    STATEMENT_KEYWORDS.into_iter().find(|word| word.eq_ignore_ascii_case(first))
}

fn cut(text: &str, max: usize) -> String {
    match text.get(..text.floor_char_boundary(max)) {
        Some(begin) if begin.len() < text.len() => format!("{begin}…"),
        _ => text.to_owned(),
    }
}

/// Serializes times as `2026-12-23T08:15:30.123Z`.
mod rfc3339 {
    use serde::{Deserializer, Serializer, de};

    use super::{DateTime, Deserialize, SecondsFormat, UnixMillis, Utc};

    pub(super) fn serialize<S: Serializer>(time: &UnixMillis, to: S) -> Result<S::Ok, S::Error> {
        let time: DateTime<Utc> = DateTime::from_timestamp_millis(*time).unwrap_or_default();
        to.serialize_str(&time.to_rfc3339_opts(SecondsFormat::Millis, true))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<UnixMillis, D::Error> {
        let text = String::deserialize(from)?;
        DateTime::parse_from_rfc3339(&text).map(|time| time.timestamp_millis()).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_long_statement_is_cut_and_its_secrets_stay_out() {
        assert_eq!(display_text(" SELECT 1 "), "SELECT 1");
        let long = format!("INSERT INTO t VALUES {}", "(1), ".repeat(3_000));
        let shown = display_text(&long);
        assert!(shown.len() <= MAX_TEXT + 3 && shown.starts_with("INSERT INTO t") && shown.ends_with('…'));
        // Try every truncation offset.
        for before in MAX_READ - 80..MAX_READ {
            for secret in ["IDENTIFIED BY 'hush'", "secret_key = hush", "FROM https://me:hush@h/?sig=hush x"]
            {
                let shown = display_text(&format!("/*{}*/ {secret} {long}", "-".repeat(before)));
                assert!(!shown.contains("hush"), "{before} {secret}: {shown}");
            }
        }
    }

    #[test]
    fn unparsable_statement_logs_only_a_known_first_keyword() {
        assert_eq!(first_word("  create USR a IDENTIFIED BY 'pw'"), Some("CREATE"));
        for text in ["hunter2", "", "'pw'", "select1", "createpassword"] {
            assert_eq!(first_word(text), None, "{text}");
        }
    }

    #[test]
    fn audit_records_do_not_reveal_hidden_objects() {
        let mut record: Record = serde_json::from_str(
            r#"{"time": "2026-12-23T08:15:30.123Z", "coordinator": "c", "outcome": "done", "duration_ms": 1}"#,
        )
        .unwrap();
        record.fail(&Error::not_found("table 't' does not exist"), true);
        assert_eq!(record.outcome, Outcome::Refused);
        assert_eq!(record.clone().as_told().outcome, Outcome::Failed);
        record.fail(&Error::denied("no SELECT"), false);
        assert_eq!(record.clone().as_told(), record);
        assert!(serde_json::to_string(&record).unwrap().starts_with(r#"{"time":"2026-12-23T08:15:30.123Z""#));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn no_secret_is_in_a_record(
            secret in "[a-zA-Z0-9/+]{12,20}",
            form in proptest::sample::select(&[
                "CREATE USER a IDENTIFIED BY '{}'",
                "ALTER USER USER() IDENTIFIED BY '{}'",
                "CREATE CONNECTION c STORAGE_TYPE = 's3' ACCESS_KEY_ID = 'AKIA' SECRET_ACCESS_KEY = '{}'",
                "CREATE STAGE s URL = 's3://b/' CONNECTION = (AWS_KEY_ID = 'a' AWS_SECRET_KEY = '{}')",
                "COPY INTO t FROM 's3://b/' CONNECTION = (ACCESS_KEY_ID = 'a', SECRET_ACCESS_KEY = 'b', SESSION_TOKEN = '{}')",
                "COPY INTO t FROM 'https://b.s3.amazonaws.com/a.csv?X-Amz-Date=1&X-Amz-Signature={}'",
                "COPY INTO t FROM 'https://a.blob.core.windows.net/c/a.csv?sv=1&sig={}' FILE_FORMAT = (TYPE = CSV)",
                "SELECT * FROM 'https://me:{}@example.com/a.csv'",
                "SELECT * FROM 'hf://datasets/a/b/c.csv' (CONNECTION => (TOKEN => '{}'))",
                "CREATE NOTIFICATION INTEGRATION n TYPE = WEBHOOK ENABLED = TRUE WEBHOOK = (url = 'https://h/{}')",
                "SELECT 1 -- the password is {}\n",
            ][..]),
        ) {
            // In a URL a slash would end the password.
            let secret = if form.contains("{}@") { secret.replace('/', "%2F") } else { secret };
            let sql = form.replace("{}", &secret);
            prop_assert!(stevedore_parser::parse(&sql).is_ok(), "{:?}", stevedore_parser::parse(&sql));
            prop_assert!(!display_text(&sql).contains(&secret), "{}", display_text(&sql));
        }
    }
}
