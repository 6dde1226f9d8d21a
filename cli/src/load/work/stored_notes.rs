//! Sends the notes that a job does not know, those of format detection and of the upload, to `system.load_warnings`.

use stevedore_proto::v1;
use stevedore_sql::load::plan::Plan;
use stevedore_status::{error_of_status, note_message};
use stevedore_storage::{SKIPPED_REVERTED, skipped_changed};
use stevedore_types::diagnostic::{Code, Diagnostic, Note};

use crate::client::Client;
use crate::load::upload::Ready;
use crate::load::{Load, print_note};

pub(super) async fn send(client: &Client, job_id: &str, plan: &Plan, of_upload: &[Note]) {
    let notes: Vec<_> = plan.notes.iter().chain(of_upload).map(note_message).collect();
    send_messages(client, job_id, notes).await;
}

/// Does nothing if the load had no job.
pub(super) async fn send_more(client: &Client, job_id: &str, notes: &[Note]) {
    if !job_id.is_empty() {
        send_messages(client, job_id, notes.iter().map(note_message).collect()).await;
    }
}

/// A failure is only a note, because the load has committed.
async fn send_messages(client: &Client, job_id: &str, notes: Vec<v1::Note>) {
    let request = v1::AddPlanNotesRequest { job_id: job_id.to_owned(), notes };
    if !request.notes.is_empty()
        && let Err(status) = client.diagnostics().add_plan_notes(request).await
        // Older servers store no warnings.
        && status.code() != tonic::Code::Unimplemented
    {
        print_note(&format!(
            "some notes are missing from system.load_warnings: {}",
            error_of_status(&status).message()
        ));
    }
}

pub(super) fn of_upload(ready: &Ready, load: &Load) -> Vec<Note> {
    let reloaded = ready.reloaded.iter().map(|name| {
        let text = format!(
            "'{name}' has changed since the last load, and counts as a new file: the earlier rows remain"
        );
        Note::new(Diagnostic::from(Code::POSSIBLE_DUPLICATE).with_file(name), text)
    });
    let code = if load.on_change.is_some() { Code::SKIPPED_CHANGE } else { Code::CHANGED_FILE };
    let changed = ready.skipped_changed.noted(code, skipped_changed(), str::to_owned);
    let reverted = ready.skipped_reverted.noted(Code::SKIPPED_REVERTED, SKIPPED_REVERTED, str::to_owned);
    reloaded.chain(changed).chain(reverted).collect()
}
