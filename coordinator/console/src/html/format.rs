//! Numbers, sizes, durations and names as people read them.

use bytesize::ByteSize;
use stevedore_types::wording::plural;

/// `1,234,567`.
pub(crate) fn count(number: u64) -> String {
    let mut text = number.to_string();
    for end in (1..=text.len()).rev().step_by(3).skip(1) {
        text.insert(end, ',');
    }
    text
}

/// `1 file`, `2 files`.
pub(crate) fn counted(number: u64, noun: &str) -> String {
    format!("{} {}", count(number), plural(number, noun))
}

/// `2.5M`, for the round numbers of an axis.
pub(crate) fn compact(number: u64) -> String {
    let units = [(1_000_000_000, "B"), (1_000_000, "M"), (1_000, "k")];
    let (size, unit) = units.into_iter().find(|(size, _)| number >= *size).unwrap_or((1, ""));
    format!("{}{unit}", number as f64 / size as f64)
}

pub(crate) fn bytes(size: u64) -> String {
    ByteSize(size).display().si().to_string().replace(".0 ", " ")
}

/// In the binary units in which memory is configured.
pub(crate) fn memory(size: u64) -> String {
    ByteSize(size).display().iec().to_string().replace(".0 ", " ")
}

pub(crate) fn duration(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..10_000 => format!("{:.1} s", ms as f64 / 1e3),
        _ => seconds(ms / 1_000),
    }
}

pub(crate) fn seconds(seconds: u64) -> String {
    let (large, large_unit, small, small_unit) = match seconds {
        0..60 => (seconds, "s", 0, ""),
        60..3_600 => (seconds / 60, "min", seconds % 60, "s"),
        3_600..86_400 => (seconds / 3_600, "h", seconds / 60 % 60, "min"),
        _ => (seconds / 86_400, "d", seconds / 3_600 % 24, "h"),
    };
    match small {
        0 => format!("{large} {large_unit}"),
        _ => format!("{large} {large_unit} {small} {small_unit}"),
    }
}

/// `STALLED_NO_WORKERS` becomes `Stalled no workers`.
pub(crate) fn label(name: &str) -> String {
    let mut text = name.replace('_', " ").to_lowercase();
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

/// `shop.orders`, or `orders` in the default database and for an object outside databases.
pub(crate) fn qualified_name(database: Option<&str>, name: &str) -> String {
    match database {
        None | Some("default") => name.to_owned(),
        Some(database) => format!("{database}.{name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped_or_abbreviated() {
        assert_eq!(
            [0, 999, 1_000, 123_456, 1_234_567].map(count),
            ["0", "999", "1,000", "123,456", "1,234,567"]
        );
        assert_eq!([0, 500, 1_000, 2_500_000].map(compact), ["0", "500", "1k", "2.5M"]);
        assert_eq!([12, 2_000, 1_500_000].map(bytes), ["12 B", "2 kB", "1.5 MB"]);
    }

    #[test]
    fn durations_have_at_most_two_units() {
        let shown = [7, 1_540, 61_000, 3_725_000, 90_000_000].map(duration);
        assert_eq!(shown, ["7 ms", "1.5 s", "1 min 1 s", "1 h 2 min", "1 d 1 h"]);
    }
}
