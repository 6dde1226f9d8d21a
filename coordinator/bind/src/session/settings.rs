//! Session settings: their names, defaults and allowed values.

use std::collections::BTreeMap;

use stevedore_cluster::null_order;
use stevedore_jobs::selector::ClientFacts;
use stevedore_jobs::statement_timeout;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result, scan_optimizations, zones};

use super::identity::{DATABEND, IDENTIFY_AS};
use super::tuning::only_tunes;

pub struct Setting {
    pub name: &'static str,
    pub default: &'static str,
    pub description: &'static str,
    check: fn(&str) -> std::result::Result<(), String>,
}

/// All settings, by name.
pub const SETTINGS: &[Setting] = &[
    Setting {
        name: "numeric_cast_option",
        default: "rounding",
        description: "how fractional numbers are cast to integers: rounding (half away from zero) or truncating",
        check: |value| one_of(value, &["rounding", "truncating", "truncate"]),
    },
    Setting {
        name: TIMEZONE,
        default: "UTC",
        description: "the time zone assumed for timestamps that have none (an IANA name)",
        check: |value| {
            zones::named(value).map(|_| ()).ok_or_else(|| "an IANA name such as Europe/Paris".to_owned())
        },
    },
    Setting {
        name: null_order::SETTING,
        default: null_order::DEFAULT,
        description: "where ORDER BY places NULL: nulls_first, nulls_last, nulls_first_on_asc_last_on_desc or \
             nulls_last_on_asc_first_on_desc",
        check: |value| one_of(value, &null_order::VALUES),
    },
    Setting {
        name: scan_optimizations::SETTING,
        default: "1",
        description: "0 turns off pruning, pushdown, dynamic filters, results from statistics and Parquet column copying",
        check: |value| one_of(value, &scan_optimizations::VALUES),
    },
    Setting {
        name: statement_timeout::SETTING,
        default: "0",
        description: "seconds after which a query or a job is cancelled; 0: never",
        check: |value| match value.parse::<u32>() {
            Ok(0..=statement_timeout::MAX_SECONDS) => Ok(()),
            _ => Err(format!("0 to {} seconds", statement_timeout::MAX_SECONDS)),
        },
    },
    Setting {
        name: TRANSACTION_IDLE_TIMEOUT,
        default: "600",
        description: "seconds without a statement after which a transaction is rolled back (1 to 86400)",
        check: |value| match value.parse::<i64>() {
            Ok(1..=86_400) => Ok(()),
            _ => Err("1 to 86400 seconds".to_owned()),
        },
    },
    Setting {
        name: IDEMPOTENCY_KEY,
        default: "",
        description: "identifies the next statement, which runs only once if it is resent with the same key (at most \
             256 bytes)",
        check: |value| if value.len() <= 256 { Ok(()) } else { Err("at most 256 bytes".to_owned()) },
    },
    Setting {
        name: WAREHOUSE,
        default: "default",
        description: "the group of workers that statements run on (SHOW WAREHOUSES lists them)",
        check: |value| match WorkerGroup::parse(value) {
            Ok(_) => Ok(()),
            Err(_) => Err(format!("a name that {}", WorkerGroup::RULE)),
        },
    },
    Setting {
        name: IDENTIFY_AS,
        default: "stevedore",
        description: "the product that version() and the catalog name identify as: stevedore or databend",
        check: |value| one_of(value, &["stevedore", DATABEND]),
    },
    Setting {
        name: SCRIPT_MAX_STEPS,
        default: "10000",
        description: "the number of steps after which a procedure or script fails (1 to 100000)",
        check: |value| match value.parse::<u32>() {
            Ok(1..=100_000) => Ok(()),
            _ => Err("1 to 100000".to_owned()),
        },
    },
];

pub const TIMEZONE: &str = "timezone";
/// The setting that selects the workers that statements run on.
pub const WAREHOUSE: &str = "warehouse";
/// The setting that gives the next statement a key, so that it can be resent safely.
pub const IDEMPOTENCY_KEY: &str = "idempotency_key";
/// The setting for how long a transaction may be idle.
const TRANSACTION_IDLE_TIMEOUT: &str = "transaction_idle_timeout";
pub const DEFAULT_IDLE_SECONDS: i64 = 600;

pub const SCRIPT_MAX_STEPS: &str = "script_max_steps";

pub fn script_max_steps(settings: &BTreeMap<String, String>) -> u32 {
    settings.get(SCRIPT_MAX_STEPS).and_then(|value| value.parse::<u32>().ok()).unwrap_or(10_000).min(100_000)
}

/// How long a transaction that begins with these settings may be idle, in milliseconds.
pub fn idle_limit_ms(settings: &BTreeMap<String, String>) -> i64 {
    let seconds = settings.get(TRANSACTION_IDLE_TIMEOUT).and_then(|value| value.parse::<i64>().ok());
    seconds.unwrap_or(DEFAULT_IDLE_SECONDS).saturating_mul(1_000)
}

