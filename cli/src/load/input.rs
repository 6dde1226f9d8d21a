//! Standard input as a file.
//!
//! It is written to a temporary file first, as its content has to be known before it is sent: so that what the
//! table has is not loaded again.

use std::os::unix::fs::MetadataExt;

use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result};
use tempfile::{Builder, TempPath};
use tokio::sync::oneshot;

use super::upload::Sending;
use crate::local_files::LocalFile;

/// What standard input is called where the user does not say.
const NAME: &str = "stdin";

/// What came in, until it is dropped.
pub(super) struct Input {
    _file: TempPath,
    sending: Sending,
}

impl Input {
    /// Reads all of it.
    ///
    /// # Errors
    /// What reading it or writing the temporary file says; bad data if nothing came.
    pub(super) async fn read(name: Option<&str>) -> Result<Self> {
        let (done, read) = oneshot::channel();
        // No thread of the runtime: nothing wakes one that waits for input, and it would hold up the process' end.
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
        let name = name.unwrap_or(NAME);
        let path = file.into_temp_path();
        let local = LocalFile {
            path: path.to_path_buf(),
            size: metadata.len(),
            modified_ms: metadata.mtime() * 1000,
        };
        let sending = Sending { file: local, shown: name.to_owned(), known_as: format!("-/{name}") };
        Ok(Self { _file: path, sending })
    }

    pub(super) fn sending(&self) -> &Sending {
        &self.sending
    }
}
