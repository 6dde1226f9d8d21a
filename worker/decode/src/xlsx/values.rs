//! Formats cells as the text that the CSV decoder parses.

use std::fmt::Write;

use calamine::{CellErrorType, DataRef, ExcelDateTime};
use stevedore_types::clock::DAY_MS;

use super::iso_times::IsoTime;
use crate::cast::temporal::{push_date, push_digits};
use crate::parse::datetime::DAYS;

/// Day 0 of each date system, in days of the common era: 1899-12-30 and 1904-01-01.
const EPOCH_1900: i64 = 693_594;
const EPOCH_1904: i64 = 695_056;
const EPOCH_1970: i64 = 719_163;
/// The 1900 system counts 29 February 1900, which did not exist.
const FALSE_LEAP_DAY: i64 = 60;
/// More days than there are until the year 9999.
const MAX_DAYS: f64 = 1e7;

/// The content of a text cell.
pub(super) fn text_of<'a>(cell: &'a DataRef<'_>) -> Option<&'a str> {
    match cell {
        DataRef::String(text) => Some(text),
        DataRef::SharedString(text) => Some(text),
        _ => None,
    }
}

/// The size of a value whose length is not fixed.
pub(super) fn text_bytes(cell: &DataRef<'_>) -> usize {
    match cell {
        DataRef::DateTimeIso(text) | DataRef::Error(CellErrorType::Other(text)) => text.len(),
        _ => text_of(cell).map_or(0, str::len),
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ValueWriter {
    pub(super) is_1904: bool,
    /// DECIMAL_SEPARATOR is meant for text cells, but the decoder applies it to all.
    pub(super) has_decimal_comma: bool,
}

impl ValueWriter {
    pub(super) fn write(self, cell: &DataRef<'_>, out: &mut String) {
        match cell {
            DataRef::Empty => {}
            DataRef::SharedString(text) => write_text(text, out),
            DataRef::String(text)
            | DataRef::DurationIso(text)
            | DataRef::Error(CellErrorType::Other(text)) => {
                write_text(text, out);
            }
            DataRef::DateTimeIso(text) => {
                if write_iso_time(text, out).is_none() {
                    write_text(text, out);
                }
            }
            DataRef::Bool(value) => _ = write!(out, "{value}"),
            DataRef::Int(number) => _ = write!(out, "{number}"),
            DataRef::Error(error) => _ = write!(out, "{error}"),
            DataRef::Float(number) => self.write_number(*number, out),
            DataRef::DateTime(time) => {
                if self.write_time(time, out).is_none() {
                    // A bare number would load into a TIMESTAMP as seconds since 1970.
                    let _ = write!(out, "#DATE({})", time.as_f64());
                }
            }
        }
    }

    fn write_number(self, number: f64, out: &mut String) {
        let start = out.len();
        if number.fract() == 0.0 && number.abs() < 1e15 {
            return out.push_str(itoa::Buffer::new().format(number as i64));
        }
        write_shortest(number, out);
        if out.len() - start > 16 && number.fract() != 0.0 {
            // Excel shows 15 digits. If they end in zeros, the rest is the noise of a calculation, as in 0.1 + 0.2.
            let end = out.len();
            let _ = write!(out, "{number:.14e}");
            let rounded =
                Some(&out[end..]).filter(|text| text.contains("000e")).and_then(|text| text.parse().ok());
            out.truncate(end);
            if let Some(rounded) = rounded {
                out.truncate(start);
                write_shortest(rounded, out);
            }
        }
        if self.has_decimal_comma
            && let Some(point) = out[start..].find('.')
        {
            out.replace_range(start + point..=start + point, ",");
        }
    }

    /// Rounds to milliseconds, which is Excel's precision. Writes nothing for a date outside the years 1 to 9999.
    fn write_time(self, time: &ExcelDateTime, out: &mut String) -> Option<()> {
        let days = Some(time.as_f64()).filter(|days| days.abs() < MAX_DAYS)?;
        let ms = (days * DAY_MS as f64).round() as i64;
        let day = ms.div_euclid(DAY_MS);
        if time.is_duration() || day == 0 {
            write_clock(ms, out);
            return Some(());
        }
        let epoch = match day {
            _ if self.is_1904 => EPOCH_1904,
            1..FALSE_LEAP_DAY => EPOCH_1900 + 1,
            FALSE_LEAP_DAY => return None,
            _ => EPOCH_1900,
        };
        write_timestamp((epoch - EPOCH_1970) * DAY_MS + ms, out)
    }
}

/// Writes nothing for text that is not understood.
fn write_iso_time(text: &str, out: &mut String) -> Option<()> {
    match IsoTime::parse(text)? {
        IsoTime::Timestamp(ms) => write_timestamp(ms, out)?,
        IsoTime::Clock(ms) => write_clock(ms, out),
    }
    Some(())
}

/// `ms` counts from 1970. Writes nothing outside the years 1 to 9999.
fn write_timestamp(ms: i64, out: &mut String) -> Option<()> {
    let days = i32::try_from(ms.div_euclid(DAY_MS)).ok().filter(|days| DAYS.contains(days))?;
    push_date(days.into(), out);
    let ms_of_day = ms.rem_euclid(DAY_MS);
    if ms_of_day > 0 {
        out.push(' ');
        write_clock(ms_of_day, out);
    }
    Some(())
}

fn write_shortest(number: f64, out: &mut String) {
    let _ = match (1e-18..1e21).contains(&number.abs()) {
        true => write!(out, "{number}"),
        false => write!(out, "{number:e}"),
    };
}

fn write_clock(ms: i64, out: &mut String) {
    let (sign, seconds, fraction) = (if ms < 0 { "-" } else { "" }, ms.abs() / 1000, ms.abs() % 1000);
    match seconds / 3600 {
        hours @ ..100 => push_digits::<2>(sign, hours, out),
        hours => _ = write!(out, "{sign}{hours}"),
    }
    push_digits::<2>(":", seconds / 60 % 60, out);
    push_digits::<2>(":", seconds % 60, out);
    if fraction > 0 {
        push_digits::<3>(".", fraction, out);
    }
}

fn write_text(mut text: &str, out: &mut String) {
    while let Some(at) = text.bytes().position(|byte| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r')) {
        out.push_str(&text[..at]);
        out.push_str(match text.as_bytes()[at] {
            b'\t' => r"\t",
            b'\n' => r"\n",
            b'\r' => r"\r",
            _ => r"\\",
        });
        text = &text[at + 1..];
    }
    out.push_str(text);
}

#[cfg(test)]
mod tests {
    use calamine::ExcelDateTimeType::{DateTime, TimeDelta};

    use super::*;

    fn written(writer: ValueWriter, cell: &DataRef<'_>) -> String {
        let mut line = "1.5\t".to_owned();
        writer.write(cell, &mut line);
        line.replacen("1.5\t", "", 1)
    }

    #[test]
    fn numbers_lose_noise_but_not_precision() {
        for (number, text) in [
            (0.1 + 0.2, "0.3"),
            (4.35 * 100.0, "435"),
            (-1.1 * 1.1, "-1.21"),
            (1.0 / 3.0, "0.3333333333333333"),
            (4_000_000_000_000_001.0, "4000000000000001"),
            (1e-7, "0.0000001"),
            (1.5e300, "1.5e300"),
            (-0.0, "0"),
        ] {
            assert_eq!(written(ValueWriter::default(), &DataRef::Float(number)), text);
            let with_comma = ValueWriter { has_decimal_comma: true, is_1904: false };
            assert_eq!(written(with_comma, &DataRef::Float(number)), text.replace('.', ","));
        }
    }

    #[test]
    fn iso_times_are_written_like_serial_numbers() {
        for (iso, text) in [
            ("2014-01-16T15:59:59.99999979045242400", "2014-01-16 16:00:00"),
            ("2009-05-07T11:01:02.25000024400651375", "2009-05-07 11:01:02.250"),
            ("1969-12-31T23:59:59.99999979045242400", "1970-01-01"),
            ("2024-05-01T00:00:00", "2024-05-01"),
            ("10:59:59.9999999999984025", "11:00:00"),
            ("12:00:00.000", "12:00:00"),
            ("PT0H11M0.000S", "00:11:00"),
            ("PT1392H", "1392:00:00"),
            ("-PT90.5S", "-00:01:30.500"),
        ] {
            assert_eq!(written(ValueWriter::default(), &DataRef::DateTimeIso(iso.to_owned())), text);
        }
        for kept in
            ["2024-05-01", "2024-05-01T10:00:00.123456", "2024-05-01T10:00:00Z", "10:61:00", "PT", "P1M"]
        {
            assert_eq!(written(ValueWriter::default(), &DataRef::DateTimeIso(kept.to_owned())), kept);
        }
    }

    #[test]
    fn serial_numbers_become_dates_times_and_durations() {
        for (days, kind, is_1904, text) in [
            (1.0, DateTime, false, "1900-01-01"),
            (59.0, DateTime, false, "1900-02-28"),
            (60.0, DateTime, false, "#DATE(60)"),
            (61.0, DateTime, false, "1900-03-01"),
            (-1.0, DateTime, false, "1899-12-29"),
            (60.0, DateTime, true, "1904-03-01"),
            (45_413.999_999_999, DateTime, false, "2024-05-02"),
            (2_958_465.5, DateTime, false, "9999-12-31 12:00:00"),
            (2_958_466.0, DateTime, false, "#DATE(2958466)"),
            (f64::NAN, DateTime, false, "#DATE(NaN)"),
            (0.75, DateTime, true, "18:00:00"),
            (-1.5, TimeDelta, true, "-36:00:00"),
        ] {
            let cell = DataRef::DateTime(ExcelDateTime::new(days, kind, is_1904));
            assert_eq!(written(ValueWriter { is_1904, has_decimal_comma: false }, &cell), text);
        }
    }
}
