//! Determines the format of a load: the user's options, completed by `infer_format`.
//!
//! A COPY INTO has a single format. It is detected from the first files, and every file is then checked against it before
//! anything is created. `compare` makes these decisions, `report` parses the server's rows, and `notes` lists each uncertain
//! guess with the option that overrides it. `remembered` resolves ambiguous values as earlier loads did.

use stevedore_types::diagnostic::Note;
use stevedore_types::file_format::FormatKind;
use stevedore_types::flattening::is_within;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result, remedy};

use crate::compare::{self, Expected, HeaderChoice};
use crate::format::{FormatOptions, Header};
use crate::notes::{self, REGIONAL_OPTIONS};
use crate::remembered::ENCODING;
use crate::report::FileReport;
use crate::source::Source;
use crate::table::TableDescription;
use crate::{ambiguous, dialect, remembered, table_evidence};

/// Number of files that the format is detected from.
pub const FIRST_FILES: usize = 4;
/// Number of files to check when COPY INTO itself rejects mismatched files. Reloading a large directory must not read every
/// file.
const MAX_FILES_WITH_TABLE: usize = 1_000;

/// Options that a later file may need, and that change nothing in the others.
const ADDITIVE_OPTIONS: &[&str] = &["FOOTER_PATTERN", "SKIP_REPEATED_HEADERS", "SKIP_RULE_LINES"];

/// What the user specified.
#[derive(Debug, Clone, Copy, Default)]
pub struct Request<'a> {
    pub format: Option<FormatKind>,
    /// As in CREATE FILE FORMAT, but TYPE is optional.
    pub format_options: &'a str,
    pub header: Header,
    /// The ON_ERROR mode.
    pub on_error: Option<&'a str>,
}

impl Request<'_> {
    /// Whether ON_ERROR lets the load succeed despite bad rows or files.
    pub fn tolerates_errors(&self) -> bool {
        self.on_error.is_some_and(|mode| !mode.eq_ignore_ascii_case("abort"))
    }
}

#[derive(Debug)]
#[non_exhaustive]
pub struct Detected {
    pub format: FormatOptions,
    /// The table's LOAD_FORMAT after the load, if it changes.
    pub to_remember: Option<FormatOptions>,
    /// The text files that the format was detected from.
    pub sample: Vec<FileReport>,
    /// Notes about what is uncertain in them.
    pub guesses: Vec<String>,
    /// `guesses`, with their codes.
    pub(crate) notes: Vec<Note>,
    /// The files that were checked against the format.
    pub(crate) checked: Vec<FileReport>,
    /// The options that the user or the stage specified.
    pub(crate) asked: Option<FormatOptions>,
}

impl Detected {
    /// As SQL. An encoding that only a byte order mark or an XML declaration shows says nothing about other files.
    pub(crate) fn stated_encoding(&self) -> Option<&str> {
        self.asked.as_ref()?.get(ENCODING)
    }
}

/// The format of some files, before earlier loads are considered.
struct Examined {
    format: FormatOptions,
    /// The files that the format was detected from.
    first: Vec<FileReport>,
    /// The files that were checked against it.
    checked: Vec<FileReport>,
    /// `None` unless the format is delimited.
    header: Option<HeaderChoice>,
}

impl Examined {
    fn new(format: FormatOptions, first: Vec<FileReport>) -> Self {
        Self { format, first, checked: Vec::new(), header: None }
    }
}

/// Detects the format of a set of files.
pub(crate) struct FormatDetector<'a, S> {
    source: &'a S,
    request: Request<'a>,
    max_files: usize,
    /// `None` if the table does not exist.
    table: Option<&'a TableDescription>,
    /// The names of its columns.
    known: Option<Vec<String>>,
    /// What the user calls the fields of files without a header.
    field_names: &'a [String],
}

impl<'a, S: Source> FormatDetector<'a, S> {
    /// Files beyond `max_files` are not checked.
    pub(crate) fn new(
        source: &'a S,
        request: Request<'a>,
        table: Option<&'a TableDescription>,
        max_files: usize,
    ) -> Self {
        let known = table.map(|table| table.columns.iter().map(|column| column.name.clone()).collect());
        Self { source, request, max_files, table, known, field_names: &[] }
    }

    pub(crate) fn naming(self, field_names: &'a [String]) -> Self {
        Self { field_names, ..self }
    }

