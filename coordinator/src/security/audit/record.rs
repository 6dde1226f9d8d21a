//! A record of the audit log, as a line of JSON has it.

use chrono::{DateTime, SecondsFormat, Utc};
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::{Error, ErrorKind};

/// The longest text of a statement, bytes.
const MAX_TEXT: usize = 4 * 1024;
/// What of a statement is looked at for that: masking shortens it.
pub(super) const MAX_READ: usize = 2 * MAX_TEXT;
/// The longest name, bytes, and the objects of a record.
const MAX_NAME: usize = 256;
const MAX_OBJECTS: usize = 32;
/// What a statement may begin with. No other first word of an unreadable text is shown.
const FIRST_WORDS: [&str; 38] = [
    "ALTER", "BEGIN", "CALL", "COMMIT", "CONSUME", "COPY", "CREATE", "DELETE", "DESC", "DESCRIBE", "DROP",
    "EXECUTE", "EXPLAIN", "FROM", "GET", "GRANT", "INSERT", "LIST", "MERGE", "OPTIMIZE", "PRESIGN", "PUT",
    "REMOVE", "RENAME", "REPLACE", "REVOKE", "ROLLBACK", "SELECT", "SET", "SETTINGS", "SHOW", "TRUNCATE",
    "UNDROP", "UNSET", "UPDATE", "USE", "VALUES", "WITH",
];

/// What became of something that was asked for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It was allowed, and is done.
    #[default]
    Done,
    /// It was allowed, and runs as a job that the client does not wait for here.
    Submitted,
    /// It ended with an error.
    Failed,
    /// It was not allowed.
    Refused,
}

impl Outcome {
    /// The name in records.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Submitted => "submitted",
            Self::Failed => "failed",
            Self::Refused => "refused",
        }
    }
}

/// An object that was touched, or was to be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Touched {
    /// `table`, `stage`, `user`, …
    pub kind: String,
    /// Its name; of tables and streams with the database.
    pub name: String,
}

/// Who did what to which object, from where, and what became of it. What is not known, or is nothing, is left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// When it began.
    #[serde(with = "rfc3339")]
    pub time: UnixMillis,
    /// The coordinator that was asked.
    pub coordinator: String,
    /// The user; none where there are no accounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The current role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The client's address; none: a task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// What was asked for, as its name in SQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<Touched>,
    /// What became of it.
    pub outcome: Outcome,
    /// The kind of the error that the client was told.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The statement without its secrets, cut where it is long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement: Option<String>,
    /// The job that does it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// How long it took, milliseconds.
    pub duration_ms: u64,
    /// Failed sign-ins since the last record of one that have no record of their own.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub left_out: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Record {
    /// Notes an object, once, as long as there are not too many.
    pub(super) fn touch(&mut self, kind: &str, name: &str) {
        let touched = Touched { kind: kind.to_owned(), name: cut(name, MAX_NAME) };
        if self.objects.len() < MAX_OBJECTS && !self.objects.contains(&touched) {
            self.objects.push(touched);
        }
    }

    /// Cuts the names that a client's ticket may have chosen.
    pub(super) fn cut_names(&mut self) {
        for name in [&mut self.user, &mut self.role, &mut self.session].into_iter().flatten() {
            *name = cut(name, MAX_NAME);
        }
    }

    /// Notes the error that it ended with. `is_hidden`: what the client was told is not there, is there.
    pub(super) fn fail(&mut self, error: &Error, is_hidden: bool) {
        let is_refused = is_hidden || error.kind() == ErrorKind::PermissionDenied;
        self.outcome = if is_refused { Outcome::Refused } else { Outcome::Failed };
        self.error = Some(error.kind().as_str().to_owned());
    }

    /// The record as the one may read it who asked: that an object is there which he may not see is not in it.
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

/// The text of a statement as records have it.
pub(super) fn display_text(sql: &str) -> String {
    let mut read = sql.trim();
    if read.len() > MAX_READ {
        // Not within a word, of which the rest may be what shows that it holds a secret.
        let end = read.floor_char_boundary(MAX_READ);
        let (begin, _) = read.split_at(end);
        read = begin.rfind(char::is_whitespace).and_then(|end| begin.get(..end)).unwrap_or_default();
    }
    let masked = stevedore_sql::mask_for_record(read);
    let shown = cut(&masked, MAX_TEXT);
    if read.len() < sql.trim().len() && !shown.ends_with('…') { format!("{shown}…") } else { shown }
}

/// The first word of a text that is no statement, if statements begin with it.
pub(super) fn first_word(sql: &str) -> Option<&'static str> {
    let sql = sql.trim_start();
    let end = sql.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(sql.len());
    let first = sql.get(..end)?;
    FIRST_WORDS.into_iter().find(|word| word.eq_ignore_ascii_case(first))
}

fn cut(text: &str, most: usize) -> String {
    match text.get(..text.floor_char_boundary(most)) {
        Some(begin) if begin.len() < text.len() => format!("{begin}…"),
        _ => text.to_owned(),
    }
}

/// Times as `2026-12-23T08:15:30.123Z`.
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
        // Whichever byte the cut comes at.
        for before in MAX_READ - 80..MAX_READ {
            for secret in ["IDENTIFIED BY 'hush'", "secret_key = hush", "FROM https://me:hush@h/?sig=hush x"]
            {
                let shown = display_text(&format!("/*{}*/ {secret} {long}", "-".repeat(before)));
                assert!(!shown.contains("hush"), "{before} {secret}: {shown}");
            }
        }
    }

    #[test]
    fn of_a_text_that_is_no_statement_only_a_known_first_word_shows() {
        assert_eq!(first_word("  create USR a IDENTIFIED BY 'pw'"), Some("CREATE"));
        for text in ["hunter2", "", "'pw'", "select1", "createpassword"] {
            assert_eq!(first_word(text), None, "{text}");
        }
    }

    #[test]
    fn who_may_not_see_an_object_does_not_learn_of_it_from_his_records() {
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
            prop_assert!(stevedore_sql::parse(&sql).is_ok(), "{:?}", stevedore_sql::parse(&sql));
            prop_assert!(!display_text(&sql).contains(&secret), "{}", display_text(&sql));
        }
    }
}
