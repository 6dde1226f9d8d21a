//! Compares the files of a load: the format they have in common, and the files that do not fit it. Does no I/O.

use std::collections::{HashMap, HashSet};

use stevedore_types::diagnostic::{Code, Diagnostic, Remedy};
use stevedore_types::wording::first_quoted;
use stevedore_types::{Error, Result, remedy};

use crate::format::FormatOptions;
use crate::notes::is_about_syntax;
use crate::report::{FileReport, FoundHeader};
use crate::source::Messages;

const SELECT_FILES: &str = "select only the data files with";
const SEPARATELY: &str = "load one kind at a time: select it with";
const RAGGED_ROWS: &str = "ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE";
/// Maximum number of additional files that an error lists.
const MAX_NAMED: usize = 3;

enum Advice {
    Complete(Remedy),
    /// The way to select the other files follows the text.
    Select(Remedy),
}

/// Whether the files have a header, and how that is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeaderChoice {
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
    pub(crate) fn has_header(self) -> bool {
        matches!(self, Self::Stated(true) | Self::Certain | Self::Guessed(true))
    }
}

/// What every CSV or TSV file of a load must fit.
pub(crate) struct Expected<'a> {
    pub(crate) format: &'a FormatOptions,
    pub(crate) header: HeaderChoice,
    /// The columns of the table, if it exists.
    pub(crate) table: Option<&'a [String]>,
    /// Whether files without a header must have the same number of fields.
    pub(crate) same_width: bool,
}

/// Fails for the first file that is not a table.
pub(crate) fn reject_non_tabular(messages: &dyn Messages, files: &[FileReport]) -> Result<()> {
    let Some((file, problem)) = files.iter().find_map(|file| Some((file, file.problem.as_ref()?))) else {
        return Ok(());
    };
    let all: Vec<&FileReport> = files.iter().collect();
    let mismatched = filter_files(&all, |file| file.problem.is_some());
    if mismatched.len() == all.len() {
        let mut error =
            Error::bad_data(format!("file '{}': {}", file.name, messages.with_options(&problem.text)))
                .with_file(&file.name)
                .with_remedies(&problem.diagnostic.remedies);
        if let Some(doubt) = file.notes.iter().find(|note| is_about_syntax(note)) {
            let diagnostic =
                Diagnostic { option: doubt.diagnostic.option.clone(), ..problem.diagnostic.clone() };
            error =
                error.hint(messages.with_options(&doubt.text)).diagnosed(diagnostic.with_file(&file.name));
            error = error.with_remedies(&doubt.diagnostic.remedies);
        }
        return Err(error);
    }
    // A remedy for this file would not suit the others.
    let finding = file.finding().unwrap_or_default();
    Err(Error::bad_data(format!("file '{}': {finding}", file.name)).suggest(remedy!(
        "{} {}",
        SELECT_FILES,
        selection(messages, &mismatched, &all)
    )))
}

/// Merges the formats of all files, ignoring files without records. Returns `None` if there are no files.
pub(crate) fn common_format(messages: &dyn Messages, files: &[FileReport]) -> Result<Option<FormatOptions>> {
    let mut voting: Vec<&FileReport> = files.iter().filter(|file| !file.is_empty()).collect();
    if voting.is_empty() {
        voting.extend(files);
    }
    // A file with a single field reveals neither its delimiter nor its title lines.
    let tables = || voting.iter().filter(|file| file.format.kind.is_delimited() && file.field_count > 1);
    let layout = |file: &'_ FileReport| {
        let format = &file.format;
        [format.delimiter(), format.skipped_lines(), format.get("RANGE").unwrap_or_default()]
            .map(str::to_owned)
    };
    if let Some(first) = tables().next()
        && let Some(other) = tables().find(|other| layout(other) != layout(first))
    {
        return Err(formats_differ(messages, first, other, &voting));
    }
    let Some((first, others)) = voting.split_first() else { return Ok(None) };
    let mut format = first.format.clone();
    for other in others {
        format = format.merged(other.format.clone()).ok_or_else(|| {
            let conflicts = |file: &&&FileReport| file.format.clone().merged(other.format.clone()).is_none();
            formats_differ(messages, voting.iter().find(conflicts).unwrap_or(first), other, &voting)
        })?;
    }
    Ok(Some(format))
}

