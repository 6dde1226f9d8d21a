//! String functions. Positions and lengths count characters, and positions start at 1.

mod length;
pub mod like;
mod search;

use std::fmt::Write as _;

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Float64Type};
use glob::Pattern;
use stevedore_types::location::hive_partitions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::call::Call;
use super::definition::{Definition, Inputs, Kind};

/// The maximum length of the result of `space`.
const MAX_SPACE: i64 = 1_000_000;

pub(super) fn definitions() -> Vec<Definition> {
    use Kind::{Float, Int, Text};
    let text = |_: &Inputs<'_>| Ok(SqlType::String);
    let number = |_: &Inputs<'_>| Ok(SqlType::UInt64);
    vec![
        Definition::new("concat", &[Text], text, concat).repeats(),
        Definition::new(
            "split",
            &[Text, Text],
            |_| Ok(SqlType::Array(Box::new(SqlType::String))),
            search::split,
        ),
        Definition::new("split_part", &[Text, Text, Int], text, search::split_part),
        Definition::new("length", &[Kind::Any], |_| Ok(SqlType::Int32), length::length),
        Definition::new("replace", &[Text, Text, Text], text, search::replace),
        Definition::new("trim_both", &[Text, Text], text, |call| {
            trim_with(call, |text, part| text.trim_start_matches(part).trim_end_matches(part))
        }),
        Definition::new("trim_leading", &[Text, Text], text, |call| {
            trim_with(call, |text, part| text.trim_start_matches(part))
        }),
        Definition::new("trim_trailing", &[Text, Text], text, |call| {
            trim_with(call, |text, part| text.trim_end_matches(part))
        }),
        Definition::new("locate", &[Text, Text, Int], number, search::locate).optional(1),
        Definition::new(
            "strcmp",
            &[Text, Text],
            |_| Ok(SqlType::Int8),
            |call| {
                let (a, b) = (call.text(0)?, call.text(1)?);
                call.integers(|row| Ok(Some(a.at(row).cmp(b.at(row)) as i64)))
            },
        ),
        // As in MySQL, returns the bytes of the first character as one number.
        Definition::new("ord", &[Text], number, |call| {
            let source = call.text(0)?;
            call.integers(|row| {
                let text = source.at(row);
                let first = text.chars().next().map_or(0, char::len_utf8);
                Ok(Some(text.bytes().take(first).fold(0, |value, byte| value << 8 | i64::from(byte))))
            })
        }),
        Definition::new("unicode", &[Text], number, |call| {
            let source = call.text(0)?;
            call.integers(|row| Ok(Some(source.at(row).chars().next().map_or(0, |c| u32::from(c).into()))))
        }),
        Definition::new("bin", &[Int], text, |call| {
            let source = call.int(0)?;
            call.texts(|row, out| Ok(write!(out, "{:b}", source.at(row)).is_ok()))
        }),
        Definition::new("oct", &[Int], text, |call| {
            let source = call.int(0)?;
            call.texts(|row, out| Ok(write!(out, "{:o}", source.at(row)).is_ok()))
        }),
        Definition::new("soundex", &[Text], text, |call| {
            let source = call.text(0)?;
            call.texts(|row, out| {
                soundex(source.at(row), out);
                Ok(true)
            })
        }),
        Definition::new("insert", &[Text, Int, Int, Text], text, insert),
        Definition::new("quote", &[Text], text, |call| {
            let source = call.text(0)?;
            call.texts(|row, out| {
                source.at(row).chars().for_each(|c| quote(c, out));
                Ok(true)
            })
        }),
        Definition::new("__directory_value", &[Text], text, |call| {
            let source = call.text(0)?;
            call.texts(|row, out| {
                hive_partitions::push_escaped(source.at(row), out);
                Ok(true)
            })
        }),
        Definition::new("space", &[Int], text, |call| {
            let source = call.int(0)?;
            call.texts(|row, out| match source.at(row) {
                count @ 0..=MAX_SPACE => {
                    out.extend(std::iter::repeat_n(' ', count as usize));
                    Ok(true)
                }
                count => Err(call.wrong(count, format_args!("the length must be between 0 and {MAX_SPACE}"))),
            })
        }),
        Definition::new("char", &[Int], text, |call| {
            let codes = (0..call.count()).map(|index| call.int(index)).collect::<Result<Vec<_>>>()?;
            call.texts(|row, out| {
                for code in &codes {
                    let code = code.at(row);
                    let c = u32::try_from(code).ok().and_then(char::from_u32);
                    out.push(c.ok_or_else(|| call.wrong(code, "not a valid character code"))?);
                }
                Ok(true)
            })
        })
        .repeats(),
        Definition::new("humanize_size", &[Float], text, |call| {
            humanize(call, 1024.0, &["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB", "ZiB", "YiB"])
        }),
        Definition::new("humanize_number", &[Float], text, |call| {
            humanize(call, 1000.0, &["", "thousand", "million", "billion", "trillion", "quadrillion"])
        }),
        Definition::new("substr", &[Text, Int, Int], text, substr).or(&["substring", "mid"]).optional(1),
        Definition::new(
            "jaro_winkler",
            &[Text, Text],
            |_| Ok(SqlType::Float64),
            |call| {
                let (a, b) = (call.text(0)?, call.text(1)?);
                call.values::<Float64Type>(|row| Ok(Some(strsim::jaro_winkler(a.at(row), b.at(row)))))
            },
        ),
        Definition::new(
            "glob",
            &[Text, Text],
            |_| Ok(SqlType::Boolean),
            |call| {
                let (source, patterns) = (call.text(0)?, call.text(1)?);
                let mut known: Option<(String, Pattern)> = None;
                call.booleans(|row| {
                    let (value, text) = (source.at(row), patterns.at(row));
                    let compile = |text: &str| {
                        Pattern::new(text)
                            .map_err(|e| call.wrong(text, format_args!("invalid pattern: {}", e.msg)))
                    };
                    Ok(Some(cached(&mut known, text, compile)?.matches(value)))
                })
            },
        ),
    ]
}

