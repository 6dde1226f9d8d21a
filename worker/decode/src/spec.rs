//! The input and output types of decoders.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{BooleanArray, RecordBatch};
use arrow::datatypes::{Field, Schema, SchemaRef};
use stevedore_types::diagnostic::{Code, Remedy};
use stevedore_types::error::Error;
use stevedore_types::file_format::{FileFormat, FormatKind, MissingFieldAs};
use stevedore_types::flattening::split_name;
use stevedore_types::remedy;
use stevedore_types::sql_type::SqlType;

use crate::binding::{Contract, Need, Selection};
use crate::csv::first_lines::ByPosition;
use crate::errors;
use crate::findings::{Finding, Findings};
use crate::json::paths::PathSet;
use crate::parse::epoch::DayNumbers;
use crate::parse::epoch_unit::Epochs;
use crate::parse::notation::Notation;

/// Where the values of an output column come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnSource {
    /// The field at this 0-based position (CSV, TSV).
    Position(usize),
    /// The field with this name, ignoring case unless the spec is case-sensitive. CSV and TSV require PARSE_HEADER.
    Name(String),
    /// The whole record as a VARIANT with sorted keys (`$1` in formats with named fields).
    WholeRow,
}

/// A column to produce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputColumn {
    /// Name in the batch and in row errors (`for column 2 (b INT)`).
    pub name: String,
    /// The type of the values. Text formats parse directly into it, and columnar formats cast to it.
    /// `None` means the file's own type (Parquet, ORC, Avro, Arrow previews), VARCHAR for CSV and TSV, and VARIANT for NDJSON
    /// and JSON.
    pub ty: Option<SqlType>,
    pub source: ColumnSource,
    /// Whether NULL is allowed. If not, a NULL rejects the row.
    pub nullable: bool,
    /// Whether the target column has a DEFAULT. With a FIELD_DEFAULT option, rows that need it are marked in
    /// [`DecodedBatch::defaulted`]. Their value is NULL, and the code that fills in the default must check NOT NULL. Without a
    /// default, the value is just NULL.
    pub has_default: bool,
}

/// The columns that a file must have, checked before reading if its format has a schema. A mismatch is bad data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExpectedColumns {
    /// Exactly these columns, in order. A transform was compiled for them.
    Same(Vec<(String, SqlType)>),
    /// The requested types come from another file. Each requested column must be readable as its type without changing any
    /// value.
    Shared {
        /// The name of that file.
        of: String,
        /// That file's column names, if other files must not have additional columns.
        all: Option<Vec<String>>,
    },
}

/// The hint for files whose columns differ.
pub(crate) fn merge_hint() -> Remedy {
    remedy!(
        "set `MISSING_FIELD_AS = FIELD_DEFAULT` in the file format to merge the columns of all files, or select \
     only files that have the same columns"
    )
}

/// Settings of casts that come from the session or the statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CastOptions {
    /// The IANA time zone for strings that specify none.
    pub timezone: String,
    /// `numeric_cast_option = 'truncate'`: decimals become integers by truncation rather than rounding half away from zero.
    pub truncate: bool,
    /// DISABLE_VARIANT_CHECK: invalid JSON becomes NULL instead of an error.
    pub invalid_json_as_null: bool,
    /// LOSSLESS: a value that its type would change is an error. See [`crate::parse::lossless`].
    pub lossless: bool,
    /// How numbers and dates are written in strings that are cast. File fields use their format's settings instead.
    pub notation: Notation,
    /// How numbers become timestamps.
    pub epochs: Epochs,
    /// Whether schema evolution inferred the type. If so, `lossless` forbids rounding a fraction even for FLOAT.
    pub inferred: bool,
    /// NAN_DISPLAY, for strings that come from a file.
    pub nan_display: Option<String>,
    /// Whether every rejected string gets a suggested format option, and not only the first ones of an array.
    pub hints_all: bool,
    /// Up to this many digits, leading zeros in a partition directory are padding.
    pub padded_directory_digits: usize,
    /// In a load, `lossless` accepts digits below a microsecond and binary noise, but no other rounding of a FLOAT.
    pub is_of_load: bool,
    /// Whether `lossless` accepts a number that is written like a code, such as `0630` or `+49`.
    pub accepts_codes: bool,
    /// Outside UTC, a timestamp is printed with its offset, because a local time can occur twice.
    pub prints_offsets: bool,
}

