//! Decodes blocks of CSV, TSV and fixed-width records into batches. A bad field rejects only its row.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{EmptyFieldAs, FormatKind};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, remedy};

use crate::batches::{BatchAssembler, BatchPlan};
use crate::blocks::TextBlock;
use crate::cells::{Cell, Cells};
use crate::changes::delimited::ChangeValues;
use crate::columns::{Builder, Marks};
use crate::csv::cells::{CsvCells, FieldRules};
use crate::csv::dialect::Dialect;
use crate::csv::empty_rows::may_be_null_rows;
use crate::csv::header::{Header, Layout};
use crate::csv::hints::RecordHints;
use crate::csv::padding::{padding_note, unpadding_dialect};
use crate::csv::tokens::{Problem, Tokeniser, Tokens};
use crate::fault::{Fault, FaultKind};
use crate::findings::Finding;
use crate::spec::DecodeSpec;
use crate::text::{BlockDecoder, EachBatch};

/// The number of field offsets held at once, small enough to stay in the cache while their columns are parsed.
const FIELD_BATCH_SIZE: usize = 1 << 15;

/// Decodes blocks of CSV or TSV.
#[derive(Debug)]
pub(crate) struct CsvDecoder {
    plan: BatchPlan,
    dialect: Dialect,
    fields: FieldRules,
    /// For each column, the rules that replace `fields` if it has its own NULL_IF.
    column_fields: Vec<Option<Box<FieldRules>>>,
    /// The layout for files without a header.
    places: Option<Arc<Layout>>,
    /// The most recent header and its layout. The files of a load usually have the same header.
    by_header: Mutex<Option<(Arc<Header>, Arc<Layout>)>>,
}

impl CsvDecoder {
    /// Creates a decoder for a spec.
    ///
    /// # Errors
    /// Invalid input for columns that cannot be located, or for an unknown time zone.
    pub(crate) fn new(spec: Arc<DecodeSpec>) -> Result<Self> {
        let format = &spec.format;
        if format.kind == FormatKind::FixedWidth && format.field_widths.is_empty() {
            return Err(Error::invalid("FIXED_WIDTH files need the option FIELD_WIDTHS")
                .hint("list the width of each field, or let infer_format detect the widths"));
        }
        let mut column_fields = Vec::new();
        for column in 0..spec.columns.len() {
            let markers = spec.null_markers_of(column);
            column_fields
                .push((!markers.is_empty()).then(|| Box::new(FieldRules::with_markers(format, markers))));
        }
        Ok(Self {
            column_fields,
            dialect: Dialect::new(format),
            fields: FieldRules::new(format),
            places: if format.parse_header {
                None
            } else {
                Some(Arc::new(Layout::by_position(&spec, None)?))
            },
            by_header: Mutex::default(),
            plan: BatchPlan::new(spec)?,
        })
    }