    /// Returns the format that reads all files.
    ///
    /// # Errors
    /// Invalid options; a file that is not a table, or that differs from the others.
    pub(crate) async fn format(&self) -> Result<Detected> {
        let mut asked = self.requested_format().await?.map(with_implied_header);
        let earlier = self.table.map_or(Ok(None), TableDescription::remembered_format);
        if let Ok(Some(earlier)) = &earlier {
            asked = self.with_earlier_encoding(asked, earlier).await;
        }
        if let Ok(Some(earlier)) = &earlier
            && dialect::is_dialect(earlier)
            && asked.as_ref().is_none_or(|asked| asked.kind.is_delimited())
            && let Ok(first) = self.first_with_records(asked.as_ref()).await
        {
            asked = dialect::of_later_load(earlier, &first, asked.as_ref()).or(asked);
        }
        let mut examined = self.examine(asked.as_ref()).await?;
        if let Some(table) = self.table
            && let Some(shown) =
                table_evidence::options(self.source, table, &examined.first, asked.as_ref()).await
        {
            examined = self.examine(Some(&shown)).await?;
            asked = Some(shown);
        }
        let Examined { mut format, first, checked, header } = examined;
        if !format.kind.is_text() {
            let (sample, guesses, notes) = Default::default();
            return Ok(Detected { format, to_remember: None, sample, guesses, notes, checked, asked });
        }
        let files = if checked.is_empty() { &first } else { &checked };
        let is_asked = |option| asked.as_ref().is_some_and(|asked| asked.has_option(option));
        let earlier = earlier?;
        if let Some(TableDescription { columns: known, .. }) = self.table {
            if format.has_option("BRACKET_QUOTES")
                && !is_asked("BRACKET_QUOTES")
                && has_split_times(files, known)
            {
                format = format.without("BRACKET_QUOTES");
                if !is_asked("NULL_IF") {
                    format = format.without("NULL_IF");
                }
            }
            if format.allows_ragged_rows()
                && !format.has_header()
                && !is_asked("ERROR_ON_COLUMN_COUNT_MISMATCH")
            {
                compare::reject_wider(self.source, files, known.len())?;
            }
            format = ambiguous::options_for(format, &first, known);
        }
        if let Some(earlier) = &earlier {
            format = remembered::apply(self.source, earlier, format, asked.as_ref(), files)?;
        }
        // Otherwise only the impossible values of a contradicting file would be rejected, and the rest misread.
        if self.known.is_some()
            && self.request.tolerates_errors()
            && !self.request.on_error.is_some_and(|mode| mode.eq_ignore_ascii_case("skip_file"))
        {
            for option in REGIONAL_OPTIONS {
                if let Some(value) = format.get(option).filter(|_| !is_asked(option)) {
                    compare::require_agreement(self.source, files, option, value, |file| {
                        file.required(option) == Some(value)
                    })?;
                }
            }
        }
        if self.known.is_none() {
            for note in REGIONAL_OPTIONS.iter().filter_map(|option| notes::disagreement(files, option)) {
                self.source.note(&note);
            }
        }
        let mut notes = notes::guesses(&format, &first, header);
        match self.table {
            Some(TableDescription { columns: known, .. }) => {
                let for_table = |note| ambiguous::note_for(note, &format, known, earlier.as_ref());
                notes = notes.into_iter().filter_map(for_table).collect();
                notes.retain(|note| !table_evidence::is_answered(note, &format, earlier.as_ref()));
            }
            None => notes.extend(notes::few_shared_columns(self.source, &format, files)),
        }
        notes.extend(
            notes::other_widths(&format, &first, earlier.as_ref()).filter(|_| !is_asked("FIELD_WIDTHS")),
        );
        Ok(Detected {
            to_remember: remembered::updated(earlier.as_ref(), &format, files),
            guesses: notes.iter().map(Note::to_string).collect(),
            notes,
            checked,
            format,
            sample: first,
            asked,
        })
    }

    /// Adds the encoding that the table remembers, without which detection cannot read the files.
    async fn with_earlier_encoding(
        &self,
        asked: Option<FormatOptions>,
        earlier: &FormatOptions,
    ) -> Option<FormatOptions> {
        let Some(encoding) = earlier.get(ENCODING) else { return asked };
        let format = match &asked {
            Some(asked) => asked.clone(),
            None => FormatOptions::of_kind(self.kind_of_files().await.unwrap_or(earlier.kind)),
        };
        let format = format.or(ENCODING, encoding);
        let applies = format.has_option(ENCODING) && remembered::is_same_type(format.kind, earlier.kind);
        if applies { Some(format) } else { asked }
    }

