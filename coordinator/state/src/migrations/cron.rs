//! Rewrites the cron expressions that 0.7.0 read leniently, so that today's parser finds the same times in them.

const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
const MONTHS: [&str; 12] =
    ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
const DAY: usize = 3;
const MONTH: usize = 4;
const WEEKDAY: usize = 5;
const YEAR: usize = 6;

/// `None` if the expression needs no change.
pub(super) fn migrated(expression: &str) -> Option<String> {
    let upper = expression.to_uppercase();
    let fields: Vec<&str> = upper.split_whitespace().collect();
    let strict: Vec<String> = fields.iter().enumerate().map(|(at, field)| strict_field(at, field)).collect();
    (strict != fields).then(|| strict.join(" "))
}

fn strict_field(at: usize, field: &str) -> String {
    let has_last_workday = field.split(',').any(|entry| entry.starts_with("LW"));
    let ignores_last = at == WEEKDAY || has_last_workday;
    let entries = field.split(',').filter(|entry| !entry.is_empty() && !(ignores_last && *entry == "L"));
    let entries: Vec<String> = entries.map(|entry| strict_entry(at, entry)).collect();
    if entries.is_empty() { "*".to_owned() } else { entries.join(",") }
}

fn strict_entry(at: usize, entry: &str) -> String {
    let own_names: &[&str] = match at {
        MONTH => &MONTHS,
        WEEKDAY => &WEEKDAYS,
        _ => &[],
    };
    let range = entry.split(['/', '#']).next().unwrap_or_default();
    let is_value = |value: &str| own_names.contains(&value) || value.parse::<u32>().is_ok();
    let has_plain_names = range.split('-').all(is_value)
        && range != "SUN-SUN"
        && with_numbers(&entry[range.len()..]) == entry[range.len()..];
    let entry = if has_plain_names { entry.to_owned() } else { with_numbers(entry) };
    match (at, entry.split_once(['W', '#', 'L'])) {
        // Text after W, and before a final L, was ignored.
        (DAY, _) if let Some((day, _)) = entry.split_once('W') => format!("{day}W"),
        (WEEKDAY, Some((day, rest))) if rest.len() > 1 && rest.ends_with('L') || entry.ends_with("LL") => {
            format!("{day}L")
        }
        // Steps counted from the year 1.
        (YEAR, _) if let Some(step) = entry.strip_prefix("*/") => format!("1-5000/{step}"),
        _ => entry,
    }
}

/// A name meant its number in every field.
fn with_numbers(entry: &str) -> String {
    let names = WEEKDAYS.iter().zip(0..).chain(MONTHS.iter().zip(1..));
    names.fold(entry.replace("-SUN", "-7"), |entry, (name, number)| entry.replace(name, &number.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lenient_expressions_get_the_meaning_that_they_had() {
        for (old, new) in [
            ("0 0 9 * * jan", "0 0 9 * * 1"),
            ("0 MON 9 * JANFEB SUN6", "0 1 9 * 12 06"),
            ("0 0 9 5, * 1,L", "0 0 9 5 * 1"),
            ("0 0 9 1 * L", "0 0 9 1 * *"),
            ("0 0 9 15W5 * */FRI", "0 0 9 15W * */5"),
            ("0 0 9 L,LW * 5#2L,4LL", "0 0 9 LW * 5L,4L"),
            ("0 0 9 * * SUN-SUN", "0 0 9 * * 0-7"),
            ("0 0 9 1 1 * */2", "0 0 9 1 1 * 1-5000/2"),
        ] {
            assert_eq!(migrated(old).as_deref(), Some(new), "{old}");
        }
    }

    #[test]
    fn other_expressions_keep_their_text() {
        for expression in [
            "0 */15 9-17 * jan,Jul mon-fri",
            "0 0 9 L,15W * WED#2,FRI#L,5L",
            "0  0 0 LW * SAT-SUN 2026-2030/2",
            "0 0 0 ? * ?",
        ] {
            assert_eq!(migrated(expression), None, "{expression}");
        }
    }
}
