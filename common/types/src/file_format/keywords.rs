//! Option values as written in a statement, and the keywords that options accept.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// The value of an option as written in a statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OptionValue {
    /// A string literal, already unescaped.
    Text(String),
    /// A bare word or number, as written.
    Word(String),
    /// A parenthesised list of string literals or numbers.
    List(Vec<String>),
}

impl OptionValue {
    /// Whether the value is this keyword, in any case, quoted or not.
    pub fn is_word(&self, word: &str) -> bool {
        matches!(self, Self::Text(text) | Self::Word(text) if text.eq_ignore_ascii_case(word))
    }

    /// The value as a string.
    ///
    /// # Errors
    /// Names the option.
    pub fn as_text(&self, option: &str) -> Result<&str> {
        match self {
            Self::Text(text) | Self::Word(text) => Ok(text),
            Self::List(_) => Err(Error::invalid(format!("option {option} takes one value, not a list"))),
        }
    }

    /// The value as a boolean: `TRUE`/`FALSE` in any case, quoted or not.
    ///
    /// # Errors
    /// Names the option.
    pub fn as_bool(&self, option: &str) -> Result<bool> {
        match self.as_text(option)?.to_ascii_lowercase().as_str() {
            "true" => Ok(true),
            "false" => Ok(false),
            other => Err(Error::invalid(format!("option {option} is '{other}'; allowed: TRUE, FALSE"))),
        }
    }

    /// The value as a non-negative integer.
    ///
    /// # Errors
    /// Names the option.
    pub fn as_u64(&self, option: &str) -> Result<u64> {
        let text = self.as_text(option)?;
        text.parse().map_err(|_| {
            Error::invalid(format!("option {option} is '{text}'; expected a non-negative integer"))
        })
    }
}