    /// `None` if neither their content nor their names show it.
    async fn kind_of_files(&self) -> Option<FormatKind> {
        let by_name = self.source.kind_by_name();
        if by_name.is_some_and(FormatKind::says_columns) {
            return by_name;
        }
        let first = self.first_with_records(None).await.unwrap_or_default();
        let format = compare::common_format(self.source, &first).ok().flatten();
        format.map(|format| format.kind).or(by_name.filter(|kind| !kind.is_delimited()))
    }

    async fn examine(&self, asked: Option<&FormatOptions>) -> Result<Examined> {
        let by_name =
            self.source.kind_by_name().filter(|kind| kind.says_columns()).map(FormatOptions::of_kind);
        if let Some(format) = asked.cloned().or(by_name).filter(|format| !format.kind.is_delimited()) {
            self.check_header_flag(format.kind)?;
            return match format.kind.is_json() {
                true => self.examine_stated_json(format).await,
                false => Ok(Examined::new(format, Vec::new())),
            };
        }
        let first = self.first_files(asked.cloned()).await?;
        if !self.is_format_stated(asked)? {
            compare::reject_non_tabular(self.source, &first)?;
        }
        compare::reject_several_tables(&first, self.known.as_deref())?;
        let format = compare::common_format(self.source, &first)?.ok_or_else(|| self.source.not_found())?;
        self.check_header_flag(format.kind)?;
        let has_more = first.len() > 1 || self.source.needs_several_queries();
        if !format.kind.is_delimited() {
            let format = self.for_table(format, &first);
            if format.kind.is_json() && has_more {
                self.check_json(&format).await?;
            }
            return Ok(Examined::new(format, first));
        }
        let header = match asked
            .cloned()
            .unwrap_or(FormatOptions::of_kind(format.kind))
            .with_header(self.request.header)
        {
            stated if stated.has_option("PARSE_HEADER") => HeaderChoice::Stated(stated.has_header()),
            _ if !self.field_names.is_empty() => {
                compare::reject_header(&first, self.field_names)?;
                HeaderChoice::Stated(false)
            }
            _ => compare::header(&first, self.known.as_deref()),
        };
        let mut format = match header {
            _ if header.has_header() => format.with_header(Header::Yes),
            HeaderChoice::Stated(_) => format.with_header(Header::No),
            _ => format.without("PARSE_HEADER").without("SKIP_REPEATED_HEADERS"),
        };
        let checked =
            if has_more { self.check_delimited(&format, &first, header, asked).await? } else { Vec::new() };
        for file in checked.iter().filter(|file| file.format.has_any(ADDITIVE_OPTIONS)) {
            let merged = format.clone().merged(file.format.only(ADDITIVE_OPTIONS));
            format = merged.filter(|merged| *merged != format && merged.check().is_ok()).unwrap_or(format);
        }
        Ok(Examined { format, first, checked, header: Some(header) })
    }

    /// Completes a JSON or XML format. Files that detection cannot read are left to the load.
    async fn examine_stated_json(&self, asked: FormatOptions) -> Result<Examined> {
        let mut first = match self.request.format {
            Some(FormatKind::Ndjson) => Vec::new(),
            _ => self.source.sample(Some(&asked), FIRST_FILES).await.unwrap_or_default(),
        };
        first.retain(|file| file.format.kind.is_json());
        let detected = compare::common_format(self.source, &first).ok().flatten();
        let format = detected
            .and_then(|detected| {
                let detected = self.for_table(detected, &first).only(&["RECORD_PATH", "ROW_TAG", "ENCODING"]);
                asked.clone().merged(detected)
            })
            .unwrap_or(asked);
        self.check_json(&format).await?;
        Ok(Examined::new(format, first))
    }

    /// Drops a detected RECORD_PATH if the table is one for the outer objects.
    fn for_table(&self, detected: FormatOptions, files: &[FileReport]) -> FormatOptions {
        let key = detected.get("RECORD_PATH").and_then(|path| path.trim_matches('\'').split('.').next());
        let Some((key, known)) = key.zip(self.known.as_deref()) else { return detected };
        let flattens = self.table.is_some_and(TableDescription::flattens_objects);
        let is_column = |key: &str| {
            known
                .iter()
                .any(|name| name.to_lowercase() == key.to_lowercase() || flattens && is_within(name, key))
        };
        let inner: Vec<String> = files.iter().flat_map(FileReport::names).cloned().collect();
        // A single VARIANT column takes any record.
        let fits_inner = known.len() == 1 || inner.is_empty() || inner.iter().any(|key| is_column(key));
        let fits_outer = is_column(key) && !inner.contains(&key.to_lowercase());
        if fits_inner && !fits_outer { detected } else { detected.without("RECORD_PATH") }
    }

