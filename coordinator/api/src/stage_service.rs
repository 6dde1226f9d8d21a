//! StageService on the client port: uploads and downloads of staged files.
//!
//! Implements the server side of PUT and GET. Bytes are streamed in chunks between the client and the store and never decoded.
//! The number of concurrent transfers is limited, so that memory stays bounded. A file becomes visible only after it has been
//! received completely and its checksum matches.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use sha2::{Digest, Sha256};
use stevedore_cluster::security::audit::Entry;
use stevedore_engine::Engine;
use stevedore_proto::v1;
use stevedore_proto::v1::download_stage_file_response::Part as DownloadPart;
use stevedore_proto::v1::stage_service_server::StageService;
use stevedore_proto::v1::upload_stage_file_request::Part as UploadPart;
use stevedore_status::status_of;
use stevedore_storage::ReadAhead;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, ErrorKind, Result};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status, Streaming};

use crate::auth::caller_of;
use crate::session_store::SessionStore;
use crate::sessions::Sessions;
use crate::transfers::{Transfers, next_piece};

/// The size of a download message.
const MESSAGE_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub struct StageFiles {
    engine: Arc<Engine>,
    sessions: SessionStore,
    transfers: Arc<Transfers>,
}

fn missing(what: &str) -> Error {
    Error::invalid(format!("the request specifies no {what}"))
}

fn file_message(name: &str, version: &FileVersion, sha256: Vec<u8>) -> v1::StageFile {
    v1::StageFile {
        path: name.to_owned(),
        size: version.size,
        etag: version.etag.clone().unwrap_or_default(),
        version: version.version.clone().unwrap_or_default(),
        last_modified_ms: version.last_modified_ms,
        sha256,
    }
}

fn version_of(file: &v1::StageFile) -> FileVersion {
    let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    FileVersion {
        size: file.size,
        etag: given(&file.etag),
        version: given(&file.version),
        last_modified_ms: file.last_modified_ms,
    }
}

impl StageFiles {
    pub fn new(engine: Arc<Engine>, sessions: Arc<Sessions>) -> Self {
        let sessions = SessionStore::new(engine.clone(), sessions);
        Self { engine, sessions, transfers: Arc::default() }
    }

    /// Begins the audit log entry of a call.
    fn entry(&self, extensions: &Extensions, action: &str) -> Entry {
        let mut entry = self.engine.audit().begin(caller_of(extensions).user());
        entry.action(action);
        entry
    }

    async fn resolve_location(
        &self,
        (metadata, extensions): (&MetadataMap, &Extensions),
        at: Option<&v1::StagePath>,
        pattern: Option<String>,
        privilege: Privilege,
        entry: &mut Entry,
    ) -> Result<ResolvedSource> {
        let at = at.ok_or_else(|| missing("file"))?;
        let (session, _) = self.sessions.resume(metadata, &caller_of(extensions)).await?;
        let who = session.who();
        entry.touch("file", &format!("@{}/{}", at.stage, at.path));
        self.engine
            .listings
            .place_in_stage((&session.user, &who), &at.stage, &at.path, pattern, privilege, entry)
            .await
    }

    async fn describe(
        &self,
        source: &ResolvedSource,
        with_sha256: bool,
        extensions: &Extensions,
    ) -> Result<v1::StageFile> {
        let FileEntry { path, version } = source.store.head(source.file()?).await?;
        let mut sha256 = Vec::new();
        if with_sha256 {
            let _transfer = self.transfers.begin(caller_of(extensions).user()).await;
            let mut hash = Sha256::new();
            let file = source.store.open(&path, &version).await?;
            let mut bytes = file.chunks(0..version.size, ReadAhead::default());
            while let Some(piece) = bytes.try_next().await? {
                hash.update(&piece);
            }
            sha256 = hash.finalize().to_vec();
        }
        Ok(file_message(source.name_of(&path), &version, sha256))
    }

    async fn upload(
        &self,
        request: Request<Streaming<v1::UploadStageFileRequest>>,
        entry: &mut Entry,
    ) -> Result<v1::StageFile> {
        let (metadata, extensions, mut parts) = request.into_parts();
        let broken = |status: Status| stevedore_status::error_of_status(&status).context("receiving a file");
        let first = parts.message().await.map_err(broken)?.and_then(|message| message.part);
        let Some(UploadPart::File(at)) = first else { return Err(missing("file")) };
        let call = (&metadata, &extensions);
        let source = self.resolve_location(call, Some(&at), None, Privilege::Write, entry).await?;
        let path = source.file()?.to_owned();
        let _transfer = self.transfers.begin(caller_of(&extensions).user()).await;
        let mut writer = source.store.writer(&path).await?;
        let received = async {
            let mut hash = Sha256::new();
            let mut size = 0u64;
            loop {
                match next_piece(parts.message()).await?.map_err(broken)?.and_then(|message| message.part) {
                    Some(UploadPart::Data(data)) => {
                        size += data.len() as u64;
                        hash.update(&data);
                        writer.write(Bytes::from(data)).await?;
                    }
                    Some(UploadPart::End(end)) => {
                        let sha256 = hash.finalize().to_vec();
                        if end.size != size || end.sha256 != sha256 {
                            return Err(Error::bad_data(format!(
                                "file '{}' was corrupted in transit: received {size} of {} bytes, or the \
                                 checksum does not match",
                                at.path, end.size
                            ))
                            .retryable(true));
                        }
                        return Ok(sha256);
                    }
                    Some(UploadPart::File(_)) => {
                        return Err(Error::invalid("an upload must contain exactly one file"));
                    }
                    None => {
                        return Err(Error::unavailable(format!(
                            "file '{}' was not received completely",
                            at.path
                        )));
                    }
                }
            }
        };
        match received.await {
            Ok(sha256) => {
                writer.finish().await?;
                let entry = source.store.head(&path).await?;
                Ok(file_message(source.name_of(&path), &entry.version, sha256))
            }
            Err(error) => {
                if let Err(left) = writer.abort().await {
                    tracing::debug!(path, %left, "failed to clean up an unfinished upload");
                }
                Err(error)
            }
        }
    }

