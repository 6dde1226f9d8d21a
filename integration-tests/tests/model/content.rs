//! The files that are delivered. The nth delivery has the ids from 10 n, so each row names its delivery.

use serde::{Deserialize, Serialize};
use serde_json::json;
use stevedore_integration_tests::files;

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Content {
    Good,
    Gzip,
    /// Has the column `extra` and the field `p.b`, which the table lacks at first.
    Wide,
    BadRow,
    /// Has only a bad row, with a column and a nested field named `junk`.
    Rejected,
    /// A quote in the last row but one is never closed.
    OpenQuote,
    /// A gzip file that ends before its last row.
    Truncated,
    /// A zip file whose last row is in a member that the format does not select.
    Archive,
}

pub fn ids(delivery: usize) -> [u32; 4] {
    [0, 1, 2, 3].map(|row| 10 * delivery as u32 + row)
}

pub fn delivery_of(id: u32) -> usize {
    id as usize / 10
}

/// The value of `v` as it is delivered. It is unrelated to the order of the deliveries, and may repeat within one.
pub fn value(id: u32) -> &'static str {
    let others = ["early", "later", "other", "small"];
    if id.is_multiple_of(10) { "first" } else { others[(id * id % 23) as usize % others.len()] }
}

/// An invalid number, or one that violates a CHECK constraint.
pub fn bad_record(delivery: usize) -> String {
    format!("{}{delivery},other", if delivery.is_multiple_of(2) { "bad" } else { "-" })
}

impl Content {
    pub fn has_errors(self) -> bool {
        matches!(self, Self::BadRow | Self::Rejected | Self::OpenQuote | Self::Truncated)
    }

    /// How many of the valid rows a load can read.
    pub fn readable_rows(self) -> usize {
        match self {
            Self::Rejected => 0,
            Self::OpenQuote => 2,
            Self::Truncated | Self::Archive => 3,
            _ => 4,
        }
    }

    /// The position of a row among the records of its file.
    pub fn record_of(self, id: u32) -> u32 {
        id % 10 + u32::from(self == Self::BadRow && id % 10 == 3)
    }

    pub fn is_complete(self) -> bool {
        self.readable_rows() == 4
    }

    /// NDJSON with a `null` before each record.
    pub fn with_null_records(self, delivery: usize) -> Vec<u8> {
        let csv = String::from_utf8(self.bytes(delivery, false)).unwrap();
        let rows = csv.lines().skip(1).map(|line| line.split_once(',').unwrap());
        rows.flat_map(|(id, v)| format!("null\n{}\n", json!({"id": id, "v": v})).into_bytes()).collect()
    }

    pub fn bytes(self, delivery: usize, has_titles: bool) -> Vec<u8> {
        let titles = "Daily export\n".repeat(if has_titles { delivery % 3 } else { 0 });
        let [a, b, c, d] = ids(delivery).map(|id| format!("{id},{}", value(id)));
        let start = format!("{titles}id,v\n{a}\n{b}\n{c}\n");
        match self {
            Self::Good => format!("{start}{d}\n").into(),
            Self::Gzip => files::gzip(&Self::Good.bytes(delivery, has_titles)),
            Self::Wide => {
                let rows = [a, b, c, d].map(|row| format!(r#"{row},e,"{{""b"": ""nested""}}""#));
                format!("{titles}id,v,extra,p\n{}\n", rows.join("\n")).into()
            }
            Self::Rejected => {
                format!("{titles}id,v,junk,p\n{},j,{}\n", bad_record(delivery), r#""{""junk"": 1}""#).into()
            }
            Self::BadRow => format!("{start}{}\n{d}\n", bad_record(delivery)).into(),
            Self::OpenQuote => format!("{titles}id,v\n{a}\n{b}\n{}\n{d}\n", c.replace(',', ",\"")).into(),
            Self::Truncated => [&files::gzip(start.as_bytes()), &files::gzip(d.as_bytes())[..11]].concat(),
            Self::Archive => files::zip(&[
                ("selected.csv", start.as_bytes()),
                ("other.csv", format!("{titles}id,v\n{d}\n").as_bytes()),
            ]),
        }
    }
}
