//! Assigns numbers to the files that rows were first written to.
//!
//! A row that was copied to another file records the name of its origin file. Within one query each name is interned as a
//! number, so that rows are compared, joined and stored by number. Each name is stored here once.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use stevedore_files::write::is_written_by_worker;

/// The names that a query has encountered.
#[derive(Debug, Default)]
pub struct Origins(Mutex<Names>);

#[derive(Debug, Default)]
struct Names {
    numbers: HashMap<Arc<str>, i64>,
    names: Vec<Arc<str>>,
}

impl Origins {
    /// Interns a name. The same name always gets the same number.
    pub(crate) fn number(&self, name: &str) -> i64 {
        let mut known = self.0.lock();
        if let Some(number) = known.numbers.get(name) {
            return *number;
        }
        let (name, number) = (Arc::<str>::from(name), known.names.len() as i64);
        known.names.push(Arc::clone(&name));
        known.numbers.insert(name, number);
        number
    }

    /// Looks up the name for a number.
    pub fn name(&self, number: i64) -> Option<Arc<str>> {
        self.0.lock().names.get(usize::try_from(number).ok()?).cloned()
    }

    /// What a follower stores for the rows of an origin.
    pub fn key(&self, number: i64) -> Option<String> {
        self.name(number).map(|name| origin_key(&name))
    }
}

/// The unique part of a file name. For files that we wrote, this is the random part.
pub(crate) fn unique_part(name: &str) -> &str {
    let stem = name.strip_suffix(".parquet").unwrap_or(name);
    match stem.rsplit_once('-') {
        Some((_, last)) if last.len() == 32 && last.bytes().all(|byte| byte.is_ascii_hexdigit()) => last,
        _ => stem,
    }
}

/// The value of a follower's origin column. For files that we wrote, it starts with the job, so that values sort by time and
/// statistics can exclude files. Two files with the same value only cause more work.
///
/// Followers store these values, so they must never change.
fn origin_key(name: &str) -> String {
    const JOB_LENGTH: usize = 36;
    const RANDOM_LENGTH: usize = 8;
    let file_name = name.rsplit('/').next().unwrap_or(name);
    match (file_name.get(..JOB_LENGTH), unique_part(name).get(..RANDOM_LENGTH)) {
        (Some(job), Some(random)) if is_written_by_worker(name) => format!("{job}:{random}"),
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_name_keeps_its_number() {
        let origins = Origins::default();
        let numbers = ["a", "b", "a"].map(|name| origins.number(name));
        assert_eq!(numbers, [0, 1, 0]);
        assert_eq!(&*origins.name(1).unwrap(), "b");
        assert!(origins.name(2).is_none() && origins.name(-1).is_none());
    }

    #[test]
    fn the_key_of_an_origin_never_changes() {
        let job = "01930000-0000-7000-8000-000000000001";
        let own = format!("day=1/{job}-3-2-0-0123456789abcdef0123456789abcdef.parquet");
        assert_eq!(origin_key(&own), format!("{job}:01234567"));
        assert_eq!(origin_key("day=1/part-00000.parquet"), "day=1/part-00000.parquet");
    }

    #[test]
    fn own_files_are_identified_by_the_random_part_of_their_names() {
        let random = "0123456789abcdef0123456789abcdef";
        assert_eq!(unique_part(&format!("job-3-2-0-{random}.parquet")), random);
        assert_eq!(unique_part("day=1/part-00000.parquet"), "day=1/part-00000");
        assert_eq!(unique_part("other.orc"), "other.orc");
    }
}