fn formats_differ(
    messages: &dyn Messages,
    first: &FileReport,
    other: &FileReport,
    all: &[&FileReport],
) -> Error {
    let like = |model: &FileReport| filter_files(all, |file| file.format == model.format);
    let mismatched =
        if first.is_side_file() || like(first).len() < like(other).len() { like(first) } else { like(other) };
    let only_titles_differ = first.format.has_header()
        && first.first_record == other.first_record
        && first.format.skipped_lines() != other.format.skipped_lines();
    let together = if only_titles_differ { ", or set HEADER_PATTERN to load them together" } else { "" };
    Error::bad_data(format!(
        "the files differ: '{}' is {}, '{}' is {}",
        first.name,
        first.format.shown(),
        other.name,
        other.format.shown()
    ))
    .suggest(remedy!("{} {}{}", SEPARATELY, selection(messages, &mismatched, all), together))
}

/// Fails if a file requires another value of `option` than `expected`, while some file `uses` the expected one.
pub(crate) fn require_agreement(
    messages: &dyn Messages,
    files: &[FileReport],
    option: &str,
    expected: &str,
    uses: impl Fn(&FileReport) -> bool,
) -> Result<()> {
    let all: Vec<&FileReport> = files.iter().collect();
    let Some(usual) = files.iter().find(|file| uses(file)) else { return Ok(()) };
    reject_mismatched(
        messages,
        &all,
        &filter_files(&all, |file| !uses(file) && file.required(option).is_some()),
        |file| {
            let value = file.required(option).unwrap_or_default();
            (
                format!("requires {option} {value}, but '{}' is read with {expected}", usual.name),
                Advice::Select(SEPARATELY.into()),
            )
        },
    )
}

/// Fails for a file whose last fields a detected format would drop without an error.
pub(crate) fn reject_wider(messages: &dyn Messages, files: &[FileReport], columns: usize) -> Result<()> {
    let Some(file) = files.iter().find(|file| file.field_count > columns) else { return Ok(()) };
    Err(Error::bad_data(format!(
        "file '{}' has {} fields, but the table has {columns} columns",
        file.name, file.field_count
    ))
    .suggest(translated(
        messages,
        remedy!("add columns to the table, or drop the last fields with `{}`", RAGGED_ROWS),
    )))
}

