//! Writes the files that arrive on the HTTP port to stages. A file becomes visible only after it has been received completely.

use std::sync::Arc;

use axum::body::BodyDataStream;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use stevedore_engine::Engine;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, ErrorKind, Result};

use crate::http::{Call, next_chunk};
use crate::transfers::Transfers;

pub(crate) type Pieces<'a> = BoxStream<'a, Result<Bytes>>;

pub(crate) fn pieces_of(body: &mut BodyDataStream) -> Pieces<'_> {
    futures::stream::try_unfold(
        body,
        |body| async move { Ok(next_chunk(body).await?.map(|piece| (piece, body))) },
    )
    .boxed()
}

/// What an upload does if its path is taken when it begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfExists {
    Replace,
    Fail,
}

pub(crate) struct Uploads {
    engine: Arc<Engine>,
    pub(crate) transfers: Transfers,
}

impl Uploads {
    pub(crate) fn new(engine: Arc<Engine>) -> Self {
        Self { engine, transfers: Transfers::default() }
    }

    /// Returns the size of the file.
    pub(crate) async fn write(
        &self,
        user: Option<&str>,
        target: &ResolvedSource,
        mut pieces: Pieces<'_>,
    ) -> Result<usize> {
        let path = target.file()?;
        let _transfer = self.transfers.begin(user).await;
        let mut writer = target.store.writer(path).await?;
        let mut size = 0;
        let received = async {
            while let Some(piece) = pieces.try_next().await? {
                size += piece.len();
                writer.write(piece).await?;
            }
            Ok(())
        };
        if let Err(error) = received.await {
            if let Err(left) = writer.abort().await {
                tracing::debug!(path, %left, "failed to clean up an unfinished upload");
            }
            return Err(error);
        }
        writer.finish().await.map(|()| size)
    }

    /// Performs a PUT, including the privilege check and the audit record.
    pub(crate) async fn put(
        &self,
        call: &Call,
        stage: &str,
        path: &str,
        if_exists: IfExists,
        pieces: Pieces<'_>,
    ) -> Result<(ResolvedSource, usize)> {
        let mut entry = self.engine.audit().begin(call.caller.user());
        entry.action("PUT");
        entry.touch("file", &format!("@{stage}/{path}"));
        let put = async {
            let who = call.caller.who();
            let target = self
                .engine
                .listings
                .place_in_stage((&call.user, &who), stage, path, None, Privilege::Write, &mut entry)
                .await?;
            if if_exists == IfExists::Fail {
                match target.store.head(target.file()?).await {
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                    Ok(_) => {
                        let error = Error::already_exists(format!("file '@{stage}/{path}' already exists"));
                        return Err(error.hint("to replace it, add overwrite=true"));
                    }
                }
            }
            let size = self.write(call.caller.user(), &target, pieces).await?;
            Ok((target, size))
        };
        let put = put.await;
        entry.end(put)
    }
}
