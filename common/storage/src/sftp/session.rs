//! The requests of an SFTP session. Paths start at the server's root, without a leading slash.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::FuturesUnordered;
use russh::ChannelMsg;
use russh_sftp::client::error::Error as SftpError;
use russh_sftp::client::{Config, RawSftpSession};
use russh_sftp::extensions::LIMITS;
use russh_sftp::protocol::{File, FileAttributes, Handle, OpenFlags, SftpHandle, StatusCode};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::location::directory_of;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::Semaphore;

use super::account::Account;
use super::relay::{MAX_PACKET_BYTES, with_plain_packets};
use super::transport::Transport;
use crate::failure::changed;

/// The size of a read that every server supports.
const MIN_BLOCK_BYTES: u64 = 32 << 10;
const MAX_BLOCK_BYTES: u64 = 128 << 10;
const MAX_BYTES_IN_FLIGHT: u64 = 8 << 20;
/// A response may queue behind all the bytes in flight. Keepalives detect a dead connection sooner.
const REQUEST_TIMEOUT_SECONDS: u64 = 300;

pub(super) struct Session {
    raw: RawSftpSession,
    endpoint: String,
    block_bytes: usize,
    blocks_in_flight: Semaphore,
    is_broken: AtomicBool,
}

impl Session {
    pub(super) async fn start(transport: &Transport, account: &Account) -> Result<Self> {
        let mut channel =
            transport.ssh.channel_open_session().await.map_err(|e| account.connection_error(e))?;
        channel.request_subsystem(true, "sftp").await.map_err(|e| account.connection_error(e))?;
        loop {
            match channel.wait().await {
                Some(ChannelMsg::Success) => break,
                Some(ChannelMsg::Failure) | None => {
                    return Err(account.connection_error("the server did not start SFTP"));
                }
                Some(_) => {}
            }
        }
        let config = Config {
            request_timeout_secs: REQUEST_TIMEOUT_SECONDS,
            max_packet_len: MAX_PACKET_BYTES,
            ..Config::default()
        };
        let raw = RawSftpSession::new_with_config(with_plain_packets(channel.into_stream()), config);
        let version = raw.init().await.map_err(|e| account.connection_error(e))?;
        let mut block_bytes = MIN_BLOCK_BYTES;
        if version.extensions.contains_key(LIMITS)
            && let Ok(limits) = raw.limits().await
        {
            block_bytes = limits.max_read_len.clamp(MIN_BLOCK_BYTES, MAX_BLOCK_BYTES);
        }
        Ok(Self {
            raw,
            endpoint: account.endpoint.clone(),
            block_bytes: block_bytes as usize,
            blocks_in_flight: Semaphore::new((MAX_BYTES_IN_FLIGHT / block_bytes) as usize),
            is_broken: AtomicBool::new(false),
        })
    }