/// Fails for a file whose larger table would be skipped, unless the existing `table` is one for the smaller.
pub(crate) fn reject_several_tables(files: &[FileReport], table: Option<&[String]>) -> Result<()> {
    let columns = lower_case(table);
    for file in files {
        let names = file.names();
        if let Some(note) = file.notes.iter().find(|note| note.diagnostic.code == Code::SKIPPED_ROWS)
            && let Some(line) = note.diagnostic.line
            && 2 * names.iter().filter(|name| columns.contains(*name)).count()
                <= names.len().min(columns.len())
        {
            let other = remedy!("or `SKIP_HEADER = {}` to read the other", line - 1);
            let error = Error::bad_data(format!("file '{}': {note}, {}", file.name, other.text()));
            return Err(error.diagnosed(note.diagnostic.clone().with_file(&file.name).with_remedy(&other)));
        }
    }
    Ok(())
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
pub(crate) fn header(files: &[FileReport], table: Option<&[String]>) -> HeaderChoice {
    let columns = lower_case(table);
    if files.iter().any(|file| has_certain_header(file, &columns)) {
        return HeaderChoice::Certain;
    }
    match (files.iter().any(|file| file.header == FoundHeader::Likely), table) {
        (true, Some(_)) => HeaderChoice::NotColumns,
        (is_likely, _) => HeaderChoice::Guessed(is_likely),
    }
}

/// Fails for a file with a header, which would become a row if its fields got other `names`.
pub(crate) fn reject_header(files: &[FileReport], names: &[String]) -> Result<()> {
    let names = lower_case(Some(names));
    let Some(file) = files.iter().find(|file| has_certain_header(file, &names)) else { return Ok(()) };
    let header = file.format.skipped_lines().parse::<u64>().unwrap_or_default() + 1;
    Err(Error::invalid(format!(
        "column names were given, but file '{}' seems to have a header ({})",
        file.base_name(),
        file.display_record()
    ))
    .suggest(remedy!(
        "use `SKIP_HEADER = {}` to skip that line, or `PARSE_HEADER = FALSE` to load it as a row",
        header
    )))
}

/// Picks the most typical file: preferably not a side file, with a header, and with a column name that many others share.
fn reference<'f>(files: &[&'f FileReport], table: &HashSet<String>) -> Option<&'f FileReport> {
    let mut counts: HashMap<&String, usize> = HashMap::new();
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
    let mut related: HashSet<&String> = table.iter().chain(reference.names()).collect();
    let mut others = files.to_vec();
    loop {
        let before = others.len();
        others.retain(|file| {
            if file.first_record == reference.first_record {
                return false;
            }
            let names = file.names();
            let is_certain = !file.format.kind.is_delimited() || has_certain_header(file, table);
            let needed =
                if is_certain { 1 } else { names.len().min(reference.field_count).div_ceil(2).max(1) };
            // In a very wide file, the shared column may be among those that were not reported.
            let is_related = names.iter().filter(|name| related.contains(*name)).count() >= needed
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

/// Fails with an error about the first of the `mismatched` files, if any. `describe` returns the finding and the remedy.
fn reject_mismatched(
    messages: &dyn Messages,
    all: &[&FileReport],
    mismatched: &[&FileReport],
    describe: impl Fn(&FileReport) -> (String, Advice),
) -> Result<()> {
    let Some((file, others)) = mismatched.split_first() else { return Ok(()) };
    let (finding, remedy) = describe(file);
    let remedy = match remedy {
        Advice::Complete(text) => translated(messages, text),
        Advice::Select(text) => {
            remedy!("{} {}", translated(messages, text), selection(messages, mismatched, all))
        }
    };
    let mut message = format!("the files differ: '{}' {finding}", file.name);
    if !others.is_empty() {
        let names = first_quoted(others.iter().map(|file| &file.name), MAX_NAMED);
        message.push_str(&format!("; also affected: {names}"));
    }
    let names: HashSet<&str> = mismatched.iter().map(|file| file.name.as_str()).collect();
    let usual = all.iter().find(|other| !names.contains(other.name.as_str())).unwrap_or(file);
    Err(Error::bad_data(message).suggest(remedy).diagnosed(mismatch(file, usual)))
}

/// An interface with its own [`Messages::with_options`] takes text.
fn translated(messages: &dyn Messages, remedy: Remedy) -> Remedy {
    let text = messages.with_options(remedy.text());
    if text == remedy.text() { remedy } else { text.into() }
}

/// How to select all files but the `mismatched` ones.
fn selection(messages: &dyn Messages, mismatched: &[&FileReport], all: &[&FileReport]) -> Remedy {
    let mismatched_names: HashSet<&str> = mismatched.iter().map(|file| file.name.as_str()).collect();
    messages.selection_remedy(
        mismatched,
        &filter_files(all, |file| !mismatched_names.contains(file.name.as_str())),
    )
}

fn filter_files<'f>(files: &[&'f FileReport], test: impl Fn(&FileReport) -> bool) -> Vec<&'f FileReport> {
    files.iter().copied().filter(|file| test(file)).collect()
}

