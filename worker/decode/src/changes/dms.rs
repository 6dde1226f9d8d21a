//! The fields that AWS DMS adds to a row: the operation, and those that order the changes.
//!
//! Users choose the names of the ordering fields. Only fixed or stated names are accepted, because a guess could mistake a source
//! column for one of them.
//!
//! A sequence is a time, and then the counter. Tables store these strings, so their form must never change.

use chrono::{NaiveDateTime, TimeDelta};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_format::FileFormat;

use crate::errors::cut;

const OPERATION: &str = "Op";
const TIME: &str = "dms_timestamp";
const COUNTER: &str = "change_seq";
/// The width of `$AR_H_CHANGE_SEQ`.
const COUNTER_DIGITS: usize = 35;
/// The layout of a time. It also stands for an absent one, which sorts first.
const ZERO_TIME: &str = "0000-00-00 00:00:00.000000";
/// The length of a time without its fraction.
const SECONDS_END: usize = 19;
/// A counter begins with a time: YYYYMMDDHHMMSS, and then hundredths.
const SECONDS_DIGITS: usize = 14;
/// A counter that is further from its row's time is in another time zone, and cannot be compared with a full load.
const MAX_COUNTER_DISTANCE: TimeDelta = TimeDelta::minutes(55);

#[derive(Debug)]
pub(crate) struct Envelope {
    operation: Option<usize>,
    time: Option<usize>,
    counter: Option<usize>,
    time_name: String,
}

impl Envelope {
    /// Finds the fields among the columns of a file.
    ///
    /// # Errors
    /// No column orders the changes.
    pub(crate) fn locate(names: &[&str], format: &FileFormat) -> Result<Self> {
        let find = |wanted: &str| names.iter().position(|name| name.eq_ignore_ascii_case(wanted));
        let stated = Some(format.change_time_field.as_str()).filter(|name| !name.is_empty());
        let time_name = stated.unwrap_or(TIME).to_owned();
        let time = find(&time_name);
        let counter = find(COUNTER);
        if time.is_none() && stated.is_some() {
            return Err(Error::bad_data(format!(
                "the DMS file has no column '{time_name}' to order its changes"
            ))
            .hint("set CHANGE_TIME_FIELD to the TimestampColumnName of the S3 endpoint"));
        }
        if time.is_none() && counter.is_none() {
            let message = format!("the DMS file has no column '{TIME}' or '{COUNTER}' to order its changes");
            let hint = format!(
                "set TimestampColumnName={TIME}, UseTaskStartTimeForFullLoadTimestamp=true and AddColumnName=true on the S3 endpoint; \
                 if the column has another name, state it as CHANGE_TIME_FIELD (stevedore init: --sequence-by)"
            );
            return Err(Error::bad_data(message).hint(hint));
        }
        // In any other spelling, it is a column of the source.
        let operation = names.iter().position(|name| *name == OPERATION);
        Ok(Self { operation, time, counter, time_name })
    }

    /// The positions of the values that the other methods take. They are not part of the row.
    pub(crate) fn positions(&self) -> [Option<usize>; 3] {
        [self.operation, self.time, self.counter]
    }

    /// Appends the sequence of a row, and returns whether it is a delete. NULL and absent values are empty.
    pub(crate) fn read(&self, values: [&str; 3], sequence: &mut String) -> Result<bool, String> {
        let [operation, time, counter] = values;
        if !matches!(operation, "" | "I" | "U" | "D") {
            return Err(format!("invalid DMS operation '{}': expected I, U or D", cut(operation)));
        }
        if self.time.is_some() && !is_time(time) {
            return Err(format!(
                "invalid {} '{}': expected YYYY-MM-DD HH:MM:SS.ffffff",
                self.time_name,
                cut(time)
            ));
        }
        let is_number = counter.len() <= COUNTER_DIGITS && counter.bytes().all(|byte| byte.is_ascii_digit());
        let is_lacking = self.counter.is_some() && counter.is_empty() && matches!(operation, "U" | "D");
        if !is_number || is_lacking {
            return Err(format!(
                "invalid {COUNTER} '{}': expected the digits of $AR_H_CHANGE_SEQ",
                cut(counter)
            ));
        }
        if counter_replaces_time(time, counter) {
            write_digits_as_time(&counter[..SECONDS_DIGITS], sequence);
        } else {
            sequence.extend([time, ZERO_TIME.get(time.len()..).unwrap_or_default()]);
        }
        if !counter.is_empty() {
            sequence.push(' ');
            sequence.extend(std::iter::repeat_n('0', COUNTER_DIGITS - counter.len()));
            sequence.push_str(counter);
        } else if !operation.is_empty() {
            // A change sorts after a row of a full load with the same time.
            sequence.push_str(" 0");
        }
        Ok(operation == "D")
    }

    /// The sequence at which a full load began, provided that this row is its first. Only the file's name shows whether it is.
    pub(crate) fn resync<'a>(&self, values: [&'a str; 3]) -> Option<&'a str> {
        let [operation, time, counter] = values;
        (self.time.is_some() && matches!(operation, "" | "I") && counter.is_empty()).then_some(time)
    }
}

