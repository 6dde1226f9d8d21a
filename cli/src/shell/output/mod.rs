//! Output formats for result rows.
//!
//! Machine-readable formats are written batch by batch. A table needs the widths of all its cells, so it buffers the rows that
//! it prints and only counts the rest. On the shell's [`screen`], it is drawn as rows arrive. Tables escape terminal control
//! characters.

mod cells;
mod delimited;
mod grid;
mod json;
mod layout;
mod markdown;
mod parquet;
pub(super) mod screen;
mod table;
pub(super) mod target;
pub(super) mod terminal;

use std::io::Write;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
pub(crate) use cells::cells;
use clap::ValueEnum;
use delimited::Delimited;
use futures::StreamExt;
use futures::stream::BoxStream;
use json::write_json;
use stevedore_types::Result;
use table::TableText;

use self::parquet::ParquetFile;
use super::Options;

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A human-readable table; multi-row results truncate long values
    Table,
    /// CSV with a header; nested values are JSON
    Csv,
    /// TSV with a header, as TYPE = TSV reads it
    Tsv,
    /// One JSON object per line; VARIANT values are embedded
    #[value(alias = "ndjson", alias = "jsonl")]
    Json,
    /// A Markdown table
    #[value(alias = "md")]
    Markdown,
    /// A Parquet file with the rows of one statement
    Parquet,
}

/// Writes rows in the chosen format and returns their count. A table prints at most `max_rows`.
pub(crate) async fn render(
    schema: &SchemaRef,
    mut batches: BoxStream<'_, Result<RecordBatch>>,
    options: &Options,
    out: &mut (dyn Write + Send),
) -> Result<u64> {
    let mut writer = Writer::begin(schema, options, out)?;
    let mut count = 0;
    while let Some(batch) = batches.next().await {
        let batch = batch?;
        count += batch.num_rows() as u64;
        writer.write(&batch)?;
    }
    writer.end(count)?;
    Ok(count)
}

/// Writes rows in one output format.
struct Writer<'a> {
    kind: Kind<'a>,
    null: Option<&'a str>,
}

