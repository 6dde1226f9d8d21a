//! `system.fixes`: the questions about held files, with a row for each answer.

use stevedore_bind::results::Value;
use stevedore_pipes::fixes::fixes_of;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::pipes;
use stevedore_types::Result;
use stevedore_types::drift::PipeFix;
use stevedore_types::privilege::Privilege;

/// The fixes of the pipes that a user may monitor. A paused pipe does not notice when they become outdated.
pub(crate) fn visible_fixes(rights: &Rights) -> Result<Vec<PipeFix>> {
    let view = &**rights.view();
    let mut fixes = Vec::new();
    for pipe in pipes::pipes(view)? {
        if !pipe.definition.is_paused && rights.may(Privilege::Monitor, &Object::Pipe(pipe.id))? {
            fixes.extend(fixes_of(view, &pipe)?);
        }
    }
    Ok(fixes)
}

pub(super) fn fix_rows(rights: &Rights) -> Result<Vec<Vec<Value>>> {
    let mut rows = Vec::new();
    for shared in visible_fixes(rights)? {
        if shared.fix.questions.is_empty() {
            rows.push(fix_row(&shared, &[], &shared.fix.summary(), "change the table")?);
        }
        for (number, question) in shared.fix.questions.iter().enumerate() {
            for (index, answer) in question.answers.iter().enumerate() {
                let mut answers = vec![0; number];
                answers.push(index);
                rows.push(fix_row(&shared, &answers, &question.text, &answer.text)?);
            }
        }
    }
    Ok(rows)
}

/// The row is about the last of the `answers`. The other questions get their likeliest ones.
fn fix_row(shared: &PipeFix, answers: &[usize], question: &str, answer: &str) -> Result<Vec<Value>> {
    Ok(vec![
        shared.pipe.as_str().into(),
        shared.id().into(),
        shared.files[0].as_str().into(),
        (shared.files.len() as u64).into(),
        (answers.len().max(1) as u64).into(),
        question.into(),
        (answers.last().copied().unwrap_or_default() as u64 + 1).into(),
        answer.into(),
        shared.statements(answers)?.join("; ").into(),
    ])
}
