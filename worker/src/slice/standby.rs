//! Keeps short work from waiting for the CPU threads behind large slices.

use stevedore_files::read::WorkerResources;
use stevedore_proto::v1::SliceSpec;
use stevedore_proto::v1::slice_spec::Source;
use stevedore_types::extra_slots::SMALL_BYTES;

use super::SliceRunner;

impl SliceRunner {
    /// A runner for one slice or check. It shares all budgets, but has a thread of its own while the others are busy.
    pub(crate) fn with_standby_thread(&self) -> Self {
        let cpu = self.resources.cpu.with_standby_thread();
        Self {
            encoders: self.encoders.on(cpu.clone()),
            resources: WorkerResources { cpu, ..self.resources.clone() },
            ..self.clone()
        }
    }
}

pub(super) fn has_little_input(spec: &SliceSpec) -> bool {
    match &spec.source {
        Some(Source::Copy(copy)) => {
            copy.scan.iter().flat_map(|scan| &scan.files).map(|file| file.size).sum::<u64>() <= SMALL_BYTES
        }
        Some(Source::Query(query)) => query.relations.is_empty() && query.sql.starts_with("VALUES"),
        _ => false,
    }
}
