//! Which local files a table has loaded, so that they are not uploaded again.

use std::collections::BTreeSet;

use stevedore_parser::quote::literal;
use stevedore_proto::v1::{self, LocalFileStatus};
use stevedore_status::error_of_status;
use stevedore_types::uploaded_file::{UPLOAD_FOLDER, upload_path, upload_prefix};
use stevedore_types::{Error, ErrorKind, Result};
use tonic::Code;

use super::rows_of;
use crate::client::Client;

/// How many of the newest files in a table's history are searched on a server without LedgerService.
const HISTORY: usize = 100_000;
/// The server's limit for one request.
const MAX_FILES: usize = 1_000;

/// Looks files up in the ledger of one table.
pub(super) struct LoadedFiles<'a> {
    client: &'a Client,
    /// `None` if the table does not exist.
    table: Option<&'a str>,
    /// The uploads in the table's history. Set only if the server lacks LedgerService.
    history: Option<BTreeSet<String>>,
}

impl<'a> LoadedFiles<'a> {
    pub(super) fn new(client: &'a Client, table: Option<&'a str>) -> Self {
        Self { client, table, history: None }
    }

    /// For files with several identities: the status under the first, unless only another one has this content.
    pub(super) async fn statuses_by_any(
        &mut self,
        files: &[Vec<v1::LocalFile>],
    ) -> Result<Vec<LocalFileStatus>> {
        use LocalFileStatus::{Loaded, PartiallyLoaded, Reverted};
        let mut all = Vec::new();
        for identities in files.concat().chunks(MAX_FILES) {
            all.extend(self.statuses(identities).await?);
        }
        let mut all = all.into_iter();
        let status = |identities: &Vec<_>| {
            let own = all.by_ref().take(identities.len());
            own.min_by_key(|status| !matches!(status, Loaded | PartiallyLoaded | Reverted))
                .unwrap_or_default()
        };
        Ok(files.iter().map(status).collect())
    }

    pub(super) async fn statuses(&mut self, files: &[v1::LocalFile]) -> Result<Vec<LocalFileStatus>> {
        let Some(table) = self.table else { return Ok(vec![LocalFileStatus::New; files.len()]) };
        if self.history.is_none() {
            let request = v1::CheckLocalFilesRequest { table: table.to_owned(), files: files.to_vec() };
            match self.client.ledgers().check_local_files(request).await {
                Ok(response) if response.get_ref().statuses.len() == files.len() => {
                    let statuses = response.into_inner().statuses.into_iter();
                    return Ok(statuses.map(|status| status.try_into().unwrap_or_default()).collect());
                }
                Ok(_) => return Err(Error::internal("the server did not return a status for each file")),
                Err(status) if status.code() == Code::Unimplemented => {
                    self.history = Some(uploads_in_history(self.client, table).await?);
                }
                Err(status) => return Err(error_of_status(&status)),
            }
        }
        let history = self.history.get_or_insert_default();
        Ok(files.iter().map(|file| status_in(history, file)).collect())
    }
}

fn status_in(history: &BTreeSet<String>, file: &v1::LocalFile) -> LocalFileStatus {
    let prefix = upload_prefix(&file.path);
    if history.contains(&upload_path(&file.path, &file.sha256)) {
        LocalFileStatus::Loaded
    } else if history.range(prefix.clone()..).next().is_some_and(|path| path.starts_with(&prefix)) {
        LocalFileStatus::NewContent
    } else {
        LocalFileStatus::New
    }
}

async fn uploads_in_history(client: &Client, table: &str) -> Result<BTreeSet<String>> {
    let sql = format!(
        "SELECT file_name FROM copy_history({}, result_limit => {HISTORY}) \
         WHERE status IN ('loaded', 'partially_loaded') AND file_name LIKE '{UPLOAD_FOLDER}%'",
        literal(table)
    );
    match client.query(&sql).await {
        Ok(batches) => Ok(rows_of(&batches)?.into_iter().flatten().collect()),
        // The history is too long to read. The ledger still skips the files once they are uploaded.
        Err(error) if error.kind() == ErrorKind::ResourceExhausted => Ok(BTreeSet::new()),
        Err(error) => Err(error.without_position()),
    }
}