    async fn download(
        &self,
        request: Request<v1::DownloadStageFileRequest>,
        entry: &mut Entry,
    ) -> Result<BoxStream<'static, Result<v1::DownloadStageFileResponse>>> {
        let (metadata, extensions, request) = request.into_parts();
        let file = request.file.ok_or_else(|| missing("file"))?;
        let stage = request.location.ok_or_else(|| missing("stage"))?.stage;
        let at = v1::StagePath { stage, path: file.path.clone() };
        let call = (&metadata, &extensions);
        let source = self.resolve_location(call, Some(&at), None, Privilege::Read, entry).await?;
        let version = version_of(&file);
        if request.offset > version.size {
            return Err(Error::invalid(format!("offset {} is beyond the end of the file", request.offset)));
        }
        let pinned = source.store.open(source.file()?, &version).await?;
        let transfer = self.transfers.begin(caller_of(&extensions).user()).await;
        let mut bytes = pinned.chunks(request.offset..version.size, ReadAhead::default());
        Ok(async_stream::try_stream! {
            let _transfer = transfer;
            let mut hash = Sha256::new();
            let mut size = 0;
            while let Some(piece) = bytes.try_next().await? {
                hash.update(&piece);
                size += piece.len() as u64;
                for part in piece.chunks(MESSAGE_BYTES) {
                    yield v1::DownloadStageFileResponse { part: Some(DownloadPart::Data(part.to_vec())) };
                }
            }
            let end = v1::TransferEnd { size, sha256: hash.finalize().to_vec() };
            yield v1::DownloadStageFileResponse { part: Some(DownloadPart::End(end)) };
        }
        .boxed())
    }
}

#[tonic::async_trait]
impl StageService for StageFiles {
    type ListStageFilesStream = BoxStream<'static, std::result::Result<v1::StageFile, Status>>;
    type DownloadStageFileStream =
        BoxStream<'static, std::result::Result<v1::DownloadStageFileResponse, Status>>;

    async fn list_stage_files(
        &self,
        request: Request<v1::ListStageFilesRequest>,
    ) -> std::result::Result<Response<Self::ListStageFilesStream>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        let pattern = (!request.pattern.is_empty()).then_some(request.pattern);
        let call = (&metadata, &extensions);
        let mut entry = self.entry(&extensions, "LIST");
        if request.one_file {
            // This is only an existence check before an upload or download.
            entry = entry.only_failure();
        }
        let source = self
            .resolve_location(call, request.location.as_ref(), pattern, Privilege::Read, &mut entry)
            .await;
        let source = entry.end(source).map_err(status_of)?;
        let files = if request.one_file {
            match self.describe(&source, false, &extensions).await {
                Ok(file) => futures::stream::iter([Ok(file)]).boxed(),
                Err(error) if error.kind() == ErrorKind::NotFound => futures::stream::empty().boxed(),
                Err(error) => return Err(status_of(error)),
            }
        } else {
            let files = source.list().map_err(status_of)?;
            files
                .map_ok(move |file| file_message(source.name_of(&file.path), &file.version, Vec::new()))
                .map_err(status_of)
                .boxed()
        };
        Ok(Response::new(files))
    }

    async fn describe_stage_file(
        &self,
        request: Request<v1::DescribeStageFileRequest>,
    ) -> std::result::Result<Response<v1::StageFile>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        let call = (&metadata, &extensions);
        let mut entry = self.entry(&extensions, "LIST").only_failure();
        let source =
            self.resolve_location(call, request.file.as_ref(), None, Privilege::Read, &mut entry).await;
        let source = entry.end(source).map_err(status_of)?;
        self.describe(&source, request.with_sha256, &extensions).await.map(Response::new).map_err(status_of)
    }

    async fn upload_stage_file(
        &self,
        request: Request<Streaming<v1::UploadStageFileRequest>>,
    ) -> std::result::Result<Response<v1::StageFile>, Status> {
        let mut entry = self.entry(request.extensions(), "PUT");
        let uploaded = self.upload(request, &mut entry).await;
        entry.end(uploaded).map(Response::new).map_err(status_of)
    }

    async fn download_stage_file(
        &self,
        request: Request<v1::DownloadStageFileRequest>,
    ) -> std::result::Result<Response<Self::DownloadStageFileStream>, Status> {
        let mut entry = self.entry(request.extensions(), "GET");
        let bytes = self.download(request, &mut entry).await;
        let bytes = entry.end(bytes).map_err(status_of)?;
        Ok(Response::new(bytes.map_err(status_of).boxed()))
    }
}
