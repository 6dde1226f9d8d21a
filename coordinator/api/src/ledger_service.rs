//! LedgerService on the client port: what a table has loaded, for clients that upload local files.

use std::sync::Arc;

use stevedore_bind::session::handle::{DEFAULT_USER, NO_SESSION, StatementHandle};
use stevedore_engine::Engine;
use stevedore_proto::v1;
use stevedore_proto::v1::ledger_service_server::LedgerService;
use stevedore_status::status_of;
use stevedore_types::Error;
use tonic::{Request, Response, Status};

use crate::auth::caller_of;

/// The maximum number of files per request.
const MAX_FILES: usize = 1_000;

pub struct Ledgers {
    pub engine: Arc<Engine>,
}

#[tonic::async_trait]
impl LedgerService for Ledgers {
    async fn check_local_files(
        &self,
        request: Request<v1::CheckLocalFilesRequest>,
    ) -> Result<Response<v1::CheckLocalFilesResponse>, Status> {
        let caller = caller_of(request.extensions());
        let v1::CheckLocalFilesRequest { table, files } = request.into_inner();
        if files.len() > MAX_FILES {
            let error = format!("the request has {} files; at most {MAX_FILES} are allowed", files.len());
            return Err(status_of(Error::invalid(error)));
        }
        let user = caller.user().unwrap_or(DEFAULT_USER).to_owned();
        let handle = StatementHandle {
            who: caller.who(),
            ..StatementHandle::new(String::new(), NO_SESSION.to_owned(), user, "default".to_owned())
        };
        let statuses = self.engine.check_local_files(&handle, &table, &files).await.map_err(status_of)?;
        Ok(Response::new(v1::CheckLocalFilesResponse {
            statuses: statuses.into_iter().map(i32::from).collect(),
        }))
    }
}
