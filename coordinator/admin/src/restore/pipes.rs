//! Restores pipes. One runs again only if it was running, with the backup's definition, when the cluster was lost.

use stevedore_raft::seed::Seed;
use stevedore_state::{pipes, restore};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use crate::backup::checkpoint::PipeState;

/// Returns a line for each pipe that is as in `latest`, and adds a warning for each other one.
pub(super) fn restore(
    seed: &Seed,
    latest: Option<&[PipeState]>,
    now_ms: UnixMillis,
    warnings: &mut Vec<String>,
) -> Result<Vec<String>> {
    let (in_backup, mut lines) = (pipes::pipes(&seed.view())?, Vec::new());
    let describe = |is_paused| if is_paused { "paused" } else { "resumes when the cluster starts" };
    for pipe in &in_backup {
        let (name, before) = (&pipe.name, PipeState::of(pipe)?);
        let Some(latest) = latest else {
            warnings.push(format!(
                "pipe '{name}': {}; it is unknown whether it was changed or dropped after the backup",
                describe(before.is_paused)
            ));
            continue;
        };
        let Some(now) = latest.iter().find(|now| now.id == pipe.id) else {
            seed.write(&restore::drop_pipe(&seed.view(), now_ms, pipe)?)?;
            lines.push(format!("pipe '{name}': dropped after the backup"));
            continue;
        };
        let has_changed = now.digest != before.digest;
        if has_changed {
            warnings.push(format!(
                "pipe '{name}': paused, because its definition or location changed after the backup; repeat the change, then \
                 resume it with ALTER PIPE … SET PIPE_EXECUTION_PAUSED = FALSE"
            ));
        } else {
            lines.push(format!("pipe '{name}': {}", describe(now.is_paused)));
        }
        if before.is_paused != (has_changed || now.is_paused) {
            seed.write(&restore::set_pipe_paused(&seed.view(), now_ms, pipe, !before.is_paused)?)?;
        }
    }
    for PipeState { id, name, .. } in latest.unwrap_or_default() {
        if in_backup.iter().all(|pipe| pipe.id != *id) {
            warnings.push(format!(
                "pipe '{name}': not restored, because it was created after the backup; create it again, and it skips the files \
                 that are loaded"
            ));
        }
    }
    Ok(lines)
}