impl CastOptions {
    pub(crate) fn day_numbers(&self) -> DayNumbers {
        DayNumbers::new(self.is_of_load, &self.epochs)
    }
}

impl Default for CastOptions {
    fn default() -> Self {
        Self {
            timezone: "UTC".into(),
            truncate: false,
            invalid_json_as_null: false,
            lossless: false,
            notation: Notation::default(),
            epochs: Epochs::default(),
            inferred: false,
            nan_display: None,
            hints_all: false,
            padded_directory_digits: 3,
            is_of_load: false,
            accepts_codes: false,
            prints_offsets: false,
        }
    }
}

/// When a file must have one of its table's columns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SharedColumn {
    UnlessEvolving,
    /// Always. These columns, which the load adds, do not count.
    Besides(HashSet<String>),
    /// ALLOW_UNRELATED_FILES.
    Optional,
}

/// What to decode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecodeSpec {
    /// The format and all its options.
    pub format: FileFormat,
    /// The requested columns, in batch order. Other columns are not parsed.
    pub columns: Vec<OutputColumn>,
    /// The 1-based column numbers for row errors. If empty, positions in `columns` are used.
    pub numbers: Vec<usize>,
    /// For CSV and TSV without PARSE_HEADER, the required number of fields per record (ERROR_ON_COLUMN_COUNT_MISMATCH). `None`
    /// accepts any number.
    pub record_fields: Option<usize>,
    /// All column names of the table, if columns are matched by name. A file's other columns are reported in `findings`.
    pub table: Option<Arc<Vec<String>>>,
    /// For text formats, replaces `columns` with one column that lists each record's raw fields (for JSON, the whole record).
    /// Used by schema inference.
    pub raw_records: bool,
    /// If set, an archive is only sampled: about this many records are read from each of its first members. With `raw_records`,
    /// later records of any block may be omitted.
    pub records_per_member: Option<usize>,
    /// Whether batches also carry their [source records](crate::source_records), and every row error has a full message.
    /// Binary formats then read all columns of a file.
    pub keeps_records: bool,
    /// Whether batches also carry the fields of their row errors.
    pub keeps_faults: bool,
    /// Whether only the first row error of a batch gets a message, because the caller reads their fields.
    pub omits_messages: bool,
    /// Whether the last column gets the fields that the others do not take. See [`DecodeSpec::rescue_into`].
    pub rescues: bool,
    /// If set, the whole row is returned as a struct of the values at these paths. See [`DecodeSpec::has_row_paths`].
    pub row_paths: Option<Arc<PathSet>>,
    /// Set for a load whose format has no header.
    pub by_position: Option<Arc<ByPosition>>,
    /// COLUMN_MATCH_MODE = CASE_SENSITIVE.
    pub case_sensitive: bool,
    /// Whether the columns are a table's columns, matched by name. If so, a file that has none of them is an error regardless
    /// of MISSING_FIELD_AS, and ORC files from old Hive versions, which have no column names, are matched by position.
    pub of_table: bool,
    /// Whether the columns are all that the table accepts. If so, an unknown
    /// NDJSON or JSON field fails the file as invalid input.
    pub evolves: bool,
    pub shared: SharedColumn,
    pub contract: Arc<Contract>,
    pub selection: Arc<Selection>,
    /// Columns whose value may come from the file's path. If missing, they are marked as defaulted regardless of
    /// MISSING_FIELD_AS.
    pub said_elsewhere: Vec<String>,
    /// For NDJSON and JSON, whether the types were inferred from a sample instead of requested. If so, a value that needs a
    /// wider type rejects its row instead of being silently changed by a cast.
    pub sampled: bool,
    /// Requirements on each file's columns, besides being castable to the requested types.
    pub expected: Option<Arc<ExpectedColumns>>,
    pub cast: CastOptions,
    /// Cast settings for each of `columns`, with the same time zone as `cast`. If empty, `cast` applies to all.
    pub column_casts: Vec<CastOptions>,
    /// Collects the notes of a load.
    pub findings: Option<Arc<Findings>>,
    /// The maximum number of rows per batch (default 8192).
    pub batch_rows: usize,
    /// Deepest JSON nesting accepted (default 128).
    pub max_nesting: usize,
    /// The maximum decompressed size in bytes of a Parquet page or Avro block.
    pub max_block_bytes: usize,
}

