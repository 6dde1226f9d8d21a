//! Replays the calls of the Flight SQL JDBC driver, in the same order and with the same types. Using the driver itself would
//! require a Java package registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{DataType, Schema, UInt32Type};
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_client::FlightServiceClient;
use arrow_flight::sql::{
    ActionClosePreparedStatementRequest, ActionCreatePreparedStatementRequest,
    ActionCreatePreparedStatementResult, Any, CommandGetPrimaryKeys, CommandGetSqlInfo, CommandGetTables,
    CommandGetXdbcTypeInfo, CommandPreparedStatementQuery, CommandPreparedStatementUpdate,
    DoPutPreparedStatementResult, DoPutUpdateResult, ProstMessageExt,
};
use arrow_flight::{Action, FlightDescriptor, HandshakeRequest, IpcMessage};
use futures::TryStreamExt;
use prost::Message;
use prost::bytes::Bytes;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::show;
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

/// A connection. Each call presents the token from the handshake.
struct Connection {
    client: FlightServiceClient<Channel>,
    token: String,
    /// The driver sends unknown parameters of its URL as headers.
    headers: Vec<(&'static str, &'static str)>,
}

/// The driver's state for a prepared statement.
struct Prepared {
    handle: Bytes,
    /// The driver treats a statement without columns as an update.
    columns: Vec<String>,
    parameters: Schema,
}

fn schema(bytes: Bytes) -> Schema {
    if bytes.is_empty() { Schema::empty() } else { Schema::try_from(IpcMessage(bytes)).unwrap() }
}

fn descriptor(command: &impl ProstMessageExt) -> FlightDescriptor {
    FlightDescriptor::new_cmd(command.as_any().encode_to_vec())
}

impl Connection {
    /// With `user` and `password` in the URL the credentials are `Basic …`, with `token` they are `Bearer …`.
    async fn open(instance: &TestInstance, credentials: &str) -> Self {
        let channel = Endpoint::from_shared(instance.url().to_owned()).unwrap().connect().await.unwrap();
        let mut client = FlightServiceClient::new(channel);
        let mut request = Request::new(futures::stream::iter([HandshakeRequest::default()]));
        request.metadata_mut().insert("authorization", credentials.parse().unwrap());
        let answer = client.handshake(request).await.unwrap();
        let token = answer.metadata().get("authorization").unwrap().to_str().unwrap().to_owned();
        answer.into_inner().try_collect::<Vec<_>>().await.unwrap();
        Self { client, token, headers: Vec::new() }
    }

    fn with_token<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", self.token.parse().unwrap());
        for (name, value) in &self.headers {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        request
    }

    async fn fetch(&mut self, command: &impl ProstMessageExt) -> Vec<RecordBatch> {
        let request = self.with_token(descriptor(command));
        let info = self.client.get_flight_info(request).await.unwrap().into_inner();
        let mut batches = Vec::new();
        for endpoint in info.endpoint {
            // Without a location the driver stays on its connection.
            assert!(endpoint.location.is_empty());
            let request = self.with_token(endpoint.ticket.unwrap());
            let data = self.client.do_get(request).await.unwrap().into_inner();
            let data = data.map_err(|status| FlightError::Tonic(Box::new(status)));
            batches.extend(
                FlightRecordBatchStream::new_from_flight_data(data).try_collect::<Vec<_>>().await.unwrap(),
            );
        }
        batches
    }

    async fn act(&mut self, name: &str, command: &impl ProstMessageExt) -> Option<Bytes> {
        let action = Action { r#type: name.to_owned(), body: command.as_any().encode_to_vec().into() };
        let request = self.with_token(action);
        let mut answer = self.client.do_action(request).await.unwrap().into_inner();
        answer.message().await.unwrap().map(|result| result.body)
    }

    /// `prepareStatement`, and the first half of every `Statement.execute`.
    async fn prepare(&mut self, sql: &str) -> Prepared {
        let create = ActionCreatePreparedStatementRequest { query: sql.to_owned(), transaction_id: None };
        let body = self.act("CreatePreparedStatement", &create).await.unwrap();
        let made: ActionCreatePreparedStatementResult = Any::decode(body).unwrap().unpack().unwrap().unwrap();
        Prepared {
            handle: made.prepared_statement_handle,
            columns: schema(made.dataset_schema).fields().iter().map(|field| field.name().clone()).collect(),
            parameters: schema(made.parameter_schema),
        }
    }

    async fn put(&mut self, command: &impl ProstMessageExt, rows: RecordBatch) -> Bytes {
        let data = FlightDataEncoderBuilder::new()
            .with_schema(rows.schema())
            .with_flight_descriptor(Some(descriptor(command)))
            .build(futures::stream::iter([Ok(rows)]));
        let data: Vec<_> = data.try_collect().await.unwrap();
        let request = self.with_token(futures::stream::iter(data));
        let mut answer = self.client.do_put(request).await.unwrap().into_inner();
        answer.message().await.unwrap().unwrap().app_metadata
    }

    async fn close(&mut self, statement: Prepared) {
        let close = ActionClosePreparedStatementRequest { prepared_statement_handle: statement.handle };
        self.act("ClosePreparedStatement", &close).await;
    }

    /// `Statement.executeUpdate`; `rows` are the bound or batched parameters.
    async fn update(&mut self, sql: &str, rows: Option<RecordBatch>) -> i64 {
        let statement = self.prepare(sql).await;
        assert!(statement.columns.is_empty(), "{sql} is an update");
        let none = RecordBatchOptions::new().with_row_count(Some(0));
        let none = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &none).unwrap();
        let command = CommandPreparedStatementUpdate { prepared_statement_handle: statement.handle.clone() };
        let result = self.put(&command, rows.unwrap_or(none)).await;
        self.close(statement).await;
        DoPutUpdateResult::decode(result).unwrap().record_count
    }

