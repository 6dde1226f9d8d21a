//! Tells an answer that changes a pipe's format for its later files from a correction of that format.
//!
//! Both are ALTER PIPE … MODIFY COPY, which any client may send as text. It is an answer if an open question offers the option.

use std::collections::BTreeSet;

use stevedore_jobs::loads::earlier_formats::value_changing_options;
use stevedore_pipes::fixes::fixes_of;
use stevedore_state::pipes::{Pipe, PipeStep};
use stevedore_types::Result;
use stevedore_types::drift::Change;
use stevedore_types::file_format::FileFormat;

use super::for_pipe::{owners_handle, pipe_copy};
use crate::core::Engine;

/// Must be called before the pipe becomes `modified`, which closes its questions and loads its held files.
pub(crate) async fn record_if_answer(engine: &Engine, pipe: &Pipe, modified: &Pipe) -> Result<()> {
    let mut offered = BTreeSet::new();
    for shared in fixes_of(&*engine.replica.local(), pipe)? {
        let answers = shared.fix.questions.into_iter().flat_map(|question| question.answers);
        for change in answers.flat_map(|answer| answer.changes) {
            if let Change::SetFormat { option, .. } = change {
                offered.insert(option);
            }
        }
    }
    if offered.is_empty() {
        return Ok(());
    }
    // The redefinition reports an invalid statement, and may repair one.
    let (Ok(before), Ok(after)) =
        (format_of_pipe(engine, pipe).await, format_of_pipe(engine, modified).await)
    else {
        return Ok(());
    };
    let changes = value_changing_options(offered.iter().map(String::as_str), &before, &after);
    if !changes.is_empty() {
        engine.replica.propose(pipe.step(PipeStep::RecordFormatAnswer(changes))).await?;
    }
    Ok(())
}

async fn format_of_pipe(engine: &Engine, pipe: &Pipe) -> Result<FileFormat> {
    let (copy, handle) = pipe_copy(engine, &owners_handle(&engine.replica, pipe)?).await?;
    Ok(engine.bind_copy_plan(&handle, &copy).await?.plan.format)
}
