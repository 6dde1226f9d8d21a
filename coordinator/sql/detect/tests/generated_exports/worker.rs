//! A substitute for a cluster with one file: runs the workers' detection and decoder on it. Infers no types.

use std::sync::Arc;

use arrow::array::AsArray;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use stevedore_decode::limits::{DecompressLimits, TextLimits};
use stevedore_decode::sniff::{self, Head};
use stevedore_decode::spec::{ColumnSource, DecodeSpec, OutputColumn};
use stevedore_decode::text::{TextInput, text_decoder};
use stevedore_detect::FormatOptions;
use stevedore_detect::plan::{Files, Listing, Rows, Server, Settings, TableDescription};
use stevedore_detect::remembered::complete_format;
use stevedore_types::drift::{Field, SampleProfile};
use stevedore_types::file_format::{Compression, FileFormat};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::tables::Table;

const NAME: &str = "table.txt";

pub(crate) struct File {
    pub(crate) bytes: Vec<u8>,
    pub(crate) block_bytes: usize,
    /// The format options that the user passes for the whole export.
    pub(crate) stated_options: String,
}

impl File {
    fn detect(&self, asked: Option<&FileFormat>) -> Result<sniff::Detection> {
        sniff::detect(Head { name: NAME, bytes: &self.bytes, is_whole: true }, asked)
    }

    /// The file's row of `infer_format`.
    pub(crate) fn infer_format(&self, options: Option<&str>) -> Result<Vec<String>> {
        let asked = options.map(|options| complete_format(None, options)).transpose()?;
        let found = self.detect(asked.as_ref())?;
        if let Some(unfit) = found.unfit.filter(|_| asked.is_none()) {
            return Err(unfit.error());
        }
        Ok(vec![
            NAME.to_owned(),
            found.look.format.to_string(),
            found.look.confidence.as_str().to_owned(),
            found.look.header.as_str().to_owned(),
            String::new(),
            String::new(),
            serde_json::json!(found.first_record).to_string(),
            found.fields.to_string(),
            String::new(),
            serde_json::json!(found.diagnostics()).to_string(),
        ])
    }

    /// Reads as many fields as the first record has, as text. Fails at the first bad row.
    pub(crate) fn read(&self, options: &FormatOptions) -> Result<Table> {
        let format = complete_format(None, &options.shown())?;
        let mut first_record = format.clone();
        first_record
            .explicit
            .extend(["FIELD_DELIMITER", "QUOTE", "ESCAPE", "SKIP_HEADER"].map(str::to_owned));
        let width = self.detect(Some(&first_record))?.fields;
        let column = |position: usize| OutputColumn {
            name: format!("c{position}"),
            ty: Some(SqlType::String),
            source: ColumnSource::Position(position),
            nullable: true,
            has_default: false,
        };
        let mut spec = DecodeSpec::new(format.clone(), (0..width).map(column).collect());
        spec.record_fields = Some(width);
        let decoder = text_decoder(Arc::new(spec))?;
        let limits = TextLimits { block_bytes: self.block_bytes, ..TextLimits::default() };
        let input = TextInput::new(&format, Compression::None, DecompressLimits::default(), limits)?;
        let mut table = Table { names: Vec::new(), rows: Vec::new() };
        let mut each = |block: stevedore_decode::blocks::TextBlock| {
            table.names = block.header.iter().flat_map(|header| header.fields()).cloned().collect();
            for decoded in decoder.decode(block)? {
                if let Some(error) = decoded.errors.first() {
                    return Err(Error::bad_data(format!("line {}: {}", error.line, error.message)));
                }
                let columns = || decoded.batch.columns().iter().map(|column| column.as_string::<i32>());
                let row = |row: usize| columns().map(|column| column.value(row).to_owned()).collect();
                table.rows.extend((0..decoded.batch.num_rows()).map(row));
            }
            Ok(())
        };
        input.read(
            stevedore_decode::decompress::StoredFile::in_pieces(&self.bytes, self.block_bytes),
            &mut |read| each(read.block),
        )?;
        Ok(table)
    }
}

impl Server for File {
    fn query(&self, _: String) -> BoxFuture<'_, Result<Rows>> {
        ready(self.infer_format(None).map(|row| vec![row])).boxed()
    }

    fn query_with_format<'a>(
        &'a self,
        options: &'a str,
        _: &'a (dyn Fn(&str) -> String + Sync),
    ) -> BoxFuture<'a, Result<Rows>> {
        ready(self.infer_format(Some(options)).map(|row| vec![row])).boxed()
    }

    fn query_profile(&self, _: String) -> BoxFuture<'_, Result<SampleProfile>> {
        let fields = vec![Field::with_type("c1".to_owned(), SqlType::Int64)];
        ready(Ok(SampleProfile { fields, ..SampleProfile::default() })).boxed()
    }

    fn find_table<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Option<TableDescription>>> {
        ready(Ok(None)).boxed()
    }

    fn settings<'a>(&'a self, _: &'a Files, _: Option<&'a str>) -> BoxFuture<'a, Result<Settings>> {
        ready(Ok(Settings::default())).boxed()
    }

    fn list<'a>(&'a self, _: &'a Files, _: usize) -> BoxFuture<'a, Result<Listing>> {
        let files = vec![(NAME.to_owned(), self.bytes.len() as u64)];
        ready(Ok(Listing { files, is_complete: true, notes: Vec::new() })).boxed()
    }
}