    /// `Statement.executeQuery`.
    async fn query(&mut self, sql: &str, row: Option<RecordBatch>) -> Vec<Vec<String>> {
        let mut statement = self.prepare(sql).await;
        assert!(!statement.columns.is_empty(), "{sql} is a query");
        let command = CommandPreparedStatementQuery { prepared_statement_handle: statement.handle.clone() };
        if let Some(row) = row {
            let bound = self.put(&command, row).await;
            // The driver continues with the handle from the response.
            let bound = DoPutPreparedStatementResult::decode(bound).unwrap().prepared_statement_handle;
            statement.handle = bound.unwrap_or(statement.handle);
        }
        let command = CommandPreparedStatementQuery { prepared_statement_handle: statement.handle.clone() };
        let rows = show::rows(&self.fetch(&command).await);
        self.close(statement).await;
        rows
    }
}

fn numbers(column: &str, numbers: &[i64]) -> RecordBatch {
    let numbers: ArrayRef = Arc::new(Int64Array::from(numbers.to_vec()));
    RecordBatch::try_from_iter([(column, numbers)]).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_run_as_the_driver_runs_them() {
    let instance = TestInstance::start().await;
    // user=ada&password=x
    let mut ada = Connection::open(&instance, "Basic YWRhOng=").await;
    assert_eq!(ada.update("CREATE TABLE t (id BIGINT NOT NULL, price DECIMAL(10, 2))", None).await, 0);
    assert_eq!(ada.update("INSERT INTO t VALUES (1, 2.50), (2, NULL)", None).await, 2);
    let inserted = ada.prepare("INSERT INTO t (id) VALUES (?)").await;
    // The driver sends values in the types that the server declares.
    assert_eq!(inserted.parameters.field(0).data_type(), &DataType::Int64);
    ada.close(inserted).await;
    assert_eq!(ada.update("INSERT INTO t (id) VALUES (?)", Some(numbers("$1", &[3, 4, 5]))).await, 3);
    assert_eq!(ada.query("SELECT price FROM t WHERE id = ?", Some(numbers("$1", &[1]))).await, [["2.50"]]);
    assert_eq!(ada.query("SELECT count(*) FROM t", None).await, [["5"]]);

    // Session settings apply to the connection, also to one that supplies its own token.
    let mut other = Connection::open(&instance, "Bearer a-token-of-mine").await;
    assert_eq!(other.token, "Bearer a-token-of-mine");
    other.update("CREATE DATABASE roads", None).await;
    other.update("USE roads", None).await;
    other.update("CREATE TABLE t (name VARCHAR)", None).await;
    assert_eq!(other.query("SELECT count(*) FROM t", None).await, [["0"]]);
    assert_eq!(ada.query("SELECT count(*) FROM t", None).await, [["5"]]);
    // The driver's own commit does nothing, so transactions use SQL statements.
    other.update("BEGIN", None).await;
    other.update("INSERT INTO default.t (id) VALUES (6)", None).await;
    assert_eq!(ada.query("SELECT count(*) FROM t", None).await, [["5"]]);
    other.update("COMMIT", None).await;
    assert_eq!(ada.query("SELECT count(*) FROM t", None).await, [["6"]]);
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_has_the_columns_that_the_driver_reads() {
    let instance = TestInstance::start().await;
    let mut ada = Connection::open(&instance, "Basic YWRhOng=").await;
    ada.update("CREATE TABLE t (id BIGINT NOT NULL, price DECIMAL(10, 2))", None).await;

    // getTables(null, null, "%", {"TABLE"}), then getColumns(null, null, "t", null).
    let tables = CommandGetTables {
        catalog: None,
        db_schema_filter_pattern: None,
        table_name_filter_pattern: Some("%".to_owned()),
        table_types: vec!["TABLE".to_owned()],
        include_schema: false,
    };
    assert_eq!(show::rows(&ada.fetch(&tables).await), [["stevedore", "default", "t", "TABLE"]]);
    let columns = CommandGetTables {
        table_name_filter_pattern: Some("t".to_owned()),
        table_types: Vec::new(),
        include_schema: true,
        ..tables
    };
    let batches = ada.fetch(&columns).await;
    let described = batches[0].column_by_name("table_schema").unwrap().as_binary::<i32>().value(0);
    let described = schema(Bytes::copy_from_slice(described));
    let price = described.field(1);
    assert_eq!((price.data_type(), price.is_nullable()), (&DataType::Decimal128(10, 2), true));
    assert_eq!(price.metadata()["ARROW:FLIGHT:SQL:TYPE_NAME"], "DECIMAL");
    assert!(!described.field(0).is_nullable());

    let keys = CommandGetPrimaryKeys { catalog: None, db_schema: None, table: "t".to_owned() };
    assert!(show::rows(&ada.fetch(&keys).await).is_empty());

    // getTypeInfo reads each of these by name and type.
    let types = ada.fetch(&CommandGetXdbcTypeInfo { data_type: None }).await;
    let texts = ["type_name", "literal_prefix", "literal_suffix", "local_type_name"];
    let flags = ["case_sensitive", "unsigned_attribute", "fixed_prec_scale", "auto_increment"];
    let numbers = [
        "data_type",
        "column_size",
        "nullable",
        "searchable",
        "minimum_scale",
        "maximum_scale",
        "sql_data_type",
        "datetime_subcode",
        "num_prec_radix",
    ];
    let expected = (texts.map(|name| (name, DataType::Utf8)).into_iter())
        .chain(flags.map(|name| (name, DataType::Boolean)))
        .chain(numbers.map(|name| (name, DataType::Int32)));
    for (name, data_type) in expected {
        assert_eq!(types[0].column_by_name(name).expect(name).data_type(), &data_type, "{name}");
    }
    instance.stop().await;
}

/// The driver requests all server information once and casts each value to a fixed type. It throws on a wrong type, and some
/// versions also throw on a missing value.
#[tokio::test(flavor = "multi_thread")]
async fn what_the_server_says_of_itself_has_the_types_that_the_driver_casts_to() {
    const STRING: i8 = 0;
    const BOOLEAN: i8 = 1;
    const LONG: i8 = 2;
    const INTEGER: i8 = 3;
    const LIST: i8 = 4;
    const MAP: i8 = 5;
    let instance = TestInstance::start().await;
    let mut ada = Connection::open(&instance, "Basic YWRhOng=").await;
    let batches = ada.fetch(&CommandGetSqlInfo { info: Vec::new() }).await;
    let mut said = BTreeMap::new();
    for batch in &batches {
        let names = batch.column(0).as_primitive::<UInt32Type>();
        let values = batch.column(1).as_union();
        said.extend((0..batch.num_rows()).map(|row| (names.value(row), values.type_id(row))));
    }
    #[expect(clippy::single_range_in_vec_init, reason = "each type has a list of ranges")]
    let cast: [(i8, &[std::ops::RangeInclusive<u32>]); 6] = [
        (STRING, &[0..=1, 504..=504, 513..=514, 529..=531]),
        (
            BOOLEAN,
            &[
                3..=3,
                515..=516,
                518..=521,
                523..=524,
                527..=527,
                532..=532,
                536..=537,
                539..=539,
                556..=556,
                563..=563,
                565..=566,
                572..=576,
            ],
        ),
        (LONG, &[541..=555, 557..=562]),
        (INTEGER, &[522..=522, 525..=526, 528..=528, 533..=535, 538..=538, 540..=540, 564..=564, 567..=567]),
        (LIST, &[508..=512]),
        (MAP, &[517..=517]),
    ];
    for (kind, names) in cast {
        for name in names.iter().cloned().flatten() {
            assert_eq!(said.get(&name), Some(&kind), "SqlInfo {name}");
        }
    }
    // java.sql.Connection.TRANSACTION_REPEATABLE_READ.
    let isolation = ada.fetch(&CommandGetSqlInfo { info: vec![562] }).await;
    assert_eq!(show::rows(&isolation)[0][1], "{bigint_value=4}");
    instance.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_autocommit_off_the_first_write_begins_a_transaction() {
    let instance = TestInstance::start().await;
    let mut other = Connection::open(&instance, "Bearer other").await;
    let mut own = Connection::open(&instance, "Bearer own").await;
    own.headers.push(("x-stevedore-autocommit", "false"));
    own.query("SELECT 1", None).await;
    own.update("CREATE TABLE t (id BIGINT)", None).await;
    for (end, left) in [("ROLLBACK", "0"), ("COMMIT", "3")] {
        own.update("INSERT INTO t VALUES (?)", Some(numbers("$1", &[1, 2]))).await;
        own.update("INSERT INTO t VALUES (3)", None).await;
        assert_eq!(own.query("SELECT count(*) FROM t", None).await, [["3"]]);
        assert_eq!(other.query("SELECT count(*) FROM t", None).await, [["0"]]);
        own.update(end, None).await;
        assert_eq!(other.query("SELECT count(*) FROM t", None).await, [[left]]);
    }
}