    pub(super) fn is_broken(&self) -> bool {
        self.is_broken.load(Ordering::Relaxed)
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.endpoint)
    }

    /// Follows links.
    pub(super) async fn attributes(&self, path: &str) -> Result<FileAttributes> {
        let response = self.raw.stat(absolute(path)).await;
        Ok(response.map_err(|e| self.explain(e, "access", path))?.attrs)
    }

    pub(super) async fn version(&self, path: &str) -> Result<FileVersion> {
        let attributes = self.attributes(path).await?;
        if attributes.file_type().is_dir() {
            return Err(Error::not_found(format!("'{}' is a directory, not a file", self.url(path))));
        }
        self.version_from(&attributes, path)
    }

    pub(super) fn version_from(&self, attributes: &FileAttributes, path: &str) -> Result<FileVersion> {
        let (Some(size), Some(seconds)) = (attributes.size, attributes.mtime) else {
            let url = self.url(path);
            return Err(Error::not_supported(format!(
                "'{url}', whose size or modification time the server does not report"
            )));
        };
        Ok(FileVersion { size, etag: None, version: None, last_modified_ms: i64::from(seconds) * 1_000 })
    }

    /// Reads a range with concurrent requests, and then checks that the file still has its version.
    pub(super) async fn read(&self, file: &FileEntry, range: Range<u64>) -> Result<Bytes> {
        let path = &file.path;
        let opened = self.raw.open(absolute(path), OpenFlags::READ, FileAttributes::empty()).await;
        let handle = opened.map_err(|e| self.explain(e, "read", path))?.handle;
        let mut bytes = vec![0; (range.end - range.start) as usize];
        let blocks = FuturesUnordered::new();
        for (block, offset) in bytes.chunks_mut(self.block_bytes).zip(range.step_by(self.block_bytes)) {
            blocks.push(self.read_block(&handle, path, offset, block));
        }
        let filled = blocks.try_collect::<()>().await;
        let (version, _) = tokio::join!(self.version(path), self.raw.close(&handle));
        filled?;
        if version?.same_content(&file.version) { Ok(bytes.into()) } else { Err(changed(path)) }
    }

    async fn read_block(&self, handle: &SftpHandle, path: &str, offset: u64, block: &mut [u8]) -> Result<()> {
        // The semaphore is never closed.
        let _permit = self.blocks_in_flight.acquire().await;
        let mut filled = 0;
        // A server may return fewer bytes than were requested.
        while filled < block.len() {
            let missing = block.len() - filled;
            let data = match self.raw.read(handle, offset + filled as u64, missing as u32).await {
                Ok(response) if (1..=missing).contains(&response.data.len()) => response.data,
                Ok(_) => return Err(self.explain(SftpError::UnexpectedPacket, "read", path)),
                Err(error) if is_end(&error) => return Err(changed(path)),
                Err(error) => return Err(self.explain(error, "read", path)),
            };
            block[filled..filled + data.len()].copy_from_slice(&data);
            filled += data.len();
        }
        Ok(())
    }

    /// A missing directory is empty.
    pub(super) async fn visit_directory(
        &self,
        path: &str,
        mut visit: impl FnMut(File) -> Result<()>,
    ) -> Result<()> {
        let opened = self.raw.opendir(absolute(path)).await.map_err(|e| self.explain(e, "list", path));
        let Some(Handle { handle, .. }) = if_exists(opened)? else { return Ok(()) };
        let mut result = Ok(());
        while result.is_ok() {
            result = match self.raw.readdir(&handle).await {
                Ok(page) if page.files.is_empty() => break,
                Ok(page) => page.files.into_iter().try_for_each(&mut visit),
                Err(error) if is_end(&error) => break,
                Err(error) => Err(self.explain(error, "list", path)),
            };
        }
        let _ = self.raw.close(handle).await;
        // Some servers open any directory.
        if_exists(result).map(drop)
    }

    pub(super) async fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.raw
            .rename(absolute(from), absolute(to))
            .await
            .map(drop)
            .map_err(|e| self.explain(e, "rename", from))
    }

    /// Creates a directory and its parents, where they are missing.
    pub(super) async fn create_directories(&self, path: &str) -> Result<()> {
        let mut missing = Vec::new();
        let mut directory = path.trim_end_matches('/');
        while !directory.is_empty() && if_exists(self.attributes(directory).await)?.is_none() {
            missing.push(directory);
            directory = directory_of(directory).trim_end_matches('/');
        }
        for directory in missing.into_iter().rev() {
            if let Err(error) = self.raw.mkdir(absolute(directory), FileAttributes::empty()).await {
                let error = self.explain(error, "create", directory);
                // Another operation may have created it.
                if self.is_broken() || self.attributes(directory).await.is_err() {
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// A missing file is not an error.
    pub(super) async fn remove(&self, path: &str) -> Result<()> {
        if_exists(self.raw.remove(absolute(path)).await.map_err(|e| self.explain(e, "delete", path)))
            .map(drop)
    }

    /// Anything but a status from the server also marks the session as broken.
    fn explain(&self, error: SftpError, verb: &str, path: &str) -> Error {
        let message = |cause: &str| format!("cannot {verb} '{}': {cause}", self.url(path));
        let SftpError::Status(status) = error else {
            self.is_broken.store(true, Ordering::Relaxed);
            let cause = match error {
                SftpError::Timeout => "the server did not respond",
                SftpError::UnexpectedPacket => "the server's response is invalid",
                _ => "the connection was lost",
            };
            return Error::storage(message(cause)).retryable(true);
        };
        match status.status_code {
            StatusCode::NoSuchFile if path.contains(char::REPLACEMENT_CHARACTER) => {
                Error::new(ErrorKind::Unsupported, message("its name is not UTF-8"))
                    .hint("rename it on the server")
            }
            StatusCode::NoSuchFile => Error::not_found(message("it does not exist")),
            StatusCode::PermissionDenied => Error::denied(message("permission denied")),
            code => Error::storage(message(&format!("{code} ({:.200})", status.error_message))),
        }
    }
}

fn absolute(path: &str) -> String {
    format!("/{}", path.trim_end_matches('/'))
}

fn is_end(error: &SftpError) -> bool {
    matches!(error, SftpError::Status(status) if status.status_code == StatusCode::Eof)
}

pub(super) fn if_exists<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
