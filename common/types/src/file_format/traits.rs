//! The fixed properties of each file format, in one table.
//!
//! To add a format, describe it here, and declare its new options in `table.rs`. Compiler errors then point to the worker
//! code that must read its files (`worker/files/src/read`) and infer their columns.

use super::{Compression, FormatKind};

/// How files store rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Records {
    /// Text with delimited fields. Columns have names only if there is a header.
    Delimited,
    /// Text that consists of JSON objects.
    Json,
    /// Named, typed columns. Files are compressed internally.
    Columns,
}

/// How a large file can be split into independently readable parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parts {
    /// At the boundaries in the file's own index.
    Indexed,
    /// At line breaks, if the file is plain UTF-8 and its first lines need no special handling.
    Lines,
    /// Not independently: only everything before a part proves where it starts.
    None,
}

/// The fixed properties of a file format.
#[derive(Debug)]
pub struct FormatTraits {
    /// File extensions, without the dot or a compression extension. Unloaded files use the first.
    pub extensions: &'static [&'static str],
    /// The bytes that files start with. Empty for text formats.
    pub magic: &'static [u8],
    pub records: Records,
    pub parts: Parts,
    /// Whether COPY INTO a location can write this format.
    pub is_unloaded: bool,
    /// The options that this format accepts.
    pub options: &'static [&'static str],
}

/// Appends the options that control how text is converted to values.
macro_rules! with_value_options {
    ($($option:literal),* $(,)?) => {
        &[
            $($option,)* "DATE_ORDER", "DATE_FORMAT", "TIMESTAMP_FORMAT", "THOUSANDS_SEPARATOR",
            "CURRENCY_SYMBOL", "BINARY_FORMAT", "NAN_DISPLAY", "EPOCH_UNIT",
        ]
    };
}

/// Appends the options of all formats whose records consist of fields.
macro_rules! with_field_options {
    ($($option:literal),* $(,)?) => {
        with_value_options![
            $($option,)* "SKIP_HEADER", "PARSE_HEADER", "SKIP_FOOTER", "SKIP_REPEATED_HEADERS", "FOOTER_PATTERN", "HEADER_PATTERN",
            "MISSING_FIELD_AS", "TRIM_SPACE", "NULL_IF", "EMPTY_FIELD_AS", "ERROR_ON_COLUMN_COUNT_MISMATCH", "DECIMAL_SEPARATOR",
            "ERROR_ON_UNKNOWN_FIELD",
        ]
    };
}

const CSV: FormatTraits = FormatTraits {
    extensions: &["csv"],
    magic: b"",
    records: Records::Delimited,
    // A quoted field may contain a record delimiter, so record boundaries are unknown in the middle of a file.
    parts: Parts::None,
    is_unloaded: true,
    options: with_field_options![
        "COMPRESSION",
        "RECORD_DELIMITER",
        "FIELD_DELIMITER",
        "QUOTE",
        "ESCAPE",
        "BRACKET_QUOTES",
        "NULL_DISPLAY",
        "SKIP_RULE_LINES",
        "COMMENT_PREFIX",
        "HEADER_PREFIX",
        "FIELD_COUNT",
        "ERROR_ON_AMBIGUOUS_NUMBER",
        "ALLOW_QUOTED_NULLS",
        "QUOTED_EMPTY_FIELD_AS",
        "ENCODING",
        "ENCODING_ERROR_MODE",
        "MEMBER_PATTERN",
        "OUTPUT_HEADER",
        "ESCAPE_FORMULAS",
        "QUOTE_STYLE",
        "CHANGE_FORMAT",
        "CHANGE_VERSION",
        "CHANGE_TIME_FIELD"
    ],
};
const TSV: FormatTraits = FormatTraits {
    extensions: &["tsv", "tab"],
    parts: Parts::Lines,
    options: with_field_options![
        "COMPRESSION",
        "RECORD_DELIMITER",
        "FIELD_DELIMITER",
        "NULL_DISPLAY",
        "SKIP_RULE_LINES",
        "COMMENT_PREFIX",
        "HEADER_PREFIX",
        "FIELD_COUNT",
        "ERROR_ON_AMBIGUOUS_NUMBER",
        "ENCODING",
        "ENCODING_ERROR_MODE",
        "MEMBER_PATTERN",
        "OUTPUT_HEADER",
        "ESCAPE_FORMULAS"
    ],
    ..CSV
};
const NDJSON: FormatTraits = FormatTraits {
    extensions: &["ndjson", "jsonl"],
    magic: b"",
    records: Records::Json,
    parts: Parts::Lines,
    is_unloaded: true,
    options: with_value_options![
        "COMPRESSION",
        "NULL_FIELD_AS",
        "MISSING_FIELD_AS",
        "NULL_IF",
        "ERROR_ON_UNKNOWN_FIELD",
        "RECORD_PATH",
        "FLATTEN_OBJECTS",
        "SKIP_NULL_RECORDS",
        "CHANGE_FORMAT",
        "CHANGE_VERSION",
        "ENCODING",
        "ENCODING_ERROR_MODE",
        "MEMBER_PATTERN"
    ],
};
const JSON: FormatTraits =
    FormatTraits { extensions: &["json"], parts: Parts::None, is_unloaded: false, ..NDJSON };