macro_rules! keyword_enums {
    ($($(#[$doc:meta])* $name:ident { $($(#[$vdoc:meta])* $variant:ident = $text:literal $(| $alias:literal)*),* $(,)? })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum $name { $($(#[$vdoc])* $variant),* }

        impl $name {
            /// Every keyword, in the order in which messages list them.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            pub(super) const NAMES: &[&str] = &[$($text),*];

            /// The keyword as printed.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text),* }
            }

            /// Parses the keyword, ignoring case.
            ///
            /// # Errors
            /// Names the option and lists the allowed values.
            pub fn parse(option: &str, text: &str) -> Result<Self> {
                let upper = text.to_ascii_uppercase();
                match upper.as_str() {
                    $($text $(| $alias)* => Ok(Self::$variant),)*
                    _ => Err(Error::invalid(format!(
                        "option {option} is '{text}'; allowed: {}", Self::NAMES.join(", ")
                    ))),
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result { f.write_str(self.as_str()) }
        }
    )*};
}

keyword_enums! {
    /// The format family.
    FormatKind {
        /// Comma-separated values (RFC 4180 and its relatives).
        Csv = "CSV",
        /// Tab-separated values with backslash escapes.
        Tsv = "TSV" | "TEXT",
        /// One JSON object per line.
        Ndjson = "NDJSON",
        /// JSON objects, either in an array or concatenated. They may span lines.
        Json = "JSON",
        /// Apache Parquet.
        Parquet = "PARQUET",
        /// Apache ORC.
        Orc = "ORC",
        /// Apache Avro object container files.
        Avro = "AVRO",
        /// Arrow IPC files (Feather version 2).
        Arrow = "ARROW",
        /// Arrow IPC streams.
        ArrowStream = "ARROW_STREAM",
        /// One worksheet of an Excel workbook.
        Xlsx = "XLSX" | "EXCEL",
        /// Lines whose fields have fixed widths.
        FixedWidth = "FIXED_WIDTH",
        /// XML with one element per row.
        Xml = "XML",
    }
    /// How the bytes of a file are compressed.
    Compression {
        /// Determined by the file's content or extension.
        Auto = "AUTO",
        /// Uncompressed.
        None = "NONE",
        /// gzip (RFC 1952), including concatenated members.
        Gzip = "GZIP" | "GZ",
        /// bzip2.
        Bz2 = "BZ2" | "BZIP2",
        /// Brotli (RFC 7932).
        Brotli = "BROTLI" | "BR",
        /// Zstandard (RFC 8878).
        Zstd = "ZSTD" | "ZST",
        /// zlib (RFC 1950).
        Deflate = "DEFLATE" | "ZLIB",
        /// raw deflate (RFC 1951).
        RawDeflate = "RAW_DEFLATE",
        Xz = "XZ",
        /// A zip archive.
        Zip = "ZIP",
        /// LZ4 frames, or Hadoop's blocks.
        Lz4 = "LZ4",
        /// Framed Snappy, or Hadoop's blocks.
        Snappy = "SNAPPY",
    }
    /// EMPTY_FIELD_AS and QUOTED_EMPTY_FIELD_AS.
    EmptyFieldAs {
        Null = "NULL",
        /// '' for string columns, NULL for other columns.
        String = "STRING",
        /// The column's default.
        FieldDefault = "FIELD_DEFAULT",
    }
    /// NULL_FIELD_AS.
    NullFieldAs {
        Null = "NULL",
        /// The column's default.
        FieldDefault = "FIELD_DEFAULT",
    }
    /// MISSING_FIELD_AS.
    MissingFieldAs {
        /// An error for the row (NDJSON) or the file.
        Error = "ERROR",
        /// NULL (NDJSON only).
        Null = "NULL",
        /// The column's default.
        FieldDefault = "FIELD_DEFAULT",
    }
    /// DECIMAL_SEPARATOR: the character between the integer and fractional parts of a number.
    #[derive(Default)]
    DecimalSeparator {
        #[default]
        Point = ".",
        /// A comma, as spreadsheets write it in much of the world.
        Comma = ",",
    }
    /// DATE_ORDER: the order of year, month and day in dates that start with a day or a month.
    #[derive(Default)]
    DateOrder {
        /// Year, month, day: the only order that needs no option.
        #[default]
        Ymd = "YMD",
        /// Day, month, year.
        Dmy = "DMY",
        /// Month, day, year.
        Mdy = "MDY",
    }
    /// EPOCH_UNIT: the unit of numbers that are loaded into TIMESTAMP columns.
    #[derive(Default)]
    EpochUnit {
        /// Inferred for each column from the magnitude of its values.
        #[default]
        Auto = "AUTO",
        /// Seconds since 1970-01-01 UTC.
        Seconds = "SECONDS" | "SECOND" | "S",
        /// Milliseconds since 1970-01-01 UTC.
        Milliseconds = "MILLISECONDS" | "MILLISECOND" | "MS",
        /// Microseconds since 1970-01-01 UTC.
        Microseconds = "MICROSECONDS" | "MICROSECOND" | "US",
        /// Nanoseconds since 1970-01-01 UTC.
        Nanoseconds = "NANOSECONDS" | "NANOSECOND" | "NS",
    }
    /// BINARY_FORMAT.
    BinaryFormat {
        /// Hexadecimal digits.
        Hex = "HEX",
        /// base64 (RFC 4648, standard alphabet).
        Base64 = "BASE64",
    }
    /// ENCODING_ERROR_MODE.
    EncodingErrorMode {
        /// An invalid byte sequence is an error.
        Strict = "STRICT",
        /// An invalid byte sequence becomes U+FFFD.
        Replace = "REPLACE",
    }
    /// CHANGE_FORMAT: the producer of change files.
    ChangeFormat {
        Debezium = "DEBEZIUM",
        /// AWS Database Migration Service.
        Dms = "DMS",
        /// Google Datastream.
        Datastream = "DATASTREAM",
    }
    /// CHANGE_VERSION: the notation of two types in change files.
    ChangeVersion {
        /// Debezium's BIT is little-endian BINARY, and Datastream's TIME in Avro is microseconds. Only for tables that had these
        /// before 0.8.0.
        V1 = "1",
        V2 = "2",
    }
    /// QUOTE_STYLE (unload only).
    QuoteStyle {
        /// Quote only fields that need it.
        Necessary = "NECESSARY",
        /// Quote all fields.
        Always = "ALWAYS",
        /// Quote all fields except numbers.
        NonNumeric = "NON_NUMERIC",
        /// Quote no fields.
        Never = "NEVER",
    }
}

impl Compression {
    /// The codec that AUTO selects for a path.
    pub fn of_path(path: &str) -> Self {
        let name = path.rsplit('/').next().unwrap_or(path);
        name.rsplit_once('.').map_or(Self::None, |(_, extension)| Self::of_extension(extension))
    }

    /// The codec for an extension, given without its dot.
    pub fn of_extension(extension: &str) -> Self {
        match extension.to_ascii_lowercase().as_str() {
            "gz" | "gzip" | "tgz" => Self::Gzip,
            "bz2" | "tbz" | "tbz2" => Self::Bz2,
            "br" => Self::Brotli,
            "zst" | "zstd" | "tzst" => Self::Zstd,
            "xz" | "txz" => Self::Xz,
            "zl" => Self::Deflate,
            "deflate" => Self::RawDeflate,
            "zip" => Self::Zip,
            "lz4" => Self::Lz4,
            "snappy" | "sz" => Self::Snappy,
            _ => Self::None,
        }
    }

    /// The extension of files that are written with this codec, without its dot.
    pub fn extension(self) -> Option<&'static str> {
        Some(match self {
            Self::Auto | Self::None => return None,
            Self::Gzip => "gz",
            Self::Bz2 => "bz2",
            Self::Brotli => "br",
            Self::Zstd => "zst",
            Self::Xz => "xz",
            Self::Deflate => "zl",
            Self::RawDeflate => "deflate",
            Self::Zip => "zip",
            Self::Lz4 => "lz4",
            Self::Snappy => "snappy",
        })
    }

    /// The codec for a path, with AUTO resolved by its extension.
    pub fn resolve(self, path: &str) -> Self {
        if self == Self::Auto { Self::of_path(path) } else { self }
    }
}
