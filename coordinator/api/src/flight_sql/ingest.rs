//! Bulk ingestion: `CommandStatementIngest` as a request to the engine.

use arrow::datatypes::Schema;
use arrow_flight::FlightData;
use arrow_flight::sql::server::PeekableFlightDataStream;
use arrow_flight::sql::{CommandStatementIngest, TableExistsOption, TableNotExistOption};
use futures::TryStreamExt;
use stevedore_bind::columns::system::CATALOG;
use stevedore_engine::client_writes::ClientWrites;
use stevedore_engine::{IngestMode, IngestRequest};
use stevedore_status::{error_of_status, status_of};
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, TransactionId};
use stevedore_types::{Error, Result};
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::{FlightSql, autocommit, unsupported};
use crate::sessions::ClientSession;

impl FlightSql {
    /// Writes a client's rows to a table, and returns their count.
    pub(super) async fn ingest(
        &self,
        session: &ClientSession,
        command: CommandStatementIngest,
        mut rows: PeekableFlightDataStream,
        metadata: &MetadataMap,
        requested: Option<TransactionId>,
    ) -> std::result::Result<i64, Status> {
        if command.temporary {
            return unsupported("temporary tables");
        }
        if let Some(catalog) = &command.catalog
            && self.engine.has_external_catalog(&session.who(), catalog).await.map_err(status_of)?
        {
            return unsupported(&format!("bulk ingestion in the external catalog '{catalog}'"));
        }
        let request = request_of(&command).map_err(status_of)?;
        let first = rows.peek().await.and_then(|first| first.as_ref().ok());
        let schema = first.and_then(schema_of).ok_or_else(|| {
            status_of(Error::invalid("the data to ingest does not begin with a valid Arrow schema"))
        })?;
        let mut handle =
            self.handle(session, request.to_string(), command.transaction_id.as_deref(), metadata).await?;
        let is_manual = autocommit::is_off(metadata)?;
        if handle.transaction.is_none() && is_manual {
            handle = self.begin_for(handle, metadata).await?;
        }
        // ADBC does not name its transaction here.
        if handle.transaction.is_none()
            && let Some(id) = requested
        {
            ClientWrites(&self.engine).note_outside(id, JobId(handle.id)).await.map_err(status_of)?;
        }
        let rows = rows.map_err(|status| error_of_status(&status));
        let rows =
            self.engine.ingest_with(&handle, &request, &schema, rows, is_manual).await.map_err(status_of)?;
        let notes = crate::notes::of_job(&self.engine, &handle);
        self.sessions.update_notes(&handle, |last| *last = notes);
        Ok(i64::try_from(rows).unwrap_or(i64::MAX))
    }
}

fn schema_of(message: &FlightData) -> Option<Schema> {
    // The bytes are verified, so an invalid schema flatbuffer causes an error, not a panic.
    if message.data_header.is_empty() {
        return None;
    }
    Schema::try_from(message).ok()
}

fn request_of(command: &CommandStatementIngest) -> Result<IngestRequest> {
    if let Some(catalog) = command.catalog.as_deref().filter(|name| !name.is_empty() && *name != CATALOG) {
        return Err(Error::not_found(format!("catalog '{catalog}' does not exist"))
            .diagnosed(Code::MISSING_CATALOG)
            .hint(format!("use the catalog {CATALOG}; databases are schemas in it")));
    }
    if let Some(option) = command.options.keys().min() {
        return Err(Error::invalid(format!(
            "unknown bulk ingestion option '{option}'; no options are supported"
        )));
    }
    if command.table.is_empty() {
        return Err(Error::invalid("a bulk ingestion requires a table name"));
    }
    let definition = command.table_definition_options.unwrap_or_default();
    let mode = match (definition.if_not_exist(), definition.if_exists()) {
        (TableNotExistOption::Create, TableExistsOption::Fail) => IngestMode::Create,
        (TableNotExistOption::Create, TableExistsOption::Append) => IngestMode::CreateOrAppend,
        (TableNotExistOption::Create, TableExistsOption::Replace) => IngestMode::Replace,
        (TableNotExistOption::Fail, TableExistsOption::Append) => IngestMode::Append,
        (TableNotExistOption::Fail, TableExistsOption::Replace) => IngestMode::ReplaceExisting,
        (TableNotExistOption::Fail, TableExistsOption::Fail) => {
            return Err(Error::invalid(
                "a bulk ingestion cannot set both if_exists and if_not_exist to FAIL",
            ));
        }
        (TableNotExistOption::Unspecified, _) => return Err(unspecified("if_not_exist", "CREATE, FAIL")),
        (_, TableExistsOption::Unspecified) => return Err(unspecified("if_exists", "FAIL, APPEND, REPLACE")),
    };
    Ok(IngestRequest {
        database: command.schema.clone().filter(|name| !name.is_empty()),
        table: command.table.clone(),
        mode,
    })
}

fn unspecified(option: &str, allowed: &str) -> Error {
    Error::invalid(format!("a bulk ingestion must specify {option}; allowed: {allowed}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow_flight::sql::TableDefinitionOptions;

    use super::*;

    fn command(if_not_exist: TableNotExistOption, if_exists: TableExistsOption) -> CommandStatementIngest {
        let definition =
            TableDefinitionOptions { if_not_exist: if_not_exist.into(), if_exists: if_exists.into() };
        CommandStatementIngest {
            table_definition_options: Some(definition),
            table: "t".into(),
            ..CommandStatementIngest::default()
        }
    }

    #[test]
    fn request_specifies_its_load_target() {
        let append = command(TableNotExistOption::Fail, TableExistsOption::Append);
        let named = CommandStatementIngest {
            schema: Some("roads".into()),
            catalog: Some(CATALOG.into()),
            ..append.clone()
        };
        let request = request_of(&named).unwrap();
        assert_eq!((request.database.as_deref(), request.mode), (Some("roads"), IngestMode::Append));
        assert_eq!(request_of(&append).unwrap().database, None);

        let elsewhere = CommandStatementIngest { catalog: Some("other".into()), ..append.clone() };
        assert!(
            request_of(&elsewhere).unwrap_err().to_string().starts_with("catalog 'other' does not exist")
        );
        let options = [("speed".to_owned(), "fast".to_owned())].into();
        let optional = CommandStatementIngest { options, ..append };
        assert!(
            request_of(&optional).unwrap_err().to_string().contains("unknown bulk ingestion option 'speed'")
        );
    }

    #[test]
    fn incomplete_request_error_names_the_missing_part() {
        let open = command(TableNotExistOption::Unspecified, TableExistsOption::Append);
        assert!(request_of(&open).unwrap_err().to_string().contains("if_not_exist"));
        let open = command(TableNotExistOption::Create, TableExistsOption::Unspecified);
        assert!(request_of(&open).unwrap_err().to_string().contains("if_exists"));
        let none = CommandStatementIngest { table_definition_options: None, ..open };
        assert!(request_of(&none).is_err());
        let never = command(TableNotExistOption::Fail, TableExistsOption::Fail);
        assert!(request_of(&never).is_err());
    }
}