    /// Returns the format that the user specified. If it has no type, the files decide it.
    async fn requested_format(&self) -> Result<Option<FormatOptions>> {
        let text = self.request.format_options;
        if let Some(asked) = FormatOptions::parse(text, self.request.format)? {
            return match self.request.format.filter(|chosen| *chosen != asked.kind) {
                Some(chosen) => Err(Error::from_remedy(
                    ErrorKind::InvalidInput,
                    remedy!("`--format-options` has TYPE = {}, but `--format` is {}", asked.kind, chosen),
                )),
                None => Ok(Some(asked)),
            };
        }
        let by_name = self.source.kind_by_name();
        let asked = FormatOptions::parse(text, by_name.or(Some(FormatKind::Csv)))?;
        let Some(asked) = asked.filter(|_| !text.trim().is_empty()) else { return Ok(None) };
        let mut by_content = None;
        if by_name.is_none() && !asked.has_option("FIELD_DELIMITER") {
            // With only this option, the server still detects the type.
            let members =
                Some(asked.only(&["MEMBER_PATTERN"])).filter(|format| format.has_option("MEMBER_PATTERN"));
            let first = self.first_with_records(members.as_ref()).await.unwrap_or_default();
            by_content = compare::common_format(self.source, &first).ok().flatten().map(|format| format.kind);
        }
        // An option such as FIELD_WIDTHS or QUOTE implies the type of delimited text.
        let implied =
            [FormatKind::Csv, FormatKind::FixedWidth].into_iter().filter(|_| asked.kind.is_delimited());
        let mut formats =
            by_content.into_iter().chain(by_name).chain(implied).map(|kind| asked.with_kind(kind));
        Ok(Some(
            formats
                .find(|format| format.check().is_ok())
                .unwrap_or_else(|| asked.with_kind(by_content.unwrap_or(asked.kind))),
        ))
    }

    /// Whether the user specified the type or the delimiter, which forces any text to be loaded.
    fn is_format_stated(&self, asked: Option<&FormatOptions>) -> Result<bool> {
        let text = self.request.format_options;
        Ok(self.request.format.is_some()
            || FormatOptions::parse(text, None)?.is_some()
            || asked.is_some_and(|asked| asked.has_option("FIELD_DELIMITER")))
    }

    fn check_header_flag(&self, kind: FormatKind) -> Result<()> {
        if self.request.header != Header::Auto && !kind.is_delimited() {
            return Err(Error::from_remedy(
                ErrorKind::InvalidInput,
                remedy!(
                    "{} files have no header; `--header` is for CSV and TSV, fixed-width text and Excel",
                    kind
                ),
            ));
        }
        Ok(())
    }

    /// Examines the first files. A stated header determines which lines can be titles, but it can be sent only together with a type.
    async fn first_files(&self, asked: Option<FormatOptions>) -> Result<Vec<FileReport>> {
        let asked = match asked {
            Some(asked) => asked,
            None => {
                let first = match self.first_with_records(None).await {
                    // With a type, the server reports text that is not a table instead of failing, so it can be compared with other files.
                    Err(error) if error.kind() == ErrorKind::BadData => {
                        let all = self
                            .source
                            .sample(Some(&FormatOptions::of_kind(FormatKind::Csv)), FIRST_FILES)
                            .await
                            .unwrap_or_default();
                        if all.iter().any(|file| {
                            file.problem.is_none() || file.notes.iter().any(notes::is_about_syntax)
                        }) {
                            compare::reject_non_tabular(self.source, &all)?;
                        }
                        return Err(error);
                    }
                    first => first?,
                };
                if self.request.header == Header::Auto
                    || first.iter().any(|file| !file.format.kind.is_delimited())
                {
                    return Ok(first);
                }
                let mut kinds = first.iter().map(|file| file.format.kind);
                FormatOptions::of_kind(kinds.find(|kind| *kind != FormatKind::Csv).unwrap_or(FormatKind::Csv))
            }
        };
        self.first_with_records(Some(&asked.with_header(self.request.header))).await
    }

    /// Examines more files if the first ones are empty, as many parts of a small export are.
    async fn first_with_records(&self, asked: Option<&FormatOptions>) -> Result<Vec<FileReport>> {
        let mut count = FIRST_FILES;
        loop {
            let mut files = self.source.sample(asked, count).await?;
            if files.len() < count || count == self.max_files || !files.iter().all(FileReport::is_empty) {
                if count > FIRST_FILES {
                    files.sort_by_key(FileReport::is_empty);
                    files.truncate(FIRST_FILES);
                }
                return Ok(files);
            }
            count = self.max_files.min(count * 8);
        }
    }