/// The table columns that the statement's column list omits, in lower case.
#[derive(Debug, Default)]
pub(crate) struct OmittedColumns(HashSet<String>);

impl OmittedColumns {
    pub(crate) fn contains(&self, field: &str) -> bool {
        match field.bytes().any(|byte| byte.is_ascii_uppercase()) {
            true => self.0.contains(&field.to_ascii_lowercase()),
            false => self.0.contains(field),
        }
    }
}

impl DecodeSpec {
    /// The default of `max_block_bytes`. Common writers stay below 100 MB.
    pub const MAX_BLOCK_BYTES: usize = 128 << 20;
    /// The approximate memory limit of a batch, regardless of `batch_rows`. A single row may exceed it.
    pub const BATCH_BYTES: usize = 8 << 20;

    /// Creates a spec with the default limits.
    pub fn new(format: FileFormat, columns: Vec<OutputColumn>) -> Self {
        Self {
            format,
            columns,
            numbers: Vec::new(),
            record_fields: None,
            table: None,
            raw_records: false,
            records_per_member: None,
            keeps_records: false,
            keeps_faults: false,
            omits_messages: false,
            rescues: false,
            row_paths: None,
            by_position: None,
            case_sensitive: false,
            of_table: false,
            evolves: false,
            shared: SharedColumn::UnlessEvolving,
            contract: Arc::default(),
            selection: Arc::default(),
            said_elsewhere: Vec::new(),
            sampled: false,
            expected: None,
            cast: CastOptions::default(),
            column_casts: Vec::new(),
            findings: None,
            batch_rows: 8192,
            max_nesting: 128,
            max_block_bytes: Self::MAX_BLOCK_BYTES,
        }
    }

    /// Whether a format supports `row_paths`.
    pub fn has_row_paths(kind: FormatKind) -> bool {
        matches!(kind, FormatKind::Ndjson | FormatKind::Json)
    }

    pub(crate) fn paths_of(&self, column: &OutputColumn) -> Option<&Arc<PathSet>> {
        self.row_paths.as_ref().filter(|_| column.source == ColumnSource::WholeRow)
    }

    /// Appends the RESCUED_DATA_COLUMN.
    pub fn rescue_into(&mut self, name: &str) {
        self.rescues = true;
        self.columns.push(OutputColumn {
            name: name.to_owned(),
            ty: Some(SqlType::Variant),
            source: ColumnSource::WholeRow,
            nullable: true,
            has_default: false,
        });
    }

    /// All columns but the RESCUED_DATA_COLUMN.
    pub fn matched_columns(&self) -> &[OutputColumn] {
        &self.columns[..self.columns.len().saturating_sub(self.rescues.into())]
    }

    /// Whether a file that has none of the columns is an error. With schema evolution it is not, because the table adopts the
    /// file's columns.
    pub(crate) fn must_share(&self) -> bool {
        self.of_table && !self.evolves && !self.columns.is_empty()
    }