enum Kind<'a> {
    /// A statement without rows.
    Nothing,
    Table(TableText, &'a mut (dyn Write + Send)),
    Delimited(Delimited, &'a mut (dyn Write + Send)),
    Json(&'a mut (dyn Write + Send)),
    Markdown(&'a mut (dyn Write + Send)),
    Parquet(Box<ParquetFile<'a>>),
}

impl<'a> Writer<'a> {
    fn begin(schema: &SchemaRef, options: &'a Options, out: &'a mut (dyn Write + Send)) -> Result<Self> {
        let null = options.null.as_deref();
        let delimited = |kind: Delimited, out: &'a mut (dyn Write + Send)| {
            kind.write_header(schema, null, out)?;
            Ok::<_, stevedore_types::Error>(Kind::Delimited(kind, out))
        };
        let kind = match options.format {
            _ if schema.fields().is_empty() => Kind::Nothing,
            Format::Table => Kind::Table(TableText::new(schema.clone(), options.max_rows), out),
            Format::Csv => delimited(Delimited::Csv, out)?,
            Format::Tsv => delimited(Delimited::Tsv, out)?,
            Format::Json => Kind::Json(out),
            Format::Markdown => {
                markdown::write_header(schema, out)?;
                Kind::Markdown(out)
            }
            Format::Parquet => Kind::Parquet(Box::new(ParquetFile::new(schema, out)?)),
        };
        Ok(Self { kind, null })
    }

    fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        match &mut self.kind {
            Kind::Nothing => Ok(()),
            Kind::Table(table, out) => table.add(batch, *out),
            Kind::Delimited(kind, out) => kind.write(batch, self.null, out),
            Kind::Json(out) => write_json(batch, *out),
            Kind::Markdown(out) => markdown::write(batch, out),
            Kind::Parquet(file) => file.write(batch),
        }
    }

    fn end(self, count: u64) -> Result<()> {
        match self.kind {
            Kind::Nothing => {}
            Kind::Table(table, out) => {
                table.write(count, out)?;
                out.flush()?;
            }
            Kind::Delimited(_, out) | Kind::Json(out) | Kind::Markdown(out) => out.flush()?,
            Kind::Parquet(file) => file.finish()?,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use std::sync::Arc;

    use ::parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
    use arrow::array::{
        ArrayRef, Decimal128Array, Float32Builder, Int64Array, ListBuilder, StringArray,
        TimestampMicrosecondArray,
    };
    use arrow::datatypes::{Field, Schema};

    use super::json::VARIANT;
    use super::table::WIDEST_CELL;
    use super::*;

    fn batch() -> RecordBatch {
        let mut vectors = ListBuilder::new(Float32Builder::new());
        vectors.append_value([Some(1.0), Some(0.5)]);
        vectors.append_null();
        let columns: Vec<ArrayRef> = vec![
            Arc::new(Int64Array::from(vec![Some(7), None])),
            Arc::new(StringArray::from(vec![Some("a,\"b\""), Some("\u{1b}[2J\n")])),
            Arc::new(StringArray::from(vec![Some("{\"k\":\n [1]}"), Some("no json")])),
            Arc::new(vectors.finish()),
            Arc::new(TimestampMicrosecondArray::from(vec![1_500_000, 0]).with_timezone("UTC")),
            Arc::new(Decimal128Array::from(vec![1250, -5]).with_precision_and_scale(6, 3).unwrap()),
        ];
        let names = ["n", "s", "v", "e", "t", "d"];
        let fields: Vec<Field> = names
            .iter()
            .zip(&columns)
            .map(|(name, column)| {
                let field = Field::new(*name, column.data_type().clone(), true);
                if *name != "v" {
                    return field;
                }
                field.with_metadata([("ARROW:extension:name".to_owned(), VARIANT.to_owned())])
            })
            .collect();
        RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).unwrap()
    }

    async fn rendered(batches: Vec<RecordBatch>, format: Format, max_rows: usize) -> String {
        let schema = batch().schema();
        let mut out = Vec::new();
        let batches = futures::stream::iter(batches.into_iter().map(Ok)).boxed();
        render(&schema, batches, &Options { format, max_rows, ..Options::default() }, &mut out)
            .await
            .unwrap();
        String::from_utf8(out).unwrap()
    }

    #[tokio::test]
    async fn csv_has_one_header_and_nested_values_as_json() {
        let text = rendered(vec![batch(), batch().slice(0, 1)], Format::Csv, 0).await;
        let mut lines = text.lines();
        assert_eq!(lines.next().unwrap(), "n,s,v,e,t,d");
        assert!(text.contains("7,\"a,\"\"b\"\"\","), "{text}");
        assert!(text.contains(",\"[1.0,0.5]\",1970-01-01T00:00:01.500Z,1.250"), "{text}");
        assert_eq!(text.matches("n,s,v").count(), 1);
        assert_eq!(rendered(vec![], Format::Csv, 0).await, "n,s,v,e,t,d\n");
    }

    #[tokio::test]
    async fn markdown_keeps_each_row_on_a_line() {
        let text = rendered(vec![batch()], Format::Markdown, 0).await;
        assert!(text.starts_with("| n | s | v | e | t | d |\n| ---: | --- |"), "{text}");
        assert!(text.contains("| NULL | \\u{1b}[2J<br> |") && text.lines().count() == 4, "{text}");
    }

    #[tokio::test]
    async fn parquet_gives_the_same_rows_back() {
        let mut file = tempfile::tempfile().unwrap();
        let options = Options { format: Format::Parquet, ..Options::default() };
        let batches = futures::stream::iter([Ok(batch()), Ok(batch())]).boxed();
        render(&batch().schema(), batches, &options, &mut file).await.unwrap();
        let reader = ParquetRecordBatchReaderBuilder::try_new(file).unwrap().build().unwrap();
        let read: Vec<RecordBatch> = reader.map(Result::unwrap).collect();
        assert_eq!(read.iter().map(RecordBatch::num_rows).sum::<usize>(), 4);
        assert_eq!(cells(&read[0].slice(0, 2)).unwrap(), cells(&batch()).unwrap());
    }

    #[tokio::test]
    async fn json_lines_embed_variants_and_keep_each_row_on_a_line() {
        let text = rendered(vec![batch()], Format::Json, 0).await;
        let rows: Vec<serde_json::Value> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(rows.len(), 2);
        assert_eq!(rows[0]["v"]["k"][0], 1);
        assert_eq!(rows[0]["e"], serde_json::json!([1.0, 0.5]));
        assert_eq!(rows[1]["n"], serde_json::Value::Null);
        assert_eq!(rows[1]["v"], "no json");
        assert_eq!(rows[1]["s"], "\u{1b}[2J\n");
    }

    #[tokio::test]
    async fn tables_escape_control_characters_and_count_what_they_do_not_print() {
        let text = rendered(vec![batch(), batch()], Format::Table, 3).await;
        assert!(text.contains("NULL") && text.contains("1970-01-01 00:00:01.500"), "{text}");
        assert!(!text.contains('\u{1b}') && text.contains("\\u{1b}[2J\\n"), "{text}");
        assert!(text.ends_with("… and 1 more rows\n"), "{text}");
    }

    #[tokio::test]
    async fn a_single_row_is_shown_in_full_and_many_are_cut() {
        let long: ArrayRef = Arc::new(StringArray::from(vec!["x".repeat(100); 2]));
        let batch = RecordBatch::try_from_iter([("long", long)]).unwrap();
        let widest = |text: String| text.lines().map(|line| line.matches('x').count()).max().unwrap();
        let shown = async |batch: RecordBatch| {
            let mut out = Vec::new();
            let schema = batch.schema();
            let batches = futures::stream::iter([Ok(batch)]).boxed();
            render(&schema, batches, &Options::default(), &mut out).await.unwrap();
            String::from_utf8(out).unwrap()
        };
        assert_eq!(widest(shown(batch.slice(0, 1)).await), 100);
        assert_eq!(widest(shown(batch).await), WIDEST_CELL - 1);
    }
}
