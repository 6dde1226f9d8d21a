//! The column layout of a file, and the writer for one column of one row group.

use std::fmt;
use std::ops::Range;

use arrow::array::{ArrayRef, new_empty_array};
use arrow::datatypes::{DataType, FieldRef, SchemaRef};
use parquet::arrow::ArrowSchemaConverter;
use parquet::arrow::arrow_writer::{ArrowColumnWriter, compute_leaves};
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::schema::types::{ColumnDescPtr, SchemaDescriptor};
use stevedore_decode::parquet::EncodedChunk;
use stevedore_types::{Error, Result};

use crate::compress::ZSTD_LEVEL;
use crate::consecutive;
use crate::leaf::LeafWriter;
use crate::levels::Leaf;
use crate::library::leaf_writers;
use crate::pages::{Pages, PendingPage};
use crate::sample::{Choices, LeafEncoding};

/// The total size of the open pages of all columns, subject to the minimum and maximum page size.
const OPEN_PAGES_BYTES: usize = 8 << 20;
const MIN_PAGE_BYTES: usize = 64 << 10;
/// The library keeps a compressor for each leaf and does not count its memory, which grows with the pages up to this size.
const COMPRESSOR_BYTES: usize = 512 << 10;

/// The limit on string and binary bounds in columns with long bounds.
const LONG_BOUND_BYTES: usize = 1 << 10;

/// How pages are written.
#[derive(Debug, Clone, Copy)]
pub struct PageOptions {
    /// Use only encodings that satisfy [`is_compatible`].
    pub compatible: bool,
    /// Compress with zstd. Otherwise pages are uncompressed.
    pub compressed: bool,
}

/// Whether every reader supports an encoding. These are the encodings of the first Parquet writers.
pub fn is_compatible(encoding: Encoding) -> bool {
    #[expect(deprecated, reason = "old writers name it for their levels")]
    let levels = encoding == Encoding::BIT_PACKED;
    levels
        || matches!(
            encoding,
            Encoding::PLAIN | Encoding::RLE | Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY
        )
}

/// Whether `values` is a dictionary-encoded form of a string column that writers accept directly.
pub fn is_text_in_dictionary(values: &DataType, column: &DataType) -> bool {
    matches!((values, column), (DataType::Dictionary(keys, entries), DataType::Utf8) if **keys == DataType::UInt32 && **entries == *column)
}

/// The columns of a file and their write options.
#[derive(Debug)]
pub struct FileLayout {
    schema: SchemaRef,
    parquet_schema: SchemaDescriptor,
    /// The leaves of each column.
    leaves: Vec<Vec<ColumnDescPtr>>,
    choices: Vec<Choices>,
    /// The column that is always delta-encoded.
    counter: Option<usize>,
    /// For each column, the limit on its bounds if it is not the default.
    bound_bytes: Vec<Option<usize>>,
    compatible: bool,
    compression: Compression,
}

impl FileLayout {
    /// # Errors
    /// Returns an unsupported error for columns that Parquet cannot store.
    pub fn new(schema: SchemaRef, options: PageOptions) -> Result<Self> {
        let parquet_schema = ArrowSchemaConverter::new().convert(&schema).map_err(unsupported)?;
        Self::with_parquet_schema(schema, parquet_schema, options)
    }

    /// For files whose leaves have different physical types or annotations than the Parquet library would choose.
    ///
    /// # Errors
    /// Returns an internal error if the schemas have different numbers of columns.
    pub fn with_parquet_schema(
        schema: SchemaRef,
        parquet_schema: SchemaDescriptor,
        options: PageOptions,
    ) -> Result<Self> {
        if parquet_schema.root_schema().get_fields().len() != schema.fields().len() {
            return Err(Error::internal("the Arrow and Parquet schemas of a file have different columns"));
        }
        let mut leaves = vec![Vec::new(); schema.fields().len()];
        for (place, leaf) in parquet_schema.columns().iter().enumerate() {
            leaves[parquet_schema.get_column_root_idx(place)].push(leaf.clone());
        }
        let compression = match options.compressed {
            true => Compression::ZSTD(ZstdLevel::try_new(ZSTD_LEVEL).map_err(unsupported)?),
            false => Compression::UNCOMPRESSED,
        };
        let choices = leaves.iter().map(|_| Choices::default()).collect();
        Ok(Self {
            bound_bytes: vec![None; leaves.len()],
            schema,
            parquet_schema,
            leaves,
            choices,
            counter: None,
            compatible: options.compatible,
            compression,
        })
    }