/// Removes repetitions of a whole string, whereas `trim` removes any of its characters.
fn trim_with(call: &Call<'_>, trim: for<'a> fn(&'a str, &str) -> &'a str) -> Result<ArrayRef> {
    let source = call.text(0)?;
    let parts = call.text(1)?;
    call.texts(|row, out| {
        out.push_str(trim(source.at(row), parts.at(row)));
        Ok(true)
    })
}

/// Caches the value built from a string for as long as the string stays the same.
pub(super) fn cached<'k, T>(
    known: &'k mut Option<(String, T)>,
    text: &str,
    make: impl FnOnce(&str) -> Result<T>,
) -> Result<&'k T> {
    let stale = known.as_ref().is_none_or(|(last, _)| last != text);
    if stale {
        *known = Some((text.to_owned(), make(text)?));
    }
    known.as_ref().map(|(_, made)| made).ok_or_else(|| Error::internal("the cached value is missing"))
}

/// Returns the call with its first argument as a string. Numbers and times are written as DataFusion's functions write them.
pub(super) fn with_text<'a>(call: &Call<'a>) -> Result<Call<'a>> {
    let mut arguments = call.arguments.clone();
    if let Some(first) = arguments.first_mut().filter(|first| first.array.data_type().is_primitive()) {
        first.array = arrow::compute::cast(&first.array, &DataType::Utf8)?;
        first.field = SqlType::String.to_field("value", true).into();
    }
    Call { arguments, ..*call }.read_as(0, |_| SqlType::String)
}

fn concat(call: &Call<'_>) -> Result<ArrayRef> {
    let parts = (0..call.count()).map(|index| call.text(index)).collect::<Result<Vec<_>>>()?;
    call.texts(|row, out| {
        parts.iter().for_each(|part| out.push_str(part.at(row)));
        Ok(true)
    })
}

/// The byte offset of the n-th character (1-based), or the end of the string if there is no such character.
pub(super) fn byte_of(text: &str, character: usize) -> usize {
    let skipped = character.saturating_sub(1).min(text.len());
    if text.as_bytes()[..skipped].is_ascii() {
        return skipped;
    }
    text.char_indices().nth(skipped).map_or(text.len(), |(at, _)| at)
}