/// Returns the files that have records. Fails if a file has a self-describing format instead of a text format.
fn text_files<'f>(
    messages: &dyn Messages,
    files: &'f [FileReport],
    expected: &str,
) -> Result<Vec<&'f FileReport>> {
    let files: Vec<&FileReport> = files.iter().collect();
    reject_mismatched(messages, &files, &filter_files(&files, |file| !file.format.kind.is_text()), |file| {
        (format!("is {}, not {expected}", file.format.kind), Advice::Select(SELECT_FILES.into()))
    })?;
    Ok(filter_files(&files, |file| file.field_count > 0))
}

/// Fails for a file that is not JSON, or that shares no key with the others.
pub(crate) fn check_json(
    messages: &dyn Messages,
    files: &[FileReport],
    accepts_other_text: bool,
) -> Result<()> {
    let files = match accepts_other_text {
        true => files.iter().filter(|file| file.field_count > 0).collect(),
        false => text_files(messages, files, "JSON")?,
    };
    if !accepts_other_text {
        reject_mismatched(
            messages,
            &files,
            &filter_files(&files, |file| !file.format.kind.is_json()),
            |file| {
                let problem = file.finding().map(|finding| format!(": {finding}"));
                (
                    format!("does not start with a JSON object{}", problem.unwrap_or_default()),
                    Advice::Select(SELECT_FILES.into()),
                )
            },
        )?;
    }
    let (files, no_table) = (filter_files(&files, |file| file.format.kind.is_json()), HashSet::new());
    let Some(reference) = reference(&files, &no_table) else { return Ok(()) };
    reject_mismatched(messages, &files, &unrelated(&files, reference, &no_table), |file| {
        (
            format!(
                "has the keys {} and shares none with '{}' ({})",
                file.display_record(),
                reference.name,
                reference.display_record()
            ),
            Advice::Select(remedy!(
                "to load all into one table, create it first; otherwise {}",
                SELECT_FILES
            )),
        )
    })
}

/// Fails for a file that would lose a row, gain a row, or fill different columns than the others.
pub(crate) fn check_delimited(
    messages: &dyn Messages,
    files: &[FileReport],
    expected: &Expected<'_>,
) -> Result<()> {
    let files = text_files(messages, files, expected.format.kind.as_str())?;
    let table = lower_case(expected.table);
    match expected.header.has_header() {
        true => check_headers(messages, &files, expected, &table),
        false => check_rows(messages, &files, expected, &table),
    }
}

fn check_headers(
    messages: &dyn Messages,
    files: &[&FileReport],
    expected: &Expected<'_>,
    table: &HashSet<String>,
) -> Result<()> {
    let Some(reference) = reference(files, table) else { return Ok(()) };
    reject_mismatched(messages, files, &unrelated(files, reference, table), |file| {
        let finding = format!(
            "has {} where '{}' has the header {}",
            file.display_record(),
            reference.name,
            reference.display_record()
        );
        let shares_name = file.names().iter().any(|name| reference.names().contains(name));
        let remedy = if file.field_count != reference.field_count
            && shares_name
            && expected.header != HeaderChoice::Stated(true)
        {
            Advice::Complete(remedy!(
                "if the first line of each file is its header, use `PARSE_HEADER = TRUE`"
            ))
        } else if file.field_count != reference.field_count {
            Advice::Select(remedy!(
                "the files share no columns, or differ in title lines or delimiter: {}",
                SELECT_FILES
            ))
        } else if expected.format.skipped_lines() != "0" {
            Advice::Select(remedy!("if it lacks the title or header of the others, {}", SEPARATELY))
        } else if expected.header == HeaderChoice::Guessed(true) {
            Advice::Complete(remedy!(
                "if no file has a header, use `PARSE_HEADER = FALSE`; if only some have one, load the others separately with `PARSE_HEADER = FALSE`"
            ))
        } else {
            let tables = messages
                .tables_flag()
                .map(|flag| remedy!("different tables can be loaded with `{}`; ", flag));
            Advice::Complete(remedy!(
                "if it has no header, load the other files first, then this one with `PARSE_HEADER = FALSE`; {}\
                 parts of one file can be joined: cat PARTS | stevedore load - --into TABLE",
                tables.unwrap_or_default()
            ))
        };
        (finding, remedy)
    })
}

