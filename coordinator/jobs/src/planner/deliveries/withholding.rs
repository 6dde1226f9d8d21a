//! Takes the good files of failed deliveries out of their job.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use stevedore_cluster::replica::Replica;
use stevedore_state::command::Command;
use stevedore_state::jobs::deliveries::{DeliveryStep, Members};
use stevedore_state::ledger::LoadStep;
use stevedore_types::Result;
use stevedore_types::ids::{FileIndex, JobId};

/// Files in one command.
const CHUNK: usize = 500;
/// Every withheld file stores the cause.
const MAX_CAUSE_CHARS: usize = 200;

/// Why a delivery fails.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fault {
    file: String,
    cause: String,
}

/// By the number of the delivery.
pub(crate) type Faults = BTreeMap<u32, Fault>;

impl Fault {
    pub fn new(file: &str, cause: &str) -> Self {
        Self { file: file.to_owned(), cause: cause.chars().take(MAX_CAUSE_CHARS).collect() }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the delivery is not loaded because of '{}': {}", self.file, self.cause)
    }
}

pub(crate) async fn propose(replica: &Replica, job: JobId, step: DeliveryStep) -> Result<()> {
    replica.propose(Command::LoadStep { job, step: LoadStep::Delivery(step) }).await.map(drop)
}

/// Withholds those of `files` that are in no delivery without a fault. Returns whether there were any.
pub(crate) async fn withhold(
    replica: &Replica,
    job: JobId,
    files: BTreeSet<FileIndex>,
    members: &Members,
    faults: &Faults,
) -> Result<bool> {
    let groups = by_fault(files, members, faults);
    for (fault, files) in &groups {
        for files in files.chunks(CHUNK) {
            let error =
                fault.map_or_else(|| "the delivery changed while it was listed".to_owned(), Fault::to_string);
            let file_at_fault = fault.map(|fault| fault.file.clone());
            propose(replica, job, DeliveryStep::Withhold { files: files.to_vec(), error, file_at_fault })
                .await?;
        }
    }
    Ok(!groups.is_empty())
}

/// A file without a delivery, and thus without a fault, was claimed from the listing of an earlier leader.
pub(crate) fn by_fault<'a>(
    mut files: BTreeSet<FileIndex>,
    members: &Members,
    faults: &'a Faults,
) -> BTreeMap<Option<&'a Fault>, Vec<FileIndex>> {
    let mut fault_of = BTreeMap::new();
    for (delivery, file) in members {
        if let Some(fault) = faults.get(delivery) {
            fault_of.insert(*file, fault);
        } else {
            files.remove(file);
        }
    }
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for file in files {
        groups.entry(fault_of.get(&file).copied()).or_default().push(file);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_loads_only_as_a_member_of_a_good_delivery() {
        let files @ [good, shared, of_bad, unlisted] = [0, 1, 2, 3].map(FileIndex);
        let members = vec![(0, good), (0, shared), (1, shared), (1, of_bad)];
        let faults = Faults::from([(1, Fault::new("a.csv", "missing"))]);
        let withheld = [(None, vec![unlisted]), (faults.get(&1), vec![of_bad])];
        assert_eq!(by_fault(files.into(), &members, &faults), withheld.into());
    }
}