    /// Whether the only column is a VARIANT, which takes whole records if a file has no field for it.
    pub fn may_take_whole_records(&self) -> bool {
        self.format.kind.is_json()
            && self.must_share()
            && self.said_elsewhere.is_empty()
            && matches!(self.columns[..], [OutputColumn { ty: Some(SqlType::Variant), .. }])
    }

    /// The error for a file that has none of the table's columns. `names` are the file's columns.
    pub fn nothing_shared<'a>(&self, names: impl ExactSizeIterator<Item = &'a str>) -> Error {
        let relating = Some(self.relating_columns()).filter(|columns| !columns.is_empty());
        let relating = relating.unwrap_or_else(|| (0..self.matched_columns().len()).collect());
        let wanted = relating.into_iter().map(|index| self.field_name(index));
        Error::bad_data(format!(
            "none of the file's columns ({}) is a column of the table ({})",
            errors::some_names(names),
            errors::some_names(wanted)
        ))
        .diagnosed(Code::UNRELATED_FILE)
        .suggest(match self.evolves {
            _ if self.assumes_header() => remedy!("check the file and its format; this table expects a header, unless the format has `PARSE_HEADER = FALSE`"),
            true => remedy!("check the file and its format; if it belongs in this table, set `ALLOW_UNRELATED_FILES = TRUE`"),
            false => remedy!("check that this is the right file, or map its columns with COPY INTO t FROM (SELECT a, b FROM …)"),
        })
    }

    /// The indexes of the columns of which a file must have one. Empty if any file is accepted.
    pub fn relating_columns(&self) -> Vec<usize> {
        let all = 0..self.matched_columns().len();
        match &self.shared {
            SharedColumn::UnlessEvolving if self.must_share() => all.collect(),
            SharedColumn::Besides(new) if self.of_table => {
                let known = all.filter(|index| !new.contains(&self.columns[*index].name));
                let (in_path, own): (Vec<_>, Vec<_>) =
                    known.partition(|index| self.said_elsewhere.contains(&self.columns[*index].name));
                if own.is_empty() { in_path } else { own }
            }
            _ => Vec::new(),
        }
    }

    /// Whether a file must be rejected, given which of the columns it has.
    pub fn is_unrelated(&self, has_column: impl FnMut(usize) -> bool) -> bool {
        let columns = self.relating_columns();
        !columns.is_empty() && !columns.into_iter().any(has_column)
    }

    /// Whether it is an error if a record or file lacks this column.
    pub(crate) fn is_required(&self, column: &OutputColumn) -> bool {
        if self.said_elsewhere.contains(&column.name) {
            return false;
        }
        let has_no_fallback = || {
            let is_not_null =
                !column.nullable || (self.of_table && self.contract.need(&column.name) == Need::Required);
            is_not_null && !column.has_default
        };
        match self.format.missing_field_as {
            MissingFieldAs::Error if self.fills_missing_fields() && self.format.kind.is_json() => {
                let may_be_absent = self.contract.is_optional(&column.name) || self.is_nested(&column.name);
                !column.has_default && !(column.nullable && may_be_absent)
            }
            _ if self.fills_missing_fields() => has_no_fallback(),
            MissingFieldAs::Error => !(column.nullable && (self.evolves || self.is_nested(&column.name))),
            _ => {
                self.contract.rules.only_declared_defaults && !self.format.kind.is_json() && has_no_fallback()
            }
        }
    }

    /// Whether this is the name of a field within an object, which may be absent or `null` as a whole.
    pub(crate) fn is_nested(&self, name: &str) -> bool {
        self.format.flatten_objects && split_name(name).0.is_some()
    }

    /// Whether a missing column gets its DEFAULT or NULL, and is then judged by [`crate::binding`].
    fn fills_missing_fields(&self) -> bool {
        self.contract.is_of_load() && !self.format.is_explicit("MISSING_FIELD_AS")
    }

    /// Whether the first line is read as a header only because the table expects one.
    pub(crate) fn assumes_header(&self) -> bool {
        let options = ["PARSE_HEADER", "HEADER_PREFIX", "HEADER_PATTERN"];
        self.contract.is_of_load()
            && self.format.parse_header
            && !options.iter().any(|option| self.format.is_explicit(option))
    }

    /// The name of the field that the n-th column is read from.
    pub(crate) fn field_name(&self, index: usize) -> &str {
        match &self.columns[index] {
            OutputColumn { source: ColumnSource::Name(name), .. } | OutputColumn { name, .. } => name,
        }
    }

    /// The types of the requested column and of the table's column that have a field's name.
    pub(crate) fn types_for_field<'a>(&'a self, field: &'a str) -> impl Iterator<Item = &'a SqlType> {
        let requested = self.columns.iter().filter(move |output| output.name.eq_ignore_ascii_case(field));
        let in_table = self.contract.column(field).map(|declared| &declared.ty);
        requested.filter_map(|output| output.ty.as_ref()).chain(in_table)
    }

    /// The NULL_IF of the table column that the n-th column is decoded for.
    pub(crate) fn null_markers_of(&self, index: usize) -> &[String] {
        self.contract.null_markers_of_field(&self.columns[index].name)
    }

    /// The strings that mean NULL in a field of a columnar file.
    pub(crate) fn null_if_of_field<'a>(&'a self, field: &'a str) -> impl Iterator<Item = &'a String> {
        let reads_field = |column: &&OutputColumn| match &column.source {
            ColumnSource::Name(name) => {
                !self.contract.rules.null_markers.is_empty() && name.eq_ignore_ascii_case(field)
            }
            ColumnSource::Position(_) | ColumnSource::WholeRow => false,
        };
        // A SELECT may load the field into a column of another name.
        let column = self.columns.iter().find(reads_field).map_or(field, |column| column.name.as_str());
        self.format.null_if.iter().chain(self.contract.null_markers_of_field(column))
    }

    /// Whether rows that lack the column are marked as defaulted instead of NULL.
    pub(crate) fn missing_is_default(&self, column: &OutputColumn) -> bool {
        self.evolves
            || self.fills_missing_fields()
            || self.format.missing_field_as == MissingFieldAs::FieldDefault
            || self.said_elsewhere.contains(&column.name)
    }

    /// The cast settings for the n-th column.
    pub fn cast_of(&self, index: usize) -> &CastOptions {
        self.column_casts.get(index).unwrap_or(&self.cast)
    }

    pub(crate) fn omitted_columns(&self) -> OmittedColumns {
        let Some(table) = self.table.as_ref().filter(|table| table.len() > self.columns.len()) else {
            return OmittedColumns::default();
        };
        let mut names: HashSet<String> = table.iter().map(|name| name.to_ascii_lowercase()).collect();
        for column in &self.columns {
            names.remove(&column.name.to_ascii_lowercase());
        }
        OmittedColumns(
            names.iter().flat_map(|name| self.contract.names_of(name)).map(str::to_ascii_lowercase).collect(),
        )
    }

    /// Reports a file's field that matched no column, if columns are matched to a table by name.
    pub(crate) fn report_unmatched(&self, field: &str, omitted: &OmittedColumns) {
        if let Some(findings) = self.findings.as_ref().filter(|_| self.rescues) {
            findings.add_rescued_fields();
        } else if self.table.is_some() && !omitted.contains(field) {
            self.report(Finding::UnmatchedField, field);
        }
    }

    pub(crate) fn report(&self, finding: Finding, name: &str) {
        if let Some(findings) = &self.findings {
            findings.add(finding, name);
        }
    }

    /// The number that row errors show for the n-th column.
    pub fn number(&self, index: usize) -> usize {
        self.numbers.get(index).copied().unwrap_or(index + 1)
    }

    /// The schema of the batches for text formats, whose types do not depend on the file.
    pub(crate) fn text_schema(&self) -> SchemaRef {
        let untyped = match self.format.kind {
            kind if kind.is_json() => SqlType::Variant,
            _ => SqlType::String,
        };
        let fields: Vec<Field> = self
            .columns
            .iter()
            .map(|column| match self.paths_of(column) {
                Some(paths) => Field::new_struct(&column.name, paths.fields(), true),
                None => column.ty.as_ref().unwrap_or(&untyped).to_field(&column.name, true),
            })
            .collect();
        Arc::new(Schema::new(fields))
    }
}

