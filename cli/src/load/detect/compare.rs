//! Compares the files of a load: the format they have in common, and the files that do not fit it. Does no I/O.

use std::collections::{HashMap, HashSet};

use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};

use super::notes::with_flags;
use super::report::{FileReport, FoundHeader};
use crate::load::format::FormatOptions;

const SELECT_FILES: &str =
    "select only the data files with a glob such as 'dir/*.csv', or load the file separately";
/// Maximum number of additional files that an error lists.
const MAX_NAMED: usize = 3;

/// Whether the files have a header, and how that is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeaderChoice {
    /// Specified by the user.
    Stated(bool),
    /// The first line has names above values of other types, or has the table's column names.
    Certain,
    /// Guessed from the shape of the first line alone.
    Guessed(bool),
    /// The first line looks like a header but matches no column of the table, so it is a row.
    NotColumns,
}

impl HeaderChoice {
    pub(super) fn has_header(self) -> bool {
        matches!(self, Self::Stated(true) | Self::Certain | Self::Guessed(true))
    }
}

/// What every CSV or TSV file of a load must fit.
pub(super) struct Expected<'a> {
    pub(super) format: &'a FormatOptions,
    pub(super) header: HeaderChoice,
    /// The columns of the table, if it exists.
    pub(super) table: Option<&'a [String]>,
    /// Whether files without a header must have the same number of fields.
    pub(super) same_width: bool,
}

/// Fails for the first file that is not a table.
pub(super) fn reject_non_tabular(files: &[FileReport]) -> Result<()> {
    let Some((file, problem)) = files.iter().find_map(|file| Some((file, file.problem.as_ref()?))) else {
        return Ok(());
    };
    let error = Error::bad_data(format!("file '{}': {}", file.name, with_flags(problem)));
    Err(if files.len() > 1 { error.hint(SELECT_FILES) } else { error })
}

/// Merges the formats of all files, ignoring files without records. Returns `None` if there are no files.
pub(super) fn common_format(files: &[FileReport]) -> Result<Option<FormatOptions>> {
    let is_empty = |file: &FileReport| file.format.kind == FormatKind::Csv && file.field_count == 0;
    let mut voting: Vec<&FileReport> = files.iter().filter(|file| !is_empty(file)).collect();
    if voting.is_empty() {
        voting.extend(files);
    }
    // A file with a single field reveals neither its delimiter nor its title lines.
    let tables = || voting.iter().filter(|file| file.format.kind.is_delimited() && file.field_count > 1);
    let layout =
        |file: &'_ FileReport| (file.format.delimiter().to_owned(), file.format.skipped_lines().to_owned());
    if let Some(first) = tables().next()
        && let Some(other) = tables().find(|other| layout(other) != layout(first))
    {
        return Err(formats_differ(first, other));
    }
    let Some((first, others)) = voting.split_first() else { return Ok(None) };
    let mut format = first.format.clone();
    for other in others {
        format = format.merged(other.format.clone()).ok_or_else(|| {
            let conflicts = |file: &&&FileReport| file.format.clone().merged(other.format.clone()).is_none();
            formats_differ(voting.iter().find(conflicts).unwrap_or(first), other)
        })?;
    }
    Ok(Some(format))
}

fn formats_differ(first: &FileReport, other: &FileReport) -> Error {
    Error::bad_data(format!(
        "the files differ: '{}' is {}, '{}' is {}",
        first.name,
        first.format.shown(),
        other.name,
        other.format.shown()
    ))
    .hint(
        "load one kind at a time with a glob such as 'dir/*.csv', or specify the format with --format and \
         --format-options",
    )
}

fn lower_case(table: Option<&[String]>) -> HashSet<String> {
    table.unwrap_or_default().iter().map(|name| name.to_lowercase()).collect()
}

/// Whether the first record is certainly a header, either from the file alone or because it has the table's column names.
fn has_certain_header(file: &FileReport, table: &HashSet<String>) -> bool {
    let names = file.names();
    let matching = names.iter().filter(|name| table.contains(*name)).count();
    match file.header {
        FoundHeader::Yes => true,
        FoundHeader::Likely => matching > 0,
        FoundHeader::No => matching > 0 && matching == names.len(),
    }
}