/// Commit times can decrease, and the counter cannot.
fn counter_replaces_time(time: &str, counter: &str) -> bool {
    if time.is_empty() || counter.len() != COUNTER_DIGITS {
        return false;
    }
    let time_digits = time.bytes().filter(u8::is_ascii_digit).take(SECONDS_DIGITS);
    counter.bytes().take(SECONDS_DIGITS).eq(time_digits) || is_in_same_zone(time, counter)
}

fn is_in_same_zone(time: &str, counter: &str) -> bool {
    let committed = NaiveDateTime::parse_from_str(&time[..SECONDS_END], "%Y-%m-%d %H:%M:%S");
    let counted = NaiveDateTime::parse_from_str(&counter[..SECONDS_DIGITS], "%Y%m%d%H%M%S");
    matches!((committed, counted), (Ok(committed), Ok(counted)) if (counted - committed).abs() < MAX_COUNTER_DISTANCE)
}

/// The fraction is all nines, so that the change sorts after the rows of a full load in the same second.
fn write_digits_as_time(digits: &str, out: &mut String) {
    let mut digits = digits.chars();
    out.extend(
        ZERO_TIME.chars().map(|layout| if layout == '0' { digits.next().unwrap_or('9') } else { layout }),
    );
}

fn is_time(text: &str) -> bool {
    let fits = |(byte, layout): (u8, u8)| if layout == b'0' { byte.is_ascii_digit() } else { byte == layout };
    (SECONDS_END..=ZERO_TIME.len()).contains(&text.len()) && text.bytes().zip(ZERO_TIME.bytes()).all(fits)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const NOON: &str = "2026-03-02 12:00:00.000000";
    const ALL: &[&str] = &[OPERATION, TIME, COUNTER];

    fn format() -> FileFormat {
        FileFormat::defaults(stevedore_types::file_format::FormatKind::Csv)
    }

    fn sequence(names: &[&str], values: [&str; 3]) -> Result<String, String> {
        let mut sequence = String::new();
        Envelope::locate(names, &format()).unwrap().read(values, &mut sequence)?;
        Ok(sequence)
    }

    /// Takes the seconds of the time, and the seconds and hundredths of the counter.
    fn counted(seconds: &str, hundredths: &str, number: usize) -> String {
        let values =
            ["U", &format!("2026-03-02 12:00:{seconds}"), &format!("202603021200{hundredths}{number:019}")];
        let mut sequence = String::new();
        Envelope::locate(ALL, &format()).unwrap().read(values, &mut sequence).unwrap();
        sequence
    }

    #[test]
    fn the_counter_outranks_a_time_that_has_decreased() {
        let whole_seconds = [("55", "5500"), ("52", "5500"), ("55", "5500"), ("56", "5600")];
        let fractions = [("55.121", "5512"), ("55.128", "5512"), ("52.000000", "5512"), ("55.130", "5513")];
        for rows in [whole_seconds, fractions] {
            let sequences = rows.iter().zip(1..).map(|((time, counter), n)| counted(time, counter, n));
            assert!(sequences.is_sorted_by(|a, b| a < b), "{rows:?}");
        }
    }

    #[test]
    fn a_change_outranks_a_stored_sequence_that_has_the_commit_time() {
        let stored = "2026-03-02 12:00:55.128000 20260302120055120000000000000000002";
        assert!(counted("55.129", "5512", 3).as_str() > stored);
    }

    #[test]
    fn a_counter_in_another_time_zone_leaves_the_time() {
        let mut sequence = String::new();
        let counter = format!("2026030207000000{:019}", 1);
        Envelope::locate(ALL, &format()).unwrap().read(["U", NOON, &counter], &mut sequence).unwrap();
        assert_eq!(sequence, format!("{NOON} {counter}"));
    }

    #[test]
    fn sequences_sort_in_the_order_of_the_changes() {
        let sequences = [
            sequence(&[COUNTER], ["", "", ""]),
            sequence(&[OPERATION, COUNTER], ["U", "", "99"]),
            sequence(&[TIME], ["", NOON, ""]),
            sequence(&[OPERATION, TIME], ["U", NOON, ""]),
            sequence(ALL, ["D", NOON, "9"]),
            sequence(ALL, ["I", "2026-03-02 12:00:00", "10"]),
            sequence(ALL, ["I", "2026-03-02 12:00:00.5", ""]),
        ];
        assert!(sequences.map(Result::unwrap).is_sorted_by(|a, b| a < b));
    }

    #[test]
    fn changes_that_cannot_be_ordered_are_refused() {
        assert!(Envelope::locate(&["Op", "updated_at"], &format()).is_err());
        for (values, field) in [
            (["X", NOON, "1"], "operation"),
            (["U", "", "1"], TIME),
            (["U", "03/02/2026 12:00:00", "1"], TIME),
            (["U", NOON, ""], COUNTER),
            (["U", NOON, "2e34"], COUNTER),
        ] {
            assert!(sequence(ALL, values).unwrap_err().contains(field), "{values:?}");
        }
    }
}