/// A rejected row. The message is one sentence, such as `invalid value 'b' for column 1 (b INT): invalid digit`. Values are
/// truncated to 100 characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowError {
    /// For text formats, the 1-based physical line on which the record starts within the file or part.
    /// For columnar formats, the 1-based row within the file.
    pub line: u64,
    /// The 0-based row within the file or part, counting rejected rows.
    pub row: u64,
    pub message: String,
}

impl RowError {
    /// Prefixes the message with the archive member, if any, and optionally with the number of the JSON element in it.
    pub fn locate(&mut self, member: Option<&Member>, names_element: bool) {
        if names_element {
            let number = self.row.saturating_sub(member.map_or(0, |member| member.first_row)) + 1;
            self.message.insert_str(0, &format!("element {number}: "));
        }
        if let Some(member) = member {
            self.message.insert_str(0, &format!("{}: ", member.label));
        }
    }
}

/// A file in an archive, or a sheet. Lines are counted within the member, but rows across the archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// As in messages: `member 'a.csv'` or `sheet 'Orders'`.
    pub label: Arc<str>,
    /// The number of records in earlier members.
    pub first_row: u64,
}

impl Member {
    /// The name of the sheet, if this is one.
    pub fn sheet(&self) -> Option<&str> {
        crate::xlsx::workbook::sheet_of_label(&self.label)
    }
}