/// Decides whether the files have a header. If some do and others do not, [`check_delimited`] names them.
pub(super) fn header(files: &[FileReport], table: Option<&[String]>) -> HeaderChoice {
    let columns = lower_case(table);
    if files.iter().any(|file| has_certain_header(file, &columns)) {
        return HeaderChoice::Certain;
    }
    match (files.iter().any(|file| file.header == FoundHeader::Likely), table) {
        (true, Some(_)) => HeaderChoice::NotColumns,
        (is_likely, _) => HeaderChoice::Guessed(is_likely),
    }
}

/// Picks the most typical file: preferably not a side file, with a header, and with a column name that many others share.
fn reference<'f>(files: &[&'f FileReport], table: &HashSet<String>) -> Option<&'f FileReport> {
    let mut counts: HashMap<String, usize> = HashMap::new();
    for name in files.iter().flat_map(|file| file.names()) {
        *counts.entry(name).or_default() += 1;
    }
    // Reversed because `max_by_key` returns the last of equal elements.
    files.iter().rev().copied().max_by_key(|file| {
        let names = file.names();
        let count = names.iter().filter_map(|name| counts.get(name)).max().copied();
        (
            names.iter().any(|name| table.contains(name)),
            !file.is_side_file(),
            file.header,
            count,
            file.field_count,
        )
    })
}

/// Returns the files that share no column with `reference`, directly or through the table or other files. A first line that is
/// not certainly a header must share half of its names, because data rows can have values in common too.
fn unrelated<'f>(
    files: &[&'f FileReport],
    reference: &FileReport,
    table: &HashSet<String>,
) -> Vec<&'f FileReport> {
    let mut related: HashSet<String> = table.iter().cloned().chain(reference.names()).collect();
    let mut others = files.to_vec();
    loop {
        let before = others.len();
        others.retain(|file| {
            let names = file.names();
            let is_certain = !file.format.kind.is_delimited() || has_certain_header(file, table);
            let needed =
                if is_certain { 1 } else { names.len().min(reference.field_count).div_ceil(2).max(1) };
            // In a very wide file, the shared column may be among those that were not reported.
            let is_related = names.iter().filter(|name| related.contains(*name)).count() >= needed
                || file.first_record == reference.first_record
                || is_certain && file.field_count > file.first_record.len();
            if is_related {
                related.extend(names);
            }
            !is_related
        });
        if others.len() == before {
            return others;
        }
    }
}

/// Fails with an error about the first of the `odd` files, if any. `describe` returns the finding and the remedy.
fn reject_mismatched(odd: &[&FileReport], describe: impl Fn(&FileReport) -> (String, String)) -> Result<()> {
    let Some((file, others)) = odd.split_first() else { return Ok(()) };
    let (finding, remedy) = describe(file);
    let mut message = format!("the files differ: '{}' {finding}", file.name);
    if !others.is_empty() {
        let names: Vec<String> =
            others.iter().take(MAX_NAMED).map(|file| format!("'{}'", file.name)).collect();
        let more = if others.len() > MAX_NAMED {
            format!(" and {} more", others.len() - MAX_NAMED)
        } else {
            String::new()
        };
        message.push_str(&format!("; also affected: {}{more}", names.join(", ")));
    }
    Err(Error::bad_data(message).hint(remedy))
}

fn having<'f>(files: &[&'f FileReport], test: impl Fn(&FileReport) -> bool) -> Vec<&'f FileReport> {
    files.iter().copied().filter(|file| test(file)).collect()
}

/// Returns the files that have records. Fails if a file has a self-describing format instead of a text format.
fn text_files<'f>(files: &'f [FileReport], expected: &str) -> Result<Vec<&'f FileReport>> {
    let files: Vec<&FileReport> = files.iter().collect();
    reject_mismatched(&having(&files, |file| !file.format.kind.is_text()), |file| {
        (format!("is {}, not {expected}", file.format.kind), SELECT_FILES.to_owned())
    })?;
    Ok(having(&files, |file| file.field_count > 0))
}