    /// Returns the column layout of a file, or `None` if it has no records.
    fn layout(&self, header: Option<&Arc<Header>>) -> Result<Option<Arc<Layout>>> {
        let spec = &self.plan.spec;
        let has_own_layout = |header: &&Arc<Header>| {
            self.places.is_none() || !header.fields().is_empty() || header.record_fields.is_some()
        };
        let Some(header) = header.filter(has_own_layout) else { return Ok(self.places.clone()) };
        let seen = || self.by_header.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, layout)) = &*seen()
            && (Arc::ptr_eq(known, header) || known.has_layout_of(header))
        {
            return Ok(Some(Arc::clone(layout)));
        }
        let layout = Arc::new(match spec.by_name(0) {
            Some(by_name) => Layout::of_header(header, &by_name)?,
            None if spec.format.parse_header => Layout::of_header(header, spec)?,
            None => Layout::by_position(spec, header.record_fields)?,
        });
        *seen() = Some((Arc::clone(header), Arc::clone(&layout)));
        Ok(Some(layout))
    }

    /// Reports spaces beside the delimiters, and returns the dialect that removes them if the load does that.
    fn handle_padding(&self, block: &TextBlock, layout: &Layout) -> Option<Dialect> {
        let spec = &self.plan.spec;
        let header = block.header.as_ref().filter(|header| !header.fields().is_empty())?;
        let unpadding = unpadding_dialect(&self.dialect, header, &block.bytes, spec)?;
        if let Some(note) = padding_note(&unpadding, layout, spec) {
            spec.report_note(note);
        }
        spec.contract.rules.removes_padding.then_some(unpadding)
    }

    /// Reports what was skipped or may have been misread in a run of records, which ends before `next_line`.
    fn report(&self, dialect: &Dialect, tokens: &mut Tokens, bytes: &[u8], layout: &Layout, next_line: u64) {
        let spec = &self.plan.spec;
        let Some(findings) = &spec.findings else { return };
        if let Some(comment) = tokens.comment_like_row.take() {
            findings.add_line(Finding::CommentLikeRow, &bytes[comment]);
        }
        if let Some(line) = tokens.skipped.take() {
            findings.add_line(Finding::RuleOrHeader, &bytes[line]);
        }
        if tokens.has_unread_fields
            && layout.drops_extra_fields
            && self.has_extra_value(tokens, bytes, layout.width)
        {
            findings.add(Finding::ExtraFields, &format!("field {}", layout.width));
        }
        if tokens.has_short_rows && layout.expected.is_none() && spec.contract.is_of_load() {
            let text = "some rows have too few fields; unless they lack only the last ones, their values are in the wrong columns";
            findings.add_note(Note::new(Code::SHORT_ROWS, text));
        }
        for (position, name) in &layout.presumed_empty {
            if self.has_value(dialect, tokens, bytes, *position) {
                findings.add(Finding::UnmatchedField, name);
            }
        }
        // Two stray quotes in a tab-separated dump can enclose whole rows and still form a valid record.
        if dialect.delimiter == b"\t"
            && dialect.quote.is_some()
            && tokens.lines.first().is_some_and(|first| next_line - first > tokens.rows() as u64)
        {
            let is_multiline =
                |row: &usize| tokens.lines.get(row + 1).unwrap_or(&next_line) - tokens.lines[*row] > 1;
            let mut starts = (0..tokens.rows()).filter(is_multiline).map(|row| tokens.field(row, 0, 1).0);
            if let Some(line) = starts.find_map(|start| dialect.first_of_joined_rows(&bytes[start..])) {
                findings.add_line(Finding::RowsInQuotes, line);
            }
        }
    }

    fn report_empty_row(&self, dialect: &Dialect, bytes: &[u8], line: Range<usize>) {
        let Some(findings) = &self.plan.spec.findings else { return };
        if may_be_null_rows(dialect, bytes) {
            let text = remedy!(
                "lines of only delimiters may be rows of NULLs, because no field always has a value; to load them as rows, \
                 set `EMPTY_FIELD_AS = FIELD_DEFAULT`"
            );
            findings.add_note(Note::suggesting(Code::EMPTY_ROWS, text));
        } else {
            findings.add_line(Finding::EmptyRow, &bytes[line]);
        }
    }

    /// A spreadsheet saves its empty rows as lines of delimiters, but a database writes a row of NULLs the same way. So a load skips
    /// them only if there is a header or PARSE_HEADER, and the format gives empty fields no meaning.
    fn skips_empty_rows(&self, block: &TextBlock) -> bool {
        let spec = &self.plan.spec;
        let format = &spec.format;
        let has_header = block.header.as_ref().is_some_and(|header| !header.fields().is_empty());
        let reads_empty_fields = format.null_display.is_empty()
            || format.is_explicit("EMPTY_FIELD_AS") && format.empty_field_as != EmptyFieldAs::Null;
        spec.contract.is_of_load()
            && (has_header || format.is_explicit("PARSE_HEADER"))
            && !reads_empty_fields
    }

    /// Whether a well-formed record has a value at this position.
    fn has_value(&self, dialect: &Dialect, tokens: &Tokens, bytes: &[u8], position: usize) -> bool {
        let cells = CsvCells { bytes, tokens, dialect, rules: &self.fields, position, is_string: true };
        let is_valid = |row: &usize| tokens.problems.binary_search_by_key(row, |(row, _)| *row).is_err();
        let mut scratch = Vec::new();
        (0..tokens.rows()).filter(is_valid).any(|row| match cells.text(row, &mut scratch) {
            Cell::Text(text) | Cell::Bad(text, _) => !text.is_empty(),
            Cell::Null | Cell::Default => false,
        })
    }

    /// Whether the last of the records lacks its end.
    fn is_cut_off(&self, tokens: &Tokens, bytes: &[u8], layout: &Layout) -> bool {
        let is_short = match tokens.problems.last().filter(|(row, _)| row + 1 == tokens.rows()) {
            Some((_, Problem::FieldCount(found))) => {
                layout.expected.is_some_and(|expected| *found < expected.fields)
            }
            Some((_, Problem::UnclosedQuote(_))) => true,
            _ => false,
        };
        is_short && bytes.last() != Some(&self.dialect.record_end)
    }

    /// A copy of the header is a bad row, unless all columns are text.
    fn report_repeated_header(&self, block: &TextBlock) {
        let spec = &self.plan.spec;
        if let (Some(findings), Some(header)) = (&spec.findings, &block.header)
            && !spec.format.is_explicit("SKIP_REPEATED_HEADERS")
            && !self.dialect.skips_repeated_headers
            && self.dialect.header_prefix.is_empty()
            && spec.matched_columns().iter().all(|column| matches!(column.ty, None | Some(SqlType::String)))
            && header.is_repeated_in(&block.bytes, self.dialect.record_end)
        {
            let text = remedy!(
                "a copy of the header was read as a row; use `SKIP_REPEATED_HEADERS = TRUE` to skip it"
            );
            findings.add_note(Note::suggesting(Code::POSSIBLE_TOTAL, text));
        }
    }

    /// Whether a well-formed record has more than delimiters and whitespace after its first `width` fields.
    fn has_extra_value(&self, tokens: &Tokens, bytes: &[u8], width: usize) -> bool {
        let delimiter = &self.dialect.delimiter;
        let is_valid = |row: &usize| tokens.problems.binary_search_by_key(row, |(row, _)| *row).is_err();
        (0..tokens.rows()).filter(is_valid).any(|row| {
            let (_, end) = tokens.field(row, width.saturating_sub(1), delimiter.len());
            let rest = bytes.get(end as usize..).unwrap_or_default();
            let rest = self.dialect.first_line(rest);
            rest.iter().any(|byte| !byte.is_ascii_whitespace() && !delimiter.contains(byte))
        })
    }

    /// Appends the n-th column, which the file does not have.
    fn append_missing(&self, n: usize, rows: usize, builder: &mut dyn Builder, marks: &mut Marks<'_>) {
        let spec = &self.plan.spec;
        let is_default = spec.columns.get(n).is_some_and(|column| spec.missing_is_default(column));
        for row in 0..rows {
            builder.push_null();
            if is_default { marks.default(row) } else { marks.null(row) }
        }
    }
}

