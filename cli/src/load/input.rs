//! Standard input as a file.
//!
//! The input is buffered in a temporary file, because its content must be known before the upload to skip data that the table
//! has already loaded.

use std::os::unix::fs::MetadataExt;

use stevedore_types::error::ResultExt;
use stevedore_types::uploaded_file::UNNAMED_INPUT;
use stevedore_types::{Error, Result};
use tempfile::{Builder, TempPath};
use tokio::sync::oneshot;

use super::Load;
use super::upload::Sending;
use crate::local_files::LocalFile;

/// Takes the place of a local directory.
pub(super) const INPUT_PREFIX: &str = "-/";

/// The buffered input. Dropping it deletes the temporary file.
pub(super) struct Input {
    _file: TempPath,
    sending: Sending,
}

impl Input {
    /// Reads standard input to its end.
    ///
    /// # Errors
    /// I/O errors; bad data if the input is empty.
    pub(super) async fn read(load: &Load) -> Result<Self> {
        let (done, read) = oneshot::channel();
        // Not a runtime thread: a blocked read cannot be interrupted and would delay the process's exit.
        std::thread::spawn(move || {
            let copied = || {
                let mut file = Builder::new().prefix("stevedore-load-").tempfile()?;
                std::io::copy(&mut std::io::stdin().lock(), &mut file)?;
                Ok::<_, std::io::Error>(file)
            };
            let _ = done.send(copied());
        });
        let file = read.await.map_err(|_| Error::internal("reading standard input was aborted"))?;
        let file = file.context(|| "standard input".to_owned())?;
        let metadata = file.as_file().metadata()?;
        if metadata.len() == 0 {
            return Err(Error::bad_data("standard input is empty"));
        }
        let name = load.name.as_deref().unwrap_or(&UNNAMED_INPUT[INPUT_PREFIX.len()..]);
        let path = file.into_temp_path();
        let local = LocalFile {
            path: path.to_path_buf(),
            size: metadata.len(),
            modified_ms: metadata.mtime() * 1000,
        };
        let sending = Sending {
            file: local,
            shown: name.to_owned(),
            known_as: format!("{INPUT_PREFIX}{name}"),
            other_paths: Vec::new(),
            content_ids: load.content_ids.clone(),
        };
        Ok(Self { _file: path, sending })
    }

    pub(super) fn sending(&self) -> &Sending {
        &self.sending
    }
}
