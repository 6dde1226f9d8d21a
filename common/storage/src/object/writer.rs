//! Streaming writes to an object store.
//!
//! A small file is written with one request. A larger one is uploaded in parts, a few at a time, and becomes visible when all
//! parts are uploaded. An upload has at most 10,000 parts and the final size is unknown, so later parts are larger
//! if the store allows that.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayloadMut};
use stevedore_types::error::{Error, Result};
use tokio::task::JoinSet;

use super::super::backend::BackendWriter;
use super::super::failure::StoreLabel;

/// The size of the first parts. Smaller files are written with a single request.
const PART_BYTES: usize = 8 << 20;
/// The part size doubles after this many parts, which allows files of up to 8 TB.
const PARTS_OF_A_SIZE: usize = 1000;
/// Maximum bytes in flight, unless a single part is larger.
const BYTES_IN_FLIGHT: usize = 4 * PART_BYTES;
const MAX_PARTS: usize = 10_000;

#[derive(Debug, Clone, Copy)]
pub(super) enum PartSizes {
    Growing,
    /// Cloudflare R2 requires one size for all parts but the last.
    Equal,
}

impl PartSizes {
    pub(super) fn at(bucket_url: &str) -> Self {
        let is_r2 =
            |url: url::Url| url.domain().is_some_and(|host| host.ends_with(".r2.cloudflarestorage.com"));
        if bucket_url.parse().is_ok_and(is_r2) { Self::Equal } else { Self::Growing }
    }

    /// `None` if the store accepts no further part.
    fn bytes(self, part: usize) -> Option<usize> {
        match self {
            Self::Growing => Some(PART_BYTES << (part / PARTS_OF_A_SIZE).min(9)),
            Self::Equal => (part < MAX_PARTS).then_some(2 * PART_BYTES),
        }
    }
}

pub(super) struct ObjectWriter {
    store: Arc<dyn ObjectStore>,
    path: Path,
    name: String,
    label: StoreLabel,
    held: PutPayloadMut,
    /// Started when the first part is sent.
    upload: Option<Box<dyn MultipartUpload>>,
    sizes: PartSizes,
    parts: usize,
    sending: JoinSet<object_store::Result<()>>,
}

impl ObjectWriter {
    pub(super) fn new(
        store: Arc<dyn ObjectStore>,
        path: Path,
        name: &str,
        label: StoreLabel,
        sizes: PartSizes,
    ) -> Self {
        Self {
            store,
            path,
            name: name.to_owned(),
            label,
            held: PutPayloadMut::new(),
            upload: None,
            sizes,
            parts: 0,
            sending: JoinSet::new(),
        }
    }

    /// Waits until no more than `most` parts are in flight.
    async fn wait(&mut self, most: usize) -> Result<()> {
        while self.sending.len() > most {
            match self.sending.join_next().await {
                Some(Ok(sent)) => self.label.ok(sent, &self.name)?,
                Some(Err(ended)) => {
                    return Err(Error::internal(format!("a part of '{}' was not sent: {ended}", self.name)));
                }
                None => {}
            }
        }
        Ok(())
    }

    async fn send_part(&mut self) -> Result<()> {
        self.wait((BYTES_IN_FLIGHT / self.held.content_length().max(1)).max(1) - 1).await?;
        let upload = match &mut self.upload {
            Some(upload) => upload,
            None => {
                let begun = self.store.put_multipart(&self.path).await;
                self.upload.insert(self.label.ok(begun, &self.name)?)
            }
        };
        self.sending.spawn(upload.put_part(std::mem::take(&mut self.held).freeze()));
        self.parts += 1;
        Ok(())
    }
}

#[async_trait]
impl BackendWriter for ObjectWriter {
    async fn write(&mut self, mut bytes: Bytes) -> Result<()> {
        while !bytes.is_empty() {
            let part_bytes = self.sizes.bytes(self.parts).ok_or_else(|| {
                Error::invalid(format!(
                    "'{}' needs more than {MAX_PARTS} parts in {}",
                    self.name, self.label.place
                ))
                .hint("write several smaller files")
            })?;
            let room = part_bytes - self.held.content_length();
            self.held.push(bytes.split_to(room.min(bytes.len())));
            if self.held.content_length() == part_bytes {
                self.send_part().await?;
            }
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result<()> {
        if self.upload.is_none() {
            let put = self.store.put(&self.path, std::mem::take(&mut self.held).freeze()).await;
            return self.label.ok(put, &self.name).map(|_| ());
        }
        if self.held.content_length() > 0 {
            self.send_part().await?;
        }
        self.wait(0).await?;
        match &mut self.upload {
            Some(upload) => self.label.ok(upload.complete().await, &self.name).map(|_| ()),
            None => Err(Error::internal("an upload ended before it was started")),
        }
    }

    async fn abort(&mut self) -> Result<()> {
        self.sending.shutdown().await;
        match &mut self.upload {
            Some(upload) => self.label.ok(upload.abort().await, &self.name),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_grow_so_that_any_file_fits() {
        let part_bytes = |part| PartSizes::at("https://s3.example.test/b").bytes(part).unwrap_or_default();
        assert_eq!([0, 999, 1000, 9999].map(part_bytes), [8 << 20, 8 << 20, 16 << 20, 4 << 30]);
        assert!((0..10_000).map(part_bytes).sum::<usize>() > 7 << 40);
    }

    #[test]
    fn r2_gets_equal_parts() {
        let sizes = PartSizes::at("https://account.eu.r2.cloudflarestorage.com/b");
        assert_eq!([0, 9999, 10_000].map(|part| sizes.bytes(part)), [Some(16 << 20), Some(16 << 20), None]);
    }
}
