//! Decodes blocks of CSV and TSV records into batches. A bad field rejects only its row.

use std::sync::{Arc, Mutex, PoisonError};

use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::batches::{BatchAssembler, BatchPlan};
use crate::blocks::TextBlock;
use crate::columns::{Builder, Marks};
use crate::csv::cells::{CsvCells, FieldRules};
use crate::csv::dialect::Dialect;
use crate::csv::header::{Header, Layout};
use crate::csv::tokens::{Problem, Tokeniser, Tokens};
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
        Ok(Self {
            dialect: Dialect::new(format),
            fields: FieldRules::new(format),
            places: if format.parse_header { None } else { Some(Arc::new(Layout::by_position(&spec)?)) },
            by_header: Mutex::default(),
            plan: BatchPlan::new(spec)?,
        })
    }

    /// Returns the column layout of a file, or `None` if it has no records.
    fn layout(&self, header: Option<&Arc<Header>>) -> Result<Option<Arc<Layout>>> {
        let (None, Some(header)) = (&self.places, header) else { return Ok(self.places.clone()) };
        let seen = || self.by_header.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, layout)) = &*seen()
            && (Arc::ptr_eq(known, header) || known.fields() == header.fields())
        {
            return Ok(Some(Arc::clone(layout)));
        }
        let layout = Arc::new(Layout::of_header(header, &self.plan.spec)?);
        *seen() = Some((Arc::clone(header), Arc::clone(&layout)));
        Ok(Some(layout))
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
        let width = layout.width;
        let has_several_fields = layout.expected.map_or(width, |expected| expected.fields) > 1;
        let mut tokeniser = Tokeniser::new(&self.dialect, bytes, block.first_line, has_several_fields);
        let rows_at_once = (FIELD_BATCH_SIZE / (width + 1)).min(block.max_records()).clamp(1, 256);
        let mut tokens = Tokens::new(width, layout.expected, rows_at_once);
        let mut batches = BatchAssembler::new(&self.plan, &block, width)?;
        loop {
            tokeniser.fill(&mut tokens, rows_at_once.min(batches.remaining_rows()));
            if let Some(comment) = tokens.comment_like_row.take() {
                let comment = String::from_utf8_lossy(&bytes[comment]);
                self.plan.spec.report(Finding::CommentLikeRow, &format!("'{}'", comment.trim_end()));
            }
            if tokens.rows() == 0 {
                break;
            }
            for (row, problem) in &tokens.problems {
                batches.reject(*row, || match problem {
                    Problem::FieldCount(found) => {
                        let expected = layout.expected.map_or(0, |expected| expected.fields);
                        let (start, _) = tokens.field(*row, 0, self.dialect.delimiter.len());
                        let hint = match self.dialect.has_quote_after_space(bytes, start) {
                            true => {
                                "; a quote after whitespace starts a quoted field only with TRIM_SPACE = TRUE"
                            }
                            false => "",
                        };
                        crate::errors::column_count(expected, found) + hint
                    }
                    other => other.describe(),
                });
            }
            let start_of = |row: usize| match row < tokens.rows() {
                true => tokens.field(row, 0, self.dialect.delimiter.len()).0,
                false => tokeniser.position(),
            };
            batches.locate((0..tokens.rows()).map(|row| start_of(row)..start_of(row + 1)));
            batches.append(&tokens.lines, |i, builder, marks: &mut Marks<'_>| {
                let Some(position) = layout.positions[i] else {
                    return self.append_missing(i, tokens.rows(), builder, marks);
                };
                let cells = CsvCells {
                    bytes,
                    tokens: &tokens,
                    dialect: &self.dialect,
                    rules: &self.fields,
                    position,
                    is_string: marks.column.ty == SqlType::String,
                };
                builder.append_csv(&cells, marks);
            });
            if batches.remaining_rows() == 0 {
                let position = tokeniser.position();
                if each(batches.finish(position)?)?.is_break() {
                    return Ok(block.rest(position, tokeniser.line(), batches.input_left(), None));
                }
            }
        }
        batches.finish_block(each)?;
        Ok(None)
    }

    fn left_out(&self, header: &Arc<Header>) -> Vec<String> {
        let layout = self.layout(Some(header)).ok().flatten();
        layout.map_or(Vec::new(), |layout| layout.left_out.clone())
    }
}
