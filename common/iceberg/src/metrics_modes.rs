//! The `write.metadata.metrics.*` table properties, which limit what manifests reveal about each column.
//!
//! Invalid values are ignored, as in Java's Iceberg.

use std::collections::HashMap;

use iceberg::spec::Schema;

const DEFAULT: &str = "write.metadata.metrics.default";
const COLUMN_PREFIX: &str = "write.metadata.metrics.column.";
const MAX_INFERRED: &str = "write.metadata.metrics.max-inferred-column-defaults";
const DEFAULT_MAX_INFERRED: usize = 100;
const INFERRED_MODE: MetricsMode = MetricsMode::Truncate(16);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricsMode {
    None,
    /// Sizes and counts, but no bounds.
    Counts,
    /// Also bounds, of at most this many characters or bytes.
    Truncate(usize),
    /// Also bounds, which readers may take for actual values.
    Full,
}

impl MetricsMode {
    fn parse(text: &str) -> Option<Self> {
        match text.trim().to_ascii_lowercase().as_str() {
            "none" => Some(Self::None),
            "counts" => Some(Self::Counts),
            "full" => Some(Self::Full),
            other => {
                let length = other.strip_circumfix("truncate(", ')')?.parse().ok()?;
                (length > 0).then_some(Self::Truncate(length))
            }
        }
    }

    /// The maximum length of a bound, if bounds are allowed.
    pub fn bound_length(self) -> Option<usize> {
        match self {
            Self::None | Self::Counts => None,
            Self::Truncate(length) => Some(length),
            Self::Full => Some(usize::MAX),
        }
    }
}

/// The modes that a table's properties set.
#[derive(Debug, Clone, Default)]
pub struct MetricsModes {
    default: Option<MetricsMode>,
    max_inferred: Option<usize>,
    by_field_id: HashMap<i32, MetricsMode>,
}

impl MetricsModes {
    pub fn new(properties: &HashMap<String, String>, schema: &Schema) -> Self {
        let of_column =
            |(key, mode): (&String, &String)| Some((field_id(key, schema)?, MetricsMode::parse(mode)?));
        Self {
            default: properties.get(DEFAULT).map(|mode| MetricsMode::parse(mode).unwrap_or(INFERRED_MODE)),
            max_inferred: properties.get(MAX_INFERRED).and_then(|count| count.parse().ok()),
            by_field_id: properties.iter().filter_map(of_column).collect(),
        }
    }

    /// `position` counts the table's primitive fields, from 0.
    pub fn of_field(&self, id: i32, position: usize) -> MetricsMode {
        let is_inferred = position < self.max_inferred.unwrap_or(DEFAULT_MAX_INFERRED);
        let inferred = if is_inferred { INFERRED_MODE } else { MetricsMode::None };
        self.by_field_id.get(&id).copied().or(self.default).unwrap_or(inferred)
    }

    /// The mode of the [bounds on row sources](crate::source_bounds).
    pub fn of_sources(&self) -> MetricsMode {
        self.default.unwrap_or(MetricsMode::Full)
    }
}

fn field_id(property: &str, schema: &Schema) -> Option<i32> {
    schema.field_id_by_name(property.strip_prefix(COLUMN_PREFIX)?)
}