/// Fails for a file that is not JSON, or that shares no key with the others.
pub(super) fn check_json(files: &[FileReport], accepts_other_text: bool) -> Result<()> {
    let files = match accepts_other_text {
        true => files.iter().filter(|file| file.field_count > 0).collect(),
        false => text_files(files, "JSON")?,
    };
    if !accepts_other_text {
        reject_mismatched(&having(&files, |file| !file.format.kind.is_json()), |file| {
            let problem = file.problem.as_ref().map(|problem| format!(": {}", with_flags(problem)));
            (
                format!("does not start with a JSON object{}", problem.unwrap_or_default()),
                SELECT_FILES.to_owned(),
            )
        })?;
    }
    let (files, no_table) = (having(&files, |file| file.format.kind.is_json()), HashSet::new());
    let Some(reference) = reference(&files, &no_table) else { return Ok(()) };
    reject_mismatched(&unrelated(&files, reference, &no_table), |file| {
        (
            format!(
                "has the keys {} and shares none with '{}' ({})",
                file.display_record(),
                reference.name,
                reference.display_record()
            ),
            format!("{SELECT_FILES}; to load all into one table, create it first"),
        )
    })
}

/// Fails for a file that would lose a row, gain a row, or fill different columns than the others.
pub(super) fn check_delimited(files: &[FileReport], expected: &Expected<'_>) -> Result<()> {
    let files = text_files(files, expected.format.kind.as_str())?;
    let table = lower_case(expected.table);
    match expected.header.has_header() {
        true => check_headers(&files, expected, &table),
        false => check_rows(&files, expected, &table),
    }
}

fn check_headers(files: &[&FileReport], expected: &Expected<'_>, table: &HashSet<String>) -> Result<()> {
    let Some(reference) = reference(files, table) else { return Ok(()) };
    reject_mismatched(&unrelated(files, reference, table), |file| {
        let finding = format!(
            "has {} where '{}' has the header {}",
            file.display_record(),
            reference.name,
            reference.display_record()
        );
        let remedy = if file.field_count != reference.field_count {
            format!("the files share no columns, or differ in title lines or delimiter: {SELECT_FILES}")
        } else if expected.format.skipped_lines() != "0" {
            "if it lacks the title or header of the others, load it separately".to_owned()
        } else if expected.header == HeaderChoice::Guessed(true) {
            "if no file has a header, use --header=no; if only some have one, load the others separately with --header=no".to_owned()
        } else {
            "if it has no header, load the other files first, then this one with --header=no; parts of one file can be \
             joined: cat PARTS | stevedore load - --into TABLE"
                .to_owned()
        };
        (finding, remedy)
    })
}

fn check_rows(files: &[&FileReport], expected: &Expected<'_>, table: &HashSet<String>) -> Result<()> {
    let data = having(files, |file| !file.is_side_file());
    let mut widths: HashMap<usize, usize> = HashMap::new();
    data.iter().for_each(|file| *widths.entry(file.field_count).or_default() += 1);
    let Some(reference) = data.iter().rev().max_by_key(|file| widths.get(&file.field_count)) else {
        return Ok(());
    };
    // If a file has several fields, the field count below shows whether its side-file name is a coincidence.
    reject_mismatched(
        &having(files, |file| file.is_side_file() && file.field_count == 1 && expected.same_width),
        |_| (format!("does not look like a data file, unlike '{}'", reference.name), SELECT_FILES.to_owned()),
    )?;
    let skipped = expected.format.skipped_lines();
    reject_mismatched(&having(files, |file| file.format.skipped_lines() != skipped), |file| {
        (
            format!("has {} title lines, the others have {skipped}", file.format.skipped_lines()),
            "load it separately".to_owned(),
        )
    })?;
    if !matches!(expected.header, HeaderChoice::Stated(_)) {
        reject_mismatched(&having(files, |file| has_certain_header(file, table)), |file| {
            (
                format!("has the header {}, the first files have none", file.display_record()),
                "load it separately, or use --header=no if that line is a row".to_owned(),
            )
        })?;
    }
    reject_mismatched(
        &having(files, |file| expected.same_width && file.field_count != reference.field_count),
        |file| {
            (
                format!(
                    "has {} fields in its first row, '{}' has {}",
                    file.field_count, reference.name, reference.field_count
                ),
                SELECT_FILES.to_owned(),
            )
        },
    )
}
