//! Ends a slice whose files were not inspected for schema evolution, at the first sign that they need it. The leader then inspects
//! them and starts the load again, so files that fit are read only once.

use stevedore_decode::fault::FaultKind;
use stevedore_files::read::FileEvent;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind, Result};

use super::{Input, Ready};

pub(super) fn stop_at_drift(input: &Input, index: usize, event: Result<Ready>) -> Result<Ready> {
    let may_need_columns = match &event {
        // Any bad row can end a file before its new fields are noted.
        Ok(Ready::Rows(rows)) if input.transform.spec().format.kind.is_delimited() => !rows.errors.is_empty(),
        Ok(Ready::Rows(rows)) => rows.errors.iter().any(|error| error.fault.kind == FaultKind::InvalidValue),
        // A field that no column takes fails its file.
        Ok(Ready::Other(FileEvent::Failed(error))) | Err(error) => {
            matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::BadData)
        }
        // One that is nested, or comes from a header or a directory, is only noted.
        Ok(Ready::Other(FileEvent::Finished(_))) => {
            input.has_finding(index, &Code::UNMATCHED_FIELDS)
                || input.has_finding(index, &Code::PROBABLE_RENAME)
        }
        Ok(Ready::Other(_)) => false,
    };
    if may_need_columns {
        let message = format!("file '{}' may need other columns than the table has", input.name(index));
        return Err(Error::invalid(message).diagnosed(Code::UNEXAMINED_DRIFT));
    }
    event
}