fn check_rows(
    messages: &dyn Messages,
    files: &[&FileReport],
    expected: &Expected<'_>,
    table: &HashSet<String>,
) -> Result<()> {
    let data = filter_files(files, |file| !file.is_side_file());
    let mut widths: HashMap<usize, usize> = HashMap::new();
    data.iter().for_each(|file| *widths.entry(file.field_count).or_default() += 1);
    let has_full_load = data.iter().any(|file| file.base_name().starts_with("LOAD0"));
    let is_change_file = |file: &FileReport| {
        has_full_load
            && file.first_record.first().is_some_and(|first| matches!(first.as_str(), "I" | "U" | "D"))
    };
    let Some(reference) =
        data.iter().rev().max_by_key(|file| (!is_change_file(file), widths.get(&file.field_count)))
    else {
        return Ok(());
    };
    // If a file has several fields, the field count below shows whether its side-file name is a coincidence.
    reject_mismatched(
        messages,
        files,
        &filter_files(files, |file| file.is_side_file() && file.field_count == 1 && expected.same_width),
        |_| {
            (
                format!("does not look like a data file, unlike '{}'", reference.name),
                Advice::Select(SELECT_FILES.into()),
            )
        },
    )?;
    let skipped = expected.format.skipped_lines();
    reject_mismatched(
        messages,
        files,
        &filter_files(files, |file| file.format.skipped_lines() != skipped),
        |file| {
            (
                format!("has {} title lines, the others have {skipped}", file.format.skipped_lines()),
                Advice::Select(SEPARATELY.into()),
            )
        },
    )?;
    if !matches!(expected.header, HeaderChoice::Stated(_)) {
        reject_mismatched(
            messages,
            files,
            &filter_files(files, |file| has_certain_header(file, table)),
            |file| {
                (
                    format!("has the header {}, the first files have none", file.display_record()),
                    Advice::Complete(remedy!(
                        "load it separately, or use `PARSE_HEADER = FALSE` if that line is a row"
                    )),
                )
            },
        )?;
    }
    reject_mismatched(
        messages,
        files,
        &filter_files(files, |file| expected.same_width && file.field_count != reference.field_count),
        |file| {
            (
                format!(
                    "has {} fields in its first row, '{}' has {}",
                    file.field_count, reference.name, reference.field_count
                ),
                if is_change_file(file) {
                    Advice::Select(remedy!(
                        "the change files of AWS DMS start each row with I, U or D, so {}",
                        SEPARATELY
                    ))
                } else if starts_alike(file, reference) {
                    Advice::Select(remedy!(
                        "if fields were added at the end, load all with `{}`; otherwise {}",
                        RAGGED_ROWS,
                        SEPARATELY
                    ))
                } else {
                    Advice::Select(SELECT_FILES.into())
                },
            )
        },
    )
}

/// Whether the first rows of two files have numbers in the same fields, as far as both go.
fn starts_alike(a: &FileReport, b: &FileReport) -> bool {
    let is_number = |field: &String| field.parse::<f64>().is_ok();
    let mut pairs = a.first_record.iter().zip(&b.first_record);
    pairs.len() > 1 && pairs.all(|(a, b)| is_number(a) == is_number(b) || a.is_empty() || b.is_empty())
}

/// `file` does not fit `other`.
pub(crate) fn mismatch(file: &FileReport, other: &FileReport) -> Diagnostic {
    Diagnostic::from(Code::FILES_DIFFER).with_file(&file.name).with_value(&other.name)
}