/// A batch of rows from one file, in file order.
#[derive(Debug, Clone)]
pub struct DecodedBatch {
    /// The accepted rows. All fields are nullable.
    pub batch: RecordBatch,
    /// For each row of `batch`, its 0-based number within the file or part, counting rejected rows (`metadata$file_row_number`).
    pub row_numbers: Vec<u64>,
    /// For each row of `batch`, its line (see [`RowError::line`]), so that a later cast error can report it.
    pub lines: Vec<u64>,
    /// For each column, the rows that should get the column's default, if any.
    pub defaulted: Vec<Option<BooleanArray>>,
    /// The rejected rows, in order.
    pub errors: Vec<RowError>,
    /// With [`DecodeSpec::keeps_faults`], the typed form of each of `errors`.
    pub kept_faults: Vec<crate::fault::Fault>,
    /// The archive member that all of the rows come from.
    pub member: Option<Member>,
    /// The input bytes (before decompression) attributed to this batch, for progress reporting.
    pub input_bytes: u64,
}

impl DecodedBatch {
    /// Approximate memory use.
    pub fn memory_bytes(&self) -> usize {
        let numbers = size_of::<u64>() * (self.row_numbers.len() + self.lines.len());
        let defaulted = self.defaulted.iter().flatten().map(|marked| marked.len() / 8).sum::<usize>();
        let error = |error: &RowError| size_of::<RowError>() + error.message.len();
        let errors = self.errors.iter().map(error).sum::<usize>();
        self.batch.get_array_memory_size() + numbers + defaulted + errors + self.fault_bytes()
    }
}

/// The rows of several files that were decoded together, none of which was rejected.
#[derive(Debug)]
pub struct JoinedRows {
    /// The lines and row numbers in these batches do not refer to any individual file.
    pub batches: Vec<DecodedBatch>,
    /// How many rows each file has.
    pub rows: Vec<u64>,
}

/// A callback that receives batches, and returns `Break` when it has enough.
pub type EachBatch<'a> = dyn FnMut(DecodedBatch) -> stevedore_types::Result<std::ops::ControlFlow<()>> + 'a;
