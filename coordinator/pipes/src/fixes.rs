//! The fixes of a pipe's held files, as users see them.

use stevedore_state::pipes::{self, FileState, Pipe, PipeFile};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::drift::PipeFix;

/// Only this many held files have a fix at a time. A fix makes the pipe try all of them again.
const SAMPLE: usize = 50;

pub(crate) fn sample_in_state(view: &dyn ReadView, pipe: &Pipe, state: FileState) -> Result<Vec<PipeFile>> {
    pipes::files_in_state(view, pipe.id, state, UnixMillis::MAX, SAMPLE)
}

/// Under ON_CHANGE = ERROR, the default, a changed file fails without an attempt to load it. No other file does.
pub fn is_held_for_change(file: &PipeFile) -> bool {
    file.state == FileState::Failed && file.attempts == 0
}

/// Files with the same choices share a fix. Those that can load come first, in the order of their paths.
pub fn fixes_of(view: &dyn ReadView, pipe: &Pipe) -> Result<Vec<PipeFix>> {
    let mut files = sample_in_state(view, pipe, FileState::Failed)?;
    files.sort_by(|one, other| one.path.cmp(&other.path));
    let mut fixes: Vec<PipeFix> = Vec::new();
    for file in &files {
        let Some(stored) = pipes::file_fix(view, pipe.id, file)? else { continue };
        let name = pipe.scope.name_of(&file.path).to_owned();
        match fixes.iter_mut().find(|known| known.fix.has_same_choices(&stored.fix)) {
            Some(known) => known.files.push(name),
            None => fixes.push(PipeFix {
                pipe: pipe.name.clone(),
                table: stored.table,
                files: vec![name],
                fix: stored.fix,
                can_replace_files: true,
            }),
        }
    }
    fixes.sort_by_key(|shared| shared.fix.dismisses());
    Ok(fixes)
}
