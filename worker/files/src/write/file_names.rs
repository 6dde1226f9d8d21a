//! Data file names: `<job>-<slice>-<attempt>-<n>-<uuid>.parquet`, all in one directory. The files of a job can be listed by
//! prefix, and no two attempts ever share a name.

use stevedore_types::ids::AttemptKey;
use uuid::Uuid;

/// Generates names for the files of one attempt.
#[derive(Debug)]
pub struct FileNames {
    attempt: AttemptKey,
    next: u32,
}

impl FileNames {
    pub fn new(attempt: AttemptKey) -> Self {
        Self { attempt, next: 0 }
    }

    /// Returns a new, unique name.
    pub(crate) fn next_name(&mut self) -> String {
        let n = self.next;
        self.next += 1;
        let AttemptKey { slice, attempt } = self.attempt;
        format!("{}-{}-{}-{n}-{}.parquet", slice.job, slice.slice, attempt, Uuid::new_v4().simple())
    }
}

/// Whether a location ends in a name of this form. Other engines' names start with a task number or have fewer parts.
pub fn is_written_by_worker(location: &str) -> bool {
    let has_the_form = || {
        let name = location.rsplit('/').next()?.strip_suffix(".parquet")?;
        let mut parts = name.rsplitn(5, '-');
        Uuid::try_parse(parts.next()?).ok()?;
        Uuid::try_parse(parts.nth(3)?).ok()
    };
    has_the_form().is_some()
}

#[cfg(test)]
mod tests {
    use stevedore_types::ids::{Attempt, JobId, SliceIndex, SliceKey};

    use super::*;

    #[test]
    fn file_name_identifies_its_writer_and_is_unique() {
        let job = JobId::generate();
        let key = AttemptKey { slice: SliceKey { job, slice: SliceIndex(3) }, attempt: Attempt(2) };
        let mut names = FileNames::new(key);
        let (first, second) = (names.next_name(), names.next_name());
        assert!(first.starts_with(&format!("{job}-3-2-0-")), "{first}");
        assert!(second.starts_with(&format!("{job}-3-2-1-")), "{second}");
        assert_ne!(first.rsplit('-').next(), second.rsplit('-').next());
        assert!(is_written_by_worker(&format!("s3://b/t/data/{first}")));
        assert!(!is_written_by_worker(&format!("s3://b/t/data/00000-0-{job}-0-00001.parquet")));
        assert!(!is_written_by_worker(&format!("s3://b/t/data/{job}.parquet")));
        assert_ne!(FileNames::new(key).next_name(), first);
    }
}