    /// Declares an INT64 column of mostly consecutive values. It is delta-encoded regardless of samples and options.
    #[must_use]
    pub fn with_counter(self, column: usize) -> Self {
        Self { counter: Some(column), ..self }
    }

    /// Keeps longer strings whole in the statistics of the columns that have these leaves.
    #[must_use]
    pub fn with_long_bounds(mut self, leaves: impl Iterator<Item = usize>) -> Self {
        for leaf in leaves {
            self.bound_bytes[self.parquet_schema.get_column_root_idx(leaf)] = Some(LONG_BOUND_BYTES);
        }
        self
    }

    /// Encodes consecutive values as a whole chunk of the [counter](Self::with_counter) column, at no cost per value.
    ///
    /// # Errors
    /// Returns an internal error if the file has no such column.
    pub fn counter_chunk(&self, values: Range<i64>) -> Result<EncodedChunk> {
        let column = self.counter.ok_or_else(|| Error::internal("the file has no counter column"))?;
        consecutive::chunk(&self.leaves[column][0], values, Pages::new(self.compression))
            .map_err(|e| failed(&self.schema.fields()[column], &e))
    }

    /// The Arrow schema that writers accept.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The schema of a file that the chunks can be appended to.
    pub fn parquet_schema(&self) -> &SchemaDescriptor {
        &self.parquet_schema
    }

    /// Starts the chunks of a column, with encodings chosen from `sample`. The sample is not written.
    ///
    /// # Errors
    /// Returns an internal error if the file has no such column.
    pub fn begin(&self, column: usize, sample: &[ArrayRef]) -> Result<ColumnWriter> {
        let missing = || Error::internal(format!("the file has no column {column}"));
        let field = self.schema.fields().get(column).ok_or_else(missing)?.clone();
        let leaves = &self.leaves[column];
        let encodings = match self.counter == Some(column) {
            true => vec![LeafEncoding::Delta],
            false => self.choices[column].choose(sample, self.compatible),
        };
        let bound_bytes = self.bound_bytes[column];
        let leaves = match self.own_writers(column, &encodings) {
            Some(writers) => Leaves::Own(writers),
            None => {
                let stored = &self.parquet_schema.root_schema().get_fields()[column];
                let writers =
                    leaf_writers(&field, stored, leaves.iter().zip(encodings), self.compression, bound_bytes);
                Leaves::Library(writers.map_err(|e| failed(&field, &e))?)
            }
        };
        Ok(ColumnWriter { field, leaves })
    }

    /// Returns `None` if any leaf of the column needs the library.
    fn own_writers(&self, column: usize, encodings: &[LeafEncoding]) -> Option<Vec<LeafWriter>> {
        let (field, stored) = (self.schema.field(column), &self.leaves[column]);
        let empty = new_empty_array(field.data_type());
        let leaves = Leaf::all(field, empty.as_ref()).ok()?;
        if leaves.len() != stored.len() || encodings.len() != stored.len() {
            return None;
        }
        let page_bytes = (OPEN_PAGES_BYTES / self.parquet_schema.num_columns().max(1)).max(MIN_PAGE_BYTES);
        let writers = leaves.iter().zip(stored).zip(encodings).map(|((leaf, stored), encoding)| {
            let (ty, pages) = (leaf.values.data_type(), Pages::new(self.compression));
            LeafWriter::new(ty, stored, *encoding, pages, page_bytes, self.bound_bytes[column])
                .filter(|_| leaf.is_flat() || leaf.has_levels_of(stored))
        });
        writers.collect()
    }
}

