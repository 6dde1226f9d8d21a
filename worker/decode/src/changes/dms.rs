//! The fields that AWS DMS adds to a row: the operation, and those that order the changes.
//!
//! Users choose the names of the ordering fields. Only fixed names are accepted, because a guess could mistake a source column
//! for one of them.

use stevedore_types::error::{Error, Result};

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

#[derive(Debug)]
pub(crate) struct Envelope {
    operation: Option<usize>,
    time: Option<usize>,
    counter: Option<usize>,
}

impl Envelope {
    /// Finds the fields among the columns of a file.
    ///
    /// # Errors
    /// No column orders the changes.
    pub(crate) fn locate(names: &[&str]) -> Result<Self> {
        let find = |wanted: &str| names.iter().position(|name| name.eq_ignore_ascii_case(wanted));
        let time = find(TIME);
        let counter = find(COUNTER);
        if time.is_none() && counter.is_none() {
            let message = format!("the DMS file has no column '{TIME}' or '{COUNTER}' to order its changes");
            let hint = format!(
                "set TimestampColumnName={TIME}, UseTaskStartTimeForFullLoadTimestamp=true and AddColumnName=true on the S3 endpoint"
            );
            return Err(Error::bad_data(message).hint(hint));
        }
        // In any other spelling, it is a column of the source.
        let operation = names.iter().position(|name| *name == OPERATION);
        Ok(Self { operation, time, counter })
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
            return Err(format!("invalid {TIME} '{}': expected YYYY-MM-DD HH:MM:SS.ffffff", cut(time)));
        }
        let is_number = counter.len() <= COUNTER_DIGITS && counter.bytes().all(|byte| byte.is_ascii_digit());
        let is_lacking = self.counter.is_some() && counter.is_empty() && matches!(operation, "U" | "D");
        if !is_number || is_lacking {
            return Err(format!(
                "invalid {COUNTER} '{}': expected the digits of $AR_H_CHANGE_SEQ",
                cut(counter)
            ));
        }
        sequence.push_str(time);
        sequence.push_str(ZERO_TIME.get(time.len()..).unwrap_or_default());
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

    fn sequence(names: &[&str], values: [&str; 3]) -> Result<String, String> {
        let mut sequence = String::new();
        Envelope::locate(names).unwrap().read(values, &mut sequence)?;
        Ok(sequence)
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
        assert!(Envelope::locate(&["Op", "updated_at"]).is_err());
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