impl BlockDecoder for CsvDecoder {
    fn decode_each(&self, block: TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>> {
        let bytes = &block.bytes[..];
        let Some(layout) = self.layout(block.header.as_ref())? else {
            if !bytes.is_empty() {
                return Err(Error::internal("received records without the header of their file"));
            }
            BatchAssembler::new(&self.plan, &block, 0)?.finish_block(each)?;
            return Ok(None);
        };

        if let Some(note) = block.header.as_ref().and_then(|header| header.note.clone()) {
            self.plan.spec.report_note(note);
        }
        if !bytes.is_empty() {
            layout.notes.iter().for_each(|note| self.plan.spec.report_note(note.clone()));
        }
        self.report_repeated_header(&block);
        let unpadding = self.handle_padding(&block, &layout);
        let dialect = unpadding.as_ref().unwrap_or(&self.dialect);
        let width = layout.width;
        let has_several_fields = layout.expected.map_or(width, |expected| expected.fields) > 1;
        let mut tokeniser = Tokeniser::new(dialect, bytes, block.first_line, has_several_fields)
            .below(block.header.as_deref())
            .skipping_empty_rows(self.skips_empty_rows(&block));
        let rows_at_once = (FIELD_BATCH_SIZE / (width + 1)).min(block.max_records()).clamp(1, 256);
        let mut tokens = Tokens::new(width, layout.expected, rows_at_once);
        let mut batches = BatchAssembler::new(&self.plan, &block, width)?;
        if let Some(rescued) = &layout.rescued {
            batches.reserve_per_row(rescued.key_bytes);
        }
        batches.hints = Some(RecordHints {
            block: &block,
            located: (block.first_line, 0),
            dialect,
            format: &self.plan.spec.format,
            fields: layout.expected.map(|expected| expected.fields),
        });
        let mut change_values = ChangeValues::default();
        let mut has_empty_rows = false;
        loop {
            tokeniser.fill(&mut tokens, rows_at_once.min(batches.remaining_rows()));
            self.report(dialect, &mut tokens, bytes, &layout, tokeniser.line());
            if let Some(line) = tokens.empty_row.take().filter(|_| !has_empty_rows) {
                has_empty_rows = true;
                self.report_empty_row(dialect, bytes, line);
            }
            if tokens.rows() == 0 {
                break;
            }
            if tokeniser.position() >= bytes.len() && self.is_cut_off(&tokens, bytes, &layout) {
                self.plan.spec.report_cut_off();
            }
            for (row, problem) in &tokens.problems {
                batches.reject(*row, || match problem {
                    Problem::FieldCount(found) => {
                        let expected = layout.expected.map_or(0, |expected| expected.fields);
                        let (start, _) = tokens.field(*row, 0, self.dialect.delimiter.len());
                        let mut fault = Fault::column_count(expected, *found);
                        if dialect.has_quote_after_space(bytes, start) {
                            let advice =
                                remedy!("a quote after whitespace starts a quoted field only with `TRIM_SPACE = TRUE`");
                            fault.advise(advice, Some("TRIM_SPACE = TRUE"));
                        } else if self.plan.spec.format.field_count > 0 {
                            fault.advise("if the source added or dropped a column, adapt the statement and FIELD_COUNT", None);
                        } else if self.plan.spec.record_fields.is_some() && self.plan.spec.contract.is_of_load() && *found > expected {
                            fault.advise(remedy!("to drop the last fields, select the others, or set `ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE`"), None);
                        }
                        fault
                    }
                    Problem::UnclosedQuote(_) | Problem::TextAfterQuote(_) => {
                        Fault::new(FaultKind::Quotes, problem.describe())
                    }
                    Problem::TextInGap(_) => Fault::malformed(problem.describe()),
                });
            }
            let start_of = |row: usize| match row < tokens.rows() {
                true => tokens.field(row, 0, self.dialect.delimiter.len()).0,
                false => tokeniser.position(),
            };
            batches.locate((0..tokens.rows()).map(|row| start_of(row)..start_of(row + 1)));
            let cells = |position, is_string| CsvCells {
                bytes,
                tokens: &tokens,
                dialect,
                rules: &self.fields,
                position,
                is_string,
            };
            if let Some(changes) = &layout.changes {
                changes.read(&cells(0, true), &mut change_values, &mut batches);
            }
            batches.append(&tokens.lines, |i, builder, marks: &mut Marks<'_>| {
                if let Some(field) = layout.changes.as_ref().and_then(|changes| changes.field_of_column(i)) {
                    return change_values.append(field, builder, marks);
                }
                match (layout.positions.get(i), &layout.rescued) {
                    (Some(Some(position)), _) => {
                        let is_string = matches!(marks.column.ty, SqlType::String | SqlType::Binary);
                        let rules = self.column_fields[i].as_deref().unwrap_or(&self.fields);
                        builder.append_csv(&CsvCells { rules, ..cells(*position, is_string) }, marks);
                    }
                    (None, Some(rescued)) => rescued.append(&self.plan.spec, &cells(0, true), builder, marks),
                    _ => self.append_missing(i, tokens.rows(), builder, marks),
                }
            });
            if batches.remaining_rows() == 0 {
                let position = tokeniser.position();
                if each(batches.finish(position)?)?.is_break() {
                    return Ok(block.rest(position, tokeniser.line(), batches.input_left(), None));
                }
            }
        }
        batches.finish_block(each)?;
        tokeniser.finish().map(|()| None)
    }
}
