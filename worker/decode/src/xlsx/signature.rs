//! Tells workbooks from other ZIP archives and from other kinds of spreadsheet, by their first bytes.

use memchr::memmem;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, Result};

use crate::decompress::container_error;

const ZIP_ENTRY: &[u8] = b"PK\x03\x04";
/// The offset of the name in a ZIP entry.
const NAME_OFFSET: usize = 30;
const NAME_LENGTH_OFFSET: usize = 26;
/// No part of a workbook has a longer name.
const MAX_NAME_BYTES: usize = 256;
/// The container of .xls files and of encrypted workbooks.
const COMPOUND_FILE: &[u8] = b"\xd0\xcf\x11\xe0";
const CONTENT_TYPES: &str = "[content_types].xml";
/// Writers store the parts in any order, so a workbook may start with any of these.
const PARTS: [&str; 8] = [
    CONTENT_TYPES,
    "_rels/",
    "docprops/",
    "customxml/",
    "xl/worksheets/",
    "xl/theme/",
    "xl/media/",
    "xl/drawings/",
];

fn first_entry(head: &[u8]) -> &[u8] {
    head.get(NAME_OFFSET..).filter(|_| head.starts_with(ZIP_ENTRY)).unwrap_or_default()
}

/// The name of the ZIP entry that starts `bytes`, in lower case and with forward slashes.
fn entry_name(bytes: &[u8]) -> Option<String> {
    let length = u16::from_le_bytes(*bytes.get(NAME_LENGTH_OFFSET..)?.first_chunk()?);
    let name = first_entry(bytes).get(..usize::from(length)).filter(|name| name.len() <= MAX_NAME_BYTES)?;
    Some(String::from_utf8_lossy(name).to_ascii_lowercase().replace('\\', "/"))
}

pub(super) fn is_compound_file(head: &[u8]) -> bool {
    head.starts_with(COMPOUND_FILE)
}

/// Whether a file starts like an Office document, in the current format or the binary one.
pub(crate) fn is_workbook(head: &[u8]) -> bool {
    let Some(first) = entry_name(head) else { return is_compound_file(head) };
    let is_part = |name: &str| {
        PARTS.iter().any(|part| name.starts_with(part)) || name.starts_with("xl/") && name.contains(".xml")
    };
    let mut names = memmem::find_iter(head, ZIP_ENTRY).filter_map(|at| entry_name(&head[at..]));
    // An ordinary archive may have a directory named `xl`, or XML files.
    is_part(&first)
        || first.starts_with("xl/") && names.any(|name| is_part(&name))
        || first.ends_with(".xml") && names.any(|name| name == CONTENT_TYPES)
}

/// Whether the user says that a ZIP archive is a workbook.
pub(crate) fn is_declared_workbook(head: &[u8], asked: Option<&FileFormat>) -> bool {
    head.starts_with(ZIP_ENTRY) && asked.is_some_and(|asked| asked.kind == FormatKind::Xlsx)
}

pub(super) fn unsupported(what: &str) -> Error {
    Error::bad_data(format!("it is {what}, which is not supported"))
        .hint("save it as .xlsx or CSV, without a password")
}

/// Fails for the spreadsheets that cannot be read.
pub(crate) fn refuse_other_spreadsheet(head: &[u8]) -> Result<()> {
    if first_entry(head).starts_with(b"mimetypeapplication/vnd.oasis") {
        return Err(unsupported("an OpenDocument file (.ods)"));
    }
    // The first record of BIFF2 to BIFF4, with its length.
    if matches!(head, [0x09, 0x00, 4, 0, ..] | [0x09, 0x02 | 0x04, 6, 0, ..]) {
        return Err(unsupported("a sheet of Excel 4 or older"));
    }
    let stream_name =
        || -> Vec<u8> { "EncryptedPackage".encode_utf16().flat_map(u16::to_le_bytes).collect() };
    if is_compound_file(head) && memmem::find(head, &stream_name()).is_some() {
        return Err(unsupported("an encrypted workbook"));
    }
    Ok(())
}

/// Fails unless the file is a ZIP archive that may be a workbook.
pub(super) fn require_zip(file: &[u8]) -> Result<()> {
    if file.starts_with(ZIP_ENTRY) {
        return Ok(());
    }
    Err(container_error(file, FormatKind::Xlsx)
        .unwrap_or_else(|| Error::bad_data("it is not an Excel workbook")))
}