const FIXED_WIDTH: FormatTraits = FormatTraits {
    extensions: &["fwf"],
    is_unloaded: false,
    options: with_field_options![
        "COMPRESSION",
        "FIELD_WIDTHS",
        "FIELD_GAP",
        "RECORD_DELIMITER",
        "NULL_DISPLAY",
        "SKIP_RULE_LINES",
        "COMMENT_PREFIX",
        "ENCODING",
        "ENCODING_ERROR_MODE",
        "MEMBER_PATTERN"
    ],
    ..CSV
};
const XLSX: FormatTraits = FormatTraits {
    extensions: &["xlsx", "xlsm"],
    options: with_field_options!["SHEET", "SHEET_PATTERN", "RANGE", "FIELD_COUNT"],
    ..FIXED_WIDTH
};
const XML: FormatTraits = FormatTraits {
    extensions: &["xml"],
    options: with_value_options![
        "COMPRESSION",
        "ROW_TAG",
        "FLATTEN_OBJECTS",
        "DECIMAL_SEPARATOR",
        "NULL_FIELD_AS",
        "MISSING_FIELD_AS",
        "NULL_IF",
        "ERROR_ON_UNKNOWN_FIELD",
        "ENCODING",
        "ENCODING_ERROR_MODE",
        "MEMBER_PATTERN"
    ],
    ..JSON
};
const PARQUET: FormatTraits = FormatTraits {
    extensions: &["parquet", "pq"],
    magic: b"PAR1",
    records: Records::Columns,
    parts: Parts::Indexed,
    is_unloaded: true,
    options: &[
        "COMPRESSION",
        "MISSING_FIELD_AS",
        "ERROR_ON_UNKNOWN_FIELD",
        "NULL_IF",
        "USE_LOGIC_TYPE",
        "EPOCH_UNIT",
        "CHANGE_FORMAT",
        "CHANGE_VERSION",
        "CHANGE_TIME_FIELD",
    ],
};
const ORC: FormatTraits = FormatTraits {
    extensions: &["orc"],
    magic: b"ORC",
    is_unloaded: false,
    options: &["COMPRESSION", "MISSING_FIELD_AS", "ERROR_ON_UNKNOWN_FIELD", "EPOCH_UNIT"],
    ..PARQUET
};
const AVRO: FormatTraits = FormatTraits {
    extensions: &["avro"],
    magic: b"Obj\x01",
    parts: Parts::None,
    is_unloaded: false,
    options: &[
        "COMPRESSION",
        "MISSING_FIELD_AS",
        "ERROR_ON_UNKNOWN_FIELD",
        "NULL_IF",
        "USE_LOGIC_TYPE",
        "EPOCH_UNIT",
        "CHANGE_FORMAT",
        "CHANGE_VERSION",
    ],
    ..PARQUET
};
const ARROW: FormatTraits = FormatTraits {
    extensions: &["arrow", "feather"],
    magic: b"ARROW1",
    is_unloaded: false,
    options: &["COMPRESSION", "MISSING_FIELD_AS", "ERROR_ON_UNKNOWN_FIELD", "NULL_IF", "EPOCH_UNIT"],
    ..PARQUET
};
const ARROW_STREAM: FormatTraits =
    FormatTraits { extensions: &["arrows"], magic: b"\xff\xff\xff\xff", parts: Parts::None, ..ARROW };

impl FormatKind {
    pub fn traits(self) -> &'static FormatTraits {
        match self {
            Self::Csv => &CSV,
            Self::Tsv => &TSV,
            Self::Ndjson => &NDJSON,
            Self::Json => &JSON,
            Self::Parquet => &PARQUET,
            Self::Orc => &ORC,
            Self::Avro => &AVRO,
            Self::Arrow => &ARROW,
            Self::ArrowStream => &ARROW_STREAM,
            Self::Xlsx => &XLSX,
            Self::FixedWidth => &FIXED_WIDTH,
            Self::Xml => &XML,
        }
    }

    /// Whether no saved format may have this name. Types added after the first release reserve no name, because a cluster may
    /// already have a format called `excel`, and old log entries must apply as they did.
    pub fn is_reserved_name(name: &str) -> bool {
        Self::parse("TYPE", name).is_ok_and(|kind| !matches!(kind, Self::FixedWidth | Self::Xlsx | Self::Xml))
    }

    /// The format that a path's extension indicates, ignoring those of compression and tar.
    pub fn of_path(path: &str) -> Option<Self> {
        let mut extensions = path.rsplit('/').next()?.rsplit('.');
        let mut extension = extensions.next()?;
        if Compression::of_extension(extension) != Compression::None {
            extension = extensions.next()?;
        }
        if extension.eq_ignore_ascii_case("tar") {
            extension = extensions.next()?;
        }
        // The part before the first dot is the name, not an extension.
        extensions.next()?;
        let extension = extension.to_ascii_lowercase();
        Self::ALL.iter().copied().find(|kind| kind.traits().extensions.contains(&extension.as_str()))
    }

    /// The format whose files start with these bytes. `None` means that the file may be text.
    pub fn of_magic(bytes: &[u8]) -> Option<Self> {
        let begins = |kind: &Self| {
            let magic = kind.traits().magic;
            !magic.is_empty() && bytes.starts_with(magic)
        };
        Self::ALL.iter().copied().find(begins)
    }

    /// Whether files are text, which is decompressed, transcoded to UTF-8 and read record by record.
    pub fn is_text(self) -> bool {
        self.traits().records != Records::Columns
    }

    /// Whether records consist of delimited fields, which `$n` refers to.
    pub fn is_delimited(self) -> bool {
        self.traits().records == Records::Delimited
    }

    /// Whether records are JSON objects.
    pub fn is_json(self) -> bool {
        self.traits().records == Records::Json
    }

    /// The unit of positions in messages: `line`, or `row` for formats without lines.
    pub fn unit(self) -> &'static str {
        if self.is_text() && self != Self::Xlsx { "line" } else { "row" }
    }

    /// Whether files are self-describing: they declare their column names and types.
    pub fn says_columns(self) -> bool {
        !self.is_text()
    }
}