/// Encodes one column of one row group. CPU-bound.
pub struct ColumnWriter {
    field: FieldRef,
    leaves: Leaves,
}

enum Leaves {
    Own(Vec<LeafWriter>),
    Library(Vec<ArrowColumnWriter>),
}

impl fmt::Debug for ColumnWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ColumnWriter({})", self.field.name())
    }
}

impl ColumnWriter {
    /// Writes the next values. They must have the column's type or satisfy [`is_text_in_dictionary`].
    ///
    /// # Errors
    /// Returns an internal error for values that do not match the column.
    pub fn write(&mut self, array: &ArrayRef) -> Result<()> {
        let written = match &mut self.leaves {
            Leaves::Own(writers) => Leaf::all(&self.field, array.as_ref()).and_then(|leaves| {
                writers.iter_mut().zip(&leaves).try_for_each(|(writer, leaf)| writer.write(leaf, array.len()))
            }),
            Leaves::Library(writers) => compute_leaves(&self.field, array).and_then(|leaves| {
                writers.iter_mut().zip(&leaves).try_for_each(|(writer, leaf)| writer.write(leaf))
            }),
        };
        written.map_err(|e| failed(&self.field, &e))
    }

    /// From now on, large pages of text wait for [`Self::take_pending`], so that other threads can compress them.
    pub fn defer_compression(&mut self) {
        self.pages().for_each(Pages::defer_compression);
    }

    /// Updates the sizes with the pending pages that have been compressed.
    pub fn collect_compressed(&mut self) {
        self.pages().for_each(Pages::collect_compressed);
    }

    /// Returns the new pages that wait to be compressed.
    pub fn take_pending(&mut self) -> Vec<PendingPage> {
        self.pages().flat_map(Pages::take_pending).collect()
    }

    fn pages(&mut self) -> impl Iterator<Item = &mut Pages> {
        let writers = match &mut self.leaves {
            Leaves::Own(writers) => writers.as_mut_slice(),
            Leaves::Library(_) => &mut [],
        };
        writers.iter_mut().map(|writer| &mut writer.pages)
    }

    /// The approximate size in the file of the values written so far.
    pub fn encoded_bytes(&self) -> usize {
        match &self.leaves {
            Leaves::Own(writers) => writers.iter().map(LeafWriter::encoded_bytes).sum(),
            Leaves::Library(writers) => {
                writers.iter().map(ArrowColumnWriter::get_estimated_total_bytes).sum()
            }
        }
    }

    /// The memory used by the values written so far.
    pub fn memory_bytes(&self) -> usize {
        match &self.leaves {
            Leaves::Own(writers) => writers.iter().map(LeafWriter::memory_bytes).sum(),
            Leaves::Library(writers) => {
                let sizes = writers.iter().map(ArrowColumnWriter::memory_size);
                sizes.map(|bytes| bytes + bytes.min(COMPRESSOR_BYTES)).sum()
            }
        }
    }

    /// Finishes the column and returns its chunks in leaf order.
    ///
    /// # Errors
    /// Returns an internal error if a page cannot be written.
    pub fn finish(self) -> Result<Vec<EncodedChunk>> {
        let chunks: Result<_, ParquetError> = match self.leaves {
            Leaves::Own(writers) => writers.into_iter().map(LeafWriter::finish).collect(),
            Leaves::Library(writers) => writers
                .into_iter()
                .map(|writer| Ok(EncodedChunk::Library(Box::new(writer.close()?))))
                .collect(),
        };
        chunks.map_err(|e| failed(&self.field, &e))
    }
}

fn unsupported(error: ParquetError) -> Error {
    Error::not_supported(format!("these columns in Parquet: {error}"))
}

fn failed(field: &FieldRef, error: &ParquetError) -> Error {
    Error::internal(format!("encoding column '{}' as Parquet: {error}", field.name()))
}