/// The worker group that a session's statements run on.
///
/// # Errors
/// Invalid input, if the name is not valid.
pub fn group_of(settings: &BTreeMap<String, String>) -> Result<WorkerGroup> {
    settings.get(WAREHOUSE).map_or_else(|| Ok(WorkerGroup::default()), |name| WorkerGroup::parse(name))
}

fn one_of(value: &str, allowed: &[&str]) -> std::result::Result<(), String> {
    if allowed.contains(&value.to_ascii_lowercase().as_str()) { Ok(()) } else { Err(allowed.join(", ")) }
}

/// Whether the setting exists and has an effect.
pub fn is_known(name: &str) -> bool {
    SETTINGS.iter().any(|setting| setting.name == name)
}

/// Whether the value is the one that a new session has.
pub fn is_default_setting(name: &str, value: &str) -> bool {
    SETTINGS.iter().any(|setting| setting.name == name && setting.default.eq_ignore_ascii_case(value))
}

/// A note for each setting that changes values in the session, and that a task created there does not state.
pub fn not_inherited_by_task(session: &BTreeMap<String, String>, task: &[(String, String)]) -> Vec<String> {
    ["timezone", "numeric_cast_option", null_order::SETTING]
        .into_iter()
        .filter_map(|name| session.get_key_value(name))
        .filter(|(name, value)| !is_default_setting(name, value) && task.iter().all(|(own, _)| own != *name))
        .map(|(name, value)| {
            format!(
                "the task does not inherit SET {name} from this session: add {name} = '{value}' before AS"
            )
        })
        .collect()
}

/// Checks that a session may set this value; `None` resets to the default. Databend tuning settings accept any value.
pub fn check(name: &str, value: Option<&str>) -> Result<()> {
    if only_tunes(name) || name == ClientFacts::SETTING {
        return Ok(());
    }
    let setting = SETTINGS.iter().find(|setting| setting.name == name).ok_or_else(|| {
        let names: Vec<&str> = SETTINGS.iter().map(|setting| setting.name).collect();
        Error::invalid(format!("unknown setting '{name}'"))
            .hint(format!("settings are {}; for a variable, write SET VARIABLE", names.join(", ")))
    })?;
    match value {
        Some(value) => (setting.check)(value)
            .map_err(|allowed| Error::invalid(format!("setting {name} is '{value}'; allowed: {allowed}"))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn invalid_value_error_lists_allowed_values() {
        for (name, good, bad, allowed) in [
            ("timezone", "Europe/Paris", "Mars/Olympus", "an IANA name"),
            ("numeric_cast_option", "Truncating", "up", "rounding, truncating"),
            (TRANSACTION_IDLE_TIMEOUT, "86400", "0", "1 to 86400"),
            (scan_optimizations::SETTING, "FALSE", "no", "1, 0, true, false"),
            (WAREHOUSE, "etl", "", "a name that"),
        ] {
            check(name, Some(good)).unwrap();
            check(name, None).unwrap();
            let error = check(name, Some(bad)).unwrap_err().to_string();
            assert!(
                error.contains(&format!("setting {name} is '{bad}'")) && error.contains(allowed),
                "{error}"
            );
        }
    }

    #[test]
    fn unknown_setting_is_rejected_unless_it_is_a_tuning_setting() {
        assert!(check("tmezone", Some("UTC")).unwrap_err().to_string().contains("unknown setting 'tmezone'"));
        check("max_threads", Some("anything")).unwrap();
        assert!(is_known("timezone") && !is_known("max_threads"));
    }

    #[test]
    fn a_task_gets_a_note_for_a_time_zone_that_it_does_not_state() {
        let zone = |name: &str| [("timezone".to_owned(), name.to_owned())];
        let notes = not_inherited_by_task(&zone("Asia/Tokyo").into(), &[]);
        assert!(notes[0].ends_with("add timezone = 'Asia/Tokyo' before AS"), "{notes:?}");
        assert!(not_inherited_by_task(&zone("Asia/Tokyo").into(), &zone("UTC")).is_empty());
        assert!(not_inherited_by_task(&zone("UTC").into(), &[]).is_empty());
    }

    #[test]
    fn unset_settings_use_defaults() {
        let mut settings = BTreeMap::new();
        assert_eq!(
            (idle_limit_ms(&settings), group_of(&settings).unwrap()),
            (600_000, WorkerGroup::default())
        );
        settings.insert(TRANSACTION_IDLE_TIMEOUT.to_owned(), "5".to_owned());
        settings.insert(WAREHOUSE.to_owned(), "etl".to_owned());
        assert_eq!((idle_limit_ms(&settings), group_of(&settings).unwrap().as_str()), (5_000, "etl"));
    }
}
