//! Writes one unload file under its hidden name.

use std::sync::Arc;

use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::TryFutureExt;
use stevedore_compute::text_output::text::TextEncoder;
use stevedore_storage::StoreWriter;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, Result};

use super::parquet::ParquetEncoder;
use super::{UnloadTarget, UnloadedFile};

/// Encoded bytes are sent to the store in pieces of at least this size.
const PIECE_BYTES: usize = 256 << 10;

/// Encodes rows into bytes.
enum Encoder {
    Text(Box<TextEncoder>),
    Parquet(Box<ParquetEncoder>),
}

impl Encoder {
    fn new(target: &UnloadTarget) -> Result<Self> {
        Ok(match target.format.kind {
            FormatKind::Parquet => Self::Parquet(Box::new(ParquetEncoder::new(target)?)),
            FormatKind::Csv | FormatKind::Tsv | FormatKind::Ndjson => {
                Self::Text(Box::new(TextEncoder::new(&target.format, &target.schema, &target.cast)?))
            }
            kind @ (FormatKind::Json
            | FormatKind::Xlsx
            | FormatKind::FixedWidth
            | FormatKind::Xml
            | FormatKind::Orc
            | FormatKind::Avro
            | FormatKind::Arrow
            | FormatKind::ArrowStream) => {
                return Err(Error::not_supported(format!("unloading as {kind}")));
            }
        })
    }

    fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        match self {
            Self::Text(encoder) => encoder.write(batch),
            Self::Parquet(encoder) => encoder.write(batch),
        }
    }

    /// The number of bytes ready to be taken.
    fn waiting(&self) -> usize {
        match self {
            Self::Text(encoder) => encoder.waiting(),
            Self::Parquet(encoder) => encoder.waiting(),
        }
    }

    /// An estimate of the bytes that would still be written if the file ended now.
    fn pending(&self) -> usize {
        match self {
            Self::Text(encoder) => encoder.waiting(),
            Self::Parquet(encoder) => encoder.pending(),
        }
    }

    fn take(&mut self) -> Vec<u8> {
        match self {
            Self::Text(encoder) => encoder.take(),
            Self::Parquet(encoder) => encoder.take(),
        }
    }

    fn finish(self) -> Result<Vec<u8>> {
        match self {
            Self::Text(encoder) => encoder.finish(),
            Self::Parquet(encoder) => encoder.finish(),
        }
    }
}

/// A file being written. Dropping it leaves nothing visible.
pub(super) struct OpenFile {
    target: Arc<UnloadTarget>,
    writer: StoreWriter,
    encoder: Option<Encoder>,
    hidden: String,
    name: String,
    rows: u64,
    written: u64,
    pending: u64,
}

impl OpenFile {
    pub(super) async fn create(target: &Arc<UnloadTarget>, hidden: String, name: String) -> Result<Self> {
        let writer = target.store.writer(&format!("{}{hidden}", target.folder)).await?;
        let encoder = Some(Encoder::new(target)?);
        Ok(Self { target: target.clone(), writer, encoder, hidden, name, rows: 0, written: 0, pending: 0 })
    }

    /// The approximate size so far.
    pub(super) fn bytes(&self) -> u64 {
        self.written + self.pending
    }

    fn encoder(&mut self) -> Result<Encoder> {
        self.encoder.take().ok_or_else(|| Error::internal("a file was written to after it had failed"))
    }

    /// Encodes off the core threads.
    pub(super) async fn write(&mut self, batch: RecordBatch) -> Result<()> {
        let mut encoder = self.encoder()?;
        self.rows += batch.num_rows() as u64;
        let (encoder, bytes) = self
            .target
            .resources
            .cpu
            .run(move || {
                encoder.write(&batch)?;
                let bytes = if encoder.waiting() >= PIECE_BYTES { encoder.take() } else { Vec::new() };
                Ok((encoder, bytes))
            })
            .await?;
        self.pending = encoder.pending() as u64;
        self.encoder = Some(encoder);
        self.send(bytes).await
    }

    async fn send(&mut self, bytes: Vec<u8>) -> Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        self.written += bytes.len() as u64;
        self.writer.write(Bytes::from(bytes)).await
    }

    /// Writes the end of the file. The result makes it durable.
    pub(super) async fn close(mut self) -> Result<impl Future<Output = Result<UnloadedFile>>> {
        let encoder = self.encoder()?;
        let bytes = self.target.resources.cpu.run(move || encoder.finish()).await?;
        self.send(bytes).await?;
        let file =
            UnloadedFile { hidden: self.hidden, name: self.name, rows: self.rows, bytes: self.written };
        Ok(self.writer.finish().map_ok(|()| file))
    }
}

/// The file extension, such as `csv`, `csv.gz` or `parquet`.
pub(super) fn extension(format: &FileFormat) -> String {
    let kind = format.kind.traits().extensions.first().copied().unwrap_or_default();
    match format.compression.extension() {
        Some(compression) if format.kind.is_text() => format!("{kind}.{compression}"),
        _ => kind.to_owned(),
    }
}