    /// Checks that the files have keys in common. If the table exists, COPY INTO compares them with it instead.
    async fn check_json(&self, format: &FormatOptions) -> Result<()> {
        if self.known.is_some() {
            return Ok(());
        }
        let mut files = self.all_files(format, self.max_files).await?;
        // The keys to compare are those that the load will read.
        if !format.has_option("RECORD_PATH") && files.iter().any(|file| file.format.has_option("RECORD_PATH"))
        {
            files = self.all_files(&format.clone().or("RECORD_PATH", "''"), self.max_files).await?;
        }
        let accepts_other_text = self.request.tolerates_errors() || self.is_format_stated(None)?;
        compare::check_json(self.source, &files, accepts_other_text)
    }

    /// Checks that every file starts as `format` expects, and returns the files.
    async fn check_delimited(
        &self,
        format: &FormatOptions,
        first: &[FileReport],
        header: HeaderChoice,
        asked: Option<&FormatOptions>,
    ) -> Result<Vec<FileReport>> {
        let is_stated = self.is_format_stated(asked)?;
        let skips_bad_files = self.known.is_some() && self.request.tolerates_errors();
        // COPY INTO compares each header with the table, and reports the files that ON_ERROR skips.
        let is_left_to_copy = skips_bad_files && header.has_header();
        // A date order or decimal separator, whether detected or remembered, must still suit every file.
        let is_regional = format.has_any(&REGIONAL_OPTIONS)
            || first.iter().flat_map(|file| &file.notes).any(notes::is_regional);
        if is_left_to_copy && !is_regional {
            return Ok(Vec::new());
        }
        // With these options fixed, the reported first record of each file is the one that COPY INTO will read first.
        let mut fixed = format.clone().or("COMMENT_PREFIX", "''");
        if first.iter().any(|file| file.field_count > 1) {
            fixed = fixed.or("FIELD_DELIMITER", format.delimiter());
        }
        if !matches!(header, HeaderChoice::Stated(_)) {
            fixed = fixed.without("PARSE_HEADER").without("SKIP_REPEATED_HEADERS");
        }
        if header.has_header() {
            fixed = fixed.or("SKIP_HEADER", "0");
        } else if !asked.is_some_and(|asked| asked.has_option("SKIP_HEADER")) {
            fixed = fixed.without("SKIP_HEADER");
        }
        let is_checked_by_copy = self.known.is_some() && header.has_header();
        let max_files = if is_checked_by_copy { MAX_FILES_WITH_TABLE } else { self.max_files };
        let files = match self.all_files(&fixed, max_files).await {
            Err(error) if skips_bad_files && error.kind() == ErrorKind::BadData => first.to_vec(),
            files => files?,
        };
        if is_left_to_copy {
            return Ok(files);
        }
        if !is_stated && !skips_bad_files {
            compare::reject_non_tabular(self.source, &files)?;
        }
        let expected = Expected {
            format,
            header,
            table: self.known.as_deref(),
            same_width: !format.allows_ragged_rows() && !skips_bad_files,
        };
        compare::check_delimited(self.source, &files, &expected)?;
        Ok(files)
    }

    async fn all_files(&self, format: &FormatOptions, max_files: usize) -> Result<Vec<FileReport>> {
        let files = self.source.all(format, max_files).await?;
        if files.len() >= self.max_files {
            self.source
                .note(&format!("only the first {} files were checked for the same format", self.max_files));
        }
        Ok(files)
    }
}

fn with_implied_header(asked: FormatOptions) -> FormatOptions {
    if asked.has_option("CHANGE_FORMAT") { asked.or("PARSE_HEADER", "true") } else { asked }
}

/// Whether the table has two text columns for a log's `[time zone]`.
fn has_split_times(files: &[FileReport], columns: &[Column]) -> bool {
    let is_generated = columns.iter().zip(1..).all(|(column, n)| column.name == format!("c{n}"));
    files.iter().filter(|file| !file.is_empty()).all(|file| {
        let time = file.first_record.iter().position(|field| field.starts_with('['));
        time.and_then(|time| columns.get(time)).is_some_and(|column| column.ty == SqlType::String)
            && (file.field_count + 1 == columns.len() || is_generated && file.field_count < columns.len())
    })
}
