//! What is the same for all files of a format, in one table.
//!
//! A new format is described here, and its options in [`super`] are set and checked. The compiler then asks for how the
//! worker reads its files (`worker/src/read`) and finds their columns.

use super::{Compression, FormatKind};

/// How files hold rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Records {
    /// Text whose fields stand between delimiters. Only a header names the columns.
    Delimited,
    /// Text of JSON objects.
    Json,
    /// Columns with names and types. Files carry their own compression.
    Columns,
}

/// Which parts of a large file can be read apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parts {
    /// Those that the file's own index names.
    Indexed,
    /// Lines, where a file is plain UTF-8 and its first lines are like the others.
    Lines,
    /// None: a part is only found by reading what is before it.
    None,
}

/// What is the same for all files of a format.
#[derive(Debug)]
pub struct FormatTraits {
    /// Extensions of names, without a dot and without that of a compression. Unloaded files get the first.
    pub extensions: &'static [&'static str],
    /// The bytes that files begin with; none for text.
    pub magic: &'static [u8],
    /// How files hold rows.
    pub records: Records,
    /// What can be read apart.
    pub parts: Parts,
    /// Whether COPY INTO a location writes it.
    pub is_unloaded: bool,
    /// The feature level that members must know to read it.
    pub level: u32,
    /// The options that it has.
    pub options: &'static [&'static str],
}

const CSV: FormatTraits = FormatTraits {
    extensions: &["csv"],
    magic: b"",
    records: Records::Delimited,
    // A field in quotes may hold a record delimiter: what ends a record is not known in the middle.
    parts: Parts::None,
    is_unloaded: true,
    level: 0,
    options: &[
        "COMPRESSION",
        "RECORD_DELIMITER",
        "FIELD_DELIMITER",
        "QUOTE",
        "ESCAPE",
        "SKIP_HEADER",
        "PARSE_HEADER",
        "COMMENT_PREFIX",
        "MISSING_FIELD_AS",
        "TRIM_SPACE",
        "NULL_IF",
        "NULL_DISPLAY",
        "ALLOW_QUOTED_NULLS",
        "NAN_DISPLAY",
        "EMPTY_FIELD_AS",
        "QUOTED_EMPTY_FIELD_AS",
        "ERROR_ON_COLUMN_COUNT_MISMATCH",
        "DECIMAL_SEPARATOR",
        "DATE_ORDER",
        "BINARY_FORMAT",
        "ENCODING",
        "ENCODING_ERROR_MODE",
        "OUTPUT_HEADER",
        "ESCAPE_FORMULAS",
        "QUOTE_STYLE",
        "EPOCH_UNIT",
    ],
};
const TSV: FormatTraits = FormatTraits {
    extensions: &["tsv", "tab"],
    parts: Parts::Lines,
    options: &[
        "COMPRESSION",
        "RECORD_DELIMITER",
        "FIELD_DELIMITER",
        "SKIP_HEADER",
        "PARSE_HEADER",
        "COMMENT_PREFIX",
        "MISSING_FIELD_AS",
        "TRIM_SPACE",
        "NULL_IF",
        "NULL_DISPLAY",
        "NAN_DISPLAY",
        "EMPTY_FIELD_AS",
        "ERROR_ON_COLUMN_COUNT_MISMATCH",
        "DECIMAL_SEPARATOR",
        "DATE_ORDER",
        "BINARY_FORMAT",
        "ENCODING",
        "ENCODING_ERROR_MODE",
        "OUTPUT_HEADER",
        "ESCAPE_FORMULAS",
        "EPOCH_UNIT",
    ],
    ..CSV
};
const NDJSON: FormatTraits = FormatTraits {
    extensions: &["ndjson", "jsonl"],
    magic: b"",
    records: Records::Json,
    parts: Parts::Lines,
    is_unloaded: true,
    level: 0,
    options: &[
        "COMPRESSION",
        "NULL_FIELD_AS",
        "MISSING_FIELD_AS",
        "NULL_IF",
        "ENCODING",
        "ENCODING_ERROR_MODE",
        "BINARY_FORMAT",
        "NAN_DISPLAY",
        "EPOCH_UNIT",
        "ERROR_ON_UNKNOWN_FIELD",
    ],
};
const JSON: FormatTraits =
    FormatTraits { extensions: &["json"], parts: Parts::None, is_unloaded: false, ..NDJSON };
const PARQUET: FormatTraits = FormatTraits {
    extensions: &["parquet", "pq"],
    magic: b"PAR1",
    records: Records::Columns,
    parts: Parts::Indexed,
    is_unloaded: true,
    level: 0,
    options: &["COMPRESSION", "MISSING_FIELD_AS", "NULL_IF", "USE_LOGIC_TYPE", "EPOCH_UNIT"],
};
const ORC: FormatTraits = FormatTraits {
    extensions: &["orc"],
    magic: b"ORC",
    is_unloaded: false,
    options: &["COMPRESSION", "MISSING_FIELD_AS", "EPOCH_UNIT"],
    ..PARQUET
};
const AVRO: FormatTraits = FormatTraits {
    extensions: &["avro"],
    magic: b"Obj\x01",
    parts: Parts::None,
    is_unloaded: false,
    ..PARQUET
};
const ARROW: FormatTraits = FormatTraits {
    extensions: &["arrow", "feather"],
    magic: b"ARROW1",
    is_unloaded: false,
    options: &["COMPRESSION", "MISSING_FIELD_AS", "NULL_IF", "EPOCH_UNIT"],
    ..PARQUET
};
const ARROW_STREAM: FormatTraits =
    FormatTraits { extensions: &["arrows"], magic: b"\xff\xff\xff\xff", parts: Parts::None, ..ARROW };

impl FormatKind {
    /// What is the same for all files of the format.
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
        }
    }

    /// The format that a path's extension stands for, one of compression left out.
    pub fn of_path(path: &str) -> Option<Self> {
        let mut extensions = path.rsplit('/').next()?.rsplit('.');
        let mut extension = extensions.next()?;
        if Compression::of_extension(extension) != Compression::None {
            extension = extensions.next()?;
        }
        // What is before the first point is a name.
        extensions.next()?;
        let extension = extension.to_ascii_lowercase();
        Self::ALL.iter().copied().find(|kind| kind.traits().extensions.contains(&extension.as_str()))
    }

    /// The format whose files begin with these bytes; none: it may be text.
    pub fn of_magic(bytes: &[u8]) -> Option<Self> {
        let begins = |kind: &Self| {
            let magic = kind.traits().magic;
            !magic.is_empty() && bytes.starts_with(magic)
        };
        Self::ALL.iter().copied().find(begins)
    }

    /// Whether files are text: decompressed, brought to UTF-8, and read record by record.
    pub fn is_text(self) -> bool {
        self.traits().records != Records::Columns
    }

    /// Whether records are delimited fields, which `$n` names.
    pub fn is_delimited(self) -> bool {
        self.traits().records == Records::Delimited
    }

    /// Whether records are JSON objects.
    pub fn is_json(self) -> bool {
        self.traits().records == Records::Json
    }

    /// What people count in a file: `line`, or `row` where there are no lines.
    pub fn unit(self) -> &'static str {
        if self.is_text() { "line" } else { "row" }
    }

    /// Whether files say their columns and the types of these.
    pub fn says_columns(self) -> bool {
        !self.is_text()
    }
}