fn insert(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, positions, lengths, new) = (call.text(0)?, call.int(1)?, call.int(2)?, call.text(3)?);
    call.texts(|row, out| {
        let text = source.at(row);
        let count = text.chars().count();
        match usize::try_from(positions.at(row)) {
            Ok(position) if (1..=count).contains(&position) => {
                let start = byte_of(text, position);
                // A negative or excessive length extends to the end.
                let length = usize::try_from(lengths.at(row)).unwrap_or(usize::MAX);
                let end = byte_of(text, position.saturating_add(length));
                out.push_str(&text[..start]);
                out.push_str(new.at(row));
                out.push_str(&text[end..]);
            }
            _ => out.push_str(text),
        }
        Ok(true)
    })
}

/// A negative position counts from the end. Position 0 returns an empty string.
fn substr(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, positions, lengths) = (call.text(0)?, call.int(1)?, call.optional_int(2)?);
    call.texts(|row, out| {
        let text = source.at(row);
        let start = match positions.at(row) {
            0 => return Ok(true),
            position @ 1.. => byte_of(text, usize::try_from(position).unwrap_or(usize::MAX)),
            position => {
                let back = usize::try_from(position.unsigned_abs()).unwrap_or(usize::MAX);
                match text.char_indices().rev().nth(back - 1) {
                    Some((at, _)) => at,
                    None => return Ok(true),
                }
            }
        };
        let rest = &text[start..];
        let end = match lengths.as_ref().map(|lengths| lengths.at(row)) {
            None => rest.len(),
            Some(length) if length <= 0 => 0,
            Some(length) => byte_of(rest, usize::try_from(length).unwrap_or(usize::MAX).saturating_add(1)),
        };
        out.push_str(&rest[..end]);
        Ok(true)
    })
}

fn quote(c: char, out: &mut String) {
    let escaped = match c {
        '\0' => '0',
        '\u{8}' => 'b',
        '\n' => 'n',
        '\r' => 'r',
        '\t' => 't',
        '\\' | '\'' | '"' => c,
        _ => return out.push(c),
    };
    out.push('\\');
    out.push(escaped);
}

/// As in MySQL, the code is not truncated and has at least four characters.
fn soundex(text: &str, out: &mut String) {
    let code = |c: char| match c.to_ascii_uppercase() {
        'B' | 'F' | 'P' | 'V' => Some('1'),
        'C' | 'G' | 'J' | 'K' | 'Q' | 'S' | 'X' | 'Z' => Some('2'),
        'D' | 'T' => Some('3'),
        'L' => Some('4'),
        'M' | 'N' => Some('5'),
        'R' => Some('6'),
        _ => None,
    };
    let mut last = None;
    let mut length = 0;
    for c in text.chars().filter(|c| c.is_alphabetic()) {
        if length == 0 {
            out.extend(c.to_uppercase());
            length = 1;
            last = code(c);
            continue;
        }
        let digit = code(c);
        if let Some(digit) = digit
            && last != Some(digit)
        {
            out.push(digit);
            length += 1;
        }
        // H and W do not separate equal codes. In this dialect, vowels do not either.
        if digit.is_some() {
            last = digit;
        }
    }
    if length > 0 {
        out.extend(std::iter::repeat_n('0', 4usize.saturating_sub(length)));
    }
}

/// Formats a number like `976.56 KiB`, with at most two decimal places.
fn humanize(call: &Call<'_>, step: f64, units: &[&str]) -> Result<ArrayRef> {
    let source = call.float(0)?;
    call.texts(|row, out| {
        let value = source.at(row);
        let mut scaled = value.abs();
        let mut unit = 0;
        while scaled >= step && unit + 1 < units.len() {
            scaled /= step;
            unit += 1;
        }
        let rounded = (scaled * 100.0).round() / 100.0;
        let sign = if value < 0.0 { "-" } else { "" };
        let space = if units[unit].is_empty() { "" } else { " " };
        Ok(write!(out, "{sign}{rounded}{space}{}", units[unit]).is_ok())
    })
}
