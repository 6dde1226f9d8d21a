//! Sends the notes that a job does not know, those of format detection and of the upload, to `system.load_warnings`.

use stevedore_detect::plan::Plan;
use stevedore_proto::v1;
use stevedore_status::{error_of_status, note_message};
use stevedore_storage::{SKIPPED_REVERTED, skipped_changed};
use stevedore_types::diagnostic::{Code, Note};

use crate::client::Client;
use crate::load::print_note;
use crate::load::upload::Ready;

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
    {
        print_note(&format!(
            "some notes are missing from system.load_warnings: {}",
            error_of_status(&status).message()
        ));
    }
}

pub(super) fn of_upload(ready: &Ready) -> Vec<Note> {
    let changed = ready.skipped_changed.noted(Code::SKIPPED_CHANGE, skipped_changed(), str::to_owned);
    let reverted = ready.skipped_reverted.noted(Code::SKIPPED_REVERTED, SKIPPED_REVERTED, str::to_owned);
    changed.into_iter().chain(reverted).collect()
}
