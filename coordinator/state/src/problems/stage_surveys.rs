//! What the last listing of each stage with MONITOR_FILES has found. Feature level 5.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::ids::StageId;

use super::keys;
use crate::catalog;
use crate::keys::{read, read_all};
use crate::view::ReadView;
use crate::write_set::WriteSet;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StageSurvey {
    pub name: String,
    /// The names of the pipes that select files in it.
    pub pipes: Vec<String>,
    /// The number of files that none of them selects.
    pub files: u64,
    /// The number of groups of such files. The paths in a group differ only in their numbers and dates.
    pub groups: u64,
    /// A file of each of the first groups, from the newest.
    pub examples: Vec<String>,
    /// The hashes of the first groups, by which a new one is recognized.
    pub known_groups: Vec<u64>,
    /// Why the stage cannot be listed.
    pub error: Option<String>,
    /// Increases with each new group or error, so that an acknowledgement covers only what was known.
    pub occurrence: u64,
}

pub fn stage_survey(view: &dyn ReadView, stage: StageId) -> Result<Option<StageSurvey>> {
    Ok(read::<(StageId, StageSurvey)>(view, &keys::stage_survey(stage))?.map(|(_, survey)| survey))
}

/// Without those of dropped stages.
pub fn stage_surveys(view: &dyn ReadView) -> Result<Vec<(StageId, StageSurvey)>> {
    let mut surveys = Vec::new();
    for (id, survey) in read_all::<(StageId, StageSurvey)>(view, &keys::stage_surveys())? {
        if exists(view, id, &survey)? {
            surveys.push((id, survey));
        }
    }
    Ok(surveys)
}

fn exists(view: &dyn ReadView, id: StageId, survey: &StageSurvey) -> Result<bool> {
    Ok(catalog::stage(view, &survey.name)?.is_some_and(|stage| stage.id == id))
}

/// Also deletes the surveys of dropped stages.
pub(super) fn record(writes: &mut WriteSet<'_>, stage: StageId, survey: Option<&StageSurvey>) -> Result<()> {
    for (id, earlier) in read_all::<(StageId, StageSurvey)>(writes.view(), &keys::stage_surveys())? {
        if id == stage || !exists(writes.view(), id, &earlier)? {
            writes.delete(keys::stage_survey(id));
        }
    }
    survey.map_or(Ok(()), |survey| writes.put(keys::stage_survey(stage), &(stage, survey)))
}
