//! The worker's Flight service, which serves query results, receives a client's rows, and helps with other workers' lanes.
//!
//! Takes a `QuerySpec`: a query, or a check of what a COPY would do. In a ticket, the spec
//! is run and its rows are streamed; in a descriptor's command, only its schema is returned. Results are Arrow batches in
//! messages of bounded size, produced at the reader's pace. The query stops if the reader disconnects. Rows from DoPut are
//! passed undecoded, with backpressure, to the attempt named in their descriptor ([`crate::inbox`]). DoExchange runs a task
//! of a lane, or returns the rows that one has retained. DoAction returns the facts of a query. All other calls are
//! unimplemented.
//!
//! Only coordinators and workers are meant to call this service. Specs contain credentials and are never logged.

use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::error::ArrowError;
use arrow::ipc::writer::IpcWriteOptions;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_server::{FlightService, FlightServiceServer};
use arrow_flight::{
    Action, ActionType, Criteria, Empty, FlightData, FlightDescriptor, FlightInfo, HandshakeRequest,
    HandshakeResponse, IpcMessage, PollInfo, PutResult, SchemaAsIpc, SchemaResult, Ticket,
};
use futures::{Stream, StreamExt, TryStreamExt};
use prost::Message;
use stevedore_compute::execution::progress::ScanProgress;
use stevedore_files::messages::TARGET_MESSAGE_BYTES;
use stevedore_proto::MAX_MESSAGE_BYTES;
use stevedore_proto::internal::QueryFacts;
use stevedore_proto::v1::{Progress, PutCommand, QueryNotes, QuerySpec};
use stevedore_query::QueryEngine;
use stevedore_server::telemetry::SpanParentExt;
use stevedore_status::{error_of_status, status_of};
use stevedore_types::Error;
use stevedore_types::plan_options::PlanOptions;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument;

use crate::slice::{SliceRunner, attempt_key};

/// The interval between progress messages for a query.
const PROGRESS_EVERY: Duration = Duration::from_millis(250);

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send + 'static>>;

/// Serves queries.
#[derive(Clone)]
pub struct WorkerFlight {
    engine: Arc<QueryEngine>,
    runner: Arc<SliceRunner>,
}

impl WorkerFlight {
    /// `engine` runs queries, and `runner` runs checks of what a COPY would do.
    pub fn new(engine: Arc<QueryEngine>, runner: Arc<SliceRunner>) -> Self {
        Self { engine, runner }
    }

    /// The service for a gRPC server, with its message limits.
    pub(crate) fn into_server(self) -> FlightServiceServer<Self> {
        FlightServiceServer::new(self)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns the result schema and the parameter schema of a query.
    async fn described(&self, descriptor: &FlightDescriptor) -> Result<(SchemaRef, Schema), Status> {
        let spec = spec(&descriptor.cmd)?;
        if let Some(check) = &spec.check {
            return Ok((SliceRunner::check_schema(check).map_err(status_of)?, Schema::empty()));
        }
        let planned = self.engine.plan(&spec).await.map_err(status_of)?;
        let parameters =
            match PlanOptions::from_settings(&spec.settings).map_err(status_of)?.parameter_targets {
                Some(targets) => planned.parameters_for(&targets),
                None => planned.parameters(),
            };
        let parameters = parameters.map_err(status_of)?.into_iter().zip(1..);
        let parameters = parameters.map(|(ty, n)| Field::new(format!("${n}"), ty, true));
        Ok((planned.described_schema(), Schema::new(parameters.collect::<Vec<_>>())))
    }
}

fn spec(bytes: &[u8]) -> Result<QuerySpec, Status> {
    QuerySpec::decode(bytes).map_err(|e| {
        status_of(Error::invalid(format!("the ticket is not a valid query for this cluster version: {e}")))
    })
}

/// Adds periodic progress messages to the messages of a result.
fn with_progress(
    mut data: ResponseStream<FlightData>,
    progress: Arc<ScanProgress>,
) -> ResponseStream<FlightData> {
    let mut due = tokio::time::interval_at(tokio::time::Instant::now() + PROGRESS_EVERY, PROGRESS_EVERY);
    due.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    Box::pin(futures::stream::poll_fn(move |context| {
        if due.poll_tick(context).is_pending() {
            return data.poll_next_unpin(context);
        }
        let told = Progress { fraction: progress.fraction(), ..Progress::default() };
        Poll::Ready(Some(Ok(FlightData::new().with_app_metadata(told.encode_to_vec()))))
    }))
}

/// Ends a result with the notes of its scans. `chain` first drops the query, and with it the scans that a LIMIT has cut short.
fn with_notes(data: ResponseStream<FlightData>, progress: Arc<ScanProgress>) -> ResponseStream<FlightData> {
    let message = |notes: QueryNotes| Ok(FlightData::new().with_app_metadata(notes.encode_to_vec()));
    data.chain(
        futures::stream::iter([progress]).filter_map(move |progress| ready(progress.notes().map(message))),
    )
    .boxed()
}

fn no_rows(what: &str) -> Status {
    status_of(
        Error::invalid(what).hint("connect to a coordinator; workers accept rows only from coordinators"),
    )
}

fn unimplemented<T>(what: &str) -> Result<T, Status> {
    let error = Error::not_supported(format!("{what} on a worker"))
        .hint("connect to a coordinator; workers only serve the queries that it sends");
    Err(status_of(error))
}

#[tonic::async_trait]
impl FlightService for WorkerFlight {
    type HandshakeStream = ResponseStream<HandshakeResponse>;
    type ListFlightsStream = ResponseStream<FlightInfo>;
    type DoGetStream = ResponseStream<FlightData>;
    type DoPutStream = ResponseStream<PutResult>;
    type DoExchangeStream = ResponseStream<FlightData>;
    type DoActionStream = ResponseStream<arrow_flight::Result>;
    type ListActionsStream = ResponseStream<ActionType>;

    async fn do_get(&self, request: Request<Ticket>) -> Result<Response<Self::DoGetStream>, Status> {
        let spec = spec(&request.into_inner().ticket)?;
        let span = tracing::info_span!("query");
        span.set_parent_from(&spec.traceparent);
        let progress = Arc::default();
        let (schema, stream) = match &spec.check {
            // Without files, the request is about the constraints of its table.
            Some(check) if check.copy.is_none() => {
                Box::pin(self.runner.validate_constraints(&spec)).instrument(span).await.map_err(status_of)?
            }
            Some(check) => self
                .runner
                .with_standby_thread()
                .check(check, &spec.settings)
                .instrument(span)
                .await
                .map_err(status_of)?,
            None if spec.keyed.is_some() => self.runner.verify_keyed(spec.clone()),
            None => {
                let query =
                    async { self.engine.execute(self.engine.plan(&spec).await?.counted_in(&progress)).await };
                let stream = query.instrument(span).await.map_err(status_of)?;
                (Arc::clone(stream.schema()), stream.boxed())
            }
        };
        let batches = stream.map_err(|e| FlightError::Tonic(Box::new(status_of(e))));
        let data = FlightDataEncoderBuilder::new()
            .with_schema(schema)
            .with_max_flight_data_size(TARGET_MESSAGE_BYTES)
            .build(batches)
            .map_err(|e| match e {
                FlightError::Tonic(status) => *status,
                other => status_of(Error::internal(format!("a result could not be encoded: {other}"))),
            });
        Ok(Response::new(if spec.tell_progress {
            with_notes(with_progress(data.boxed(), Arc::clone(&progress)), progress)
        } else {
            data.boxed()
        }))
    }

    async fn get_flight_info(
        &self,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        let descriptor = request.into_inner();
        let (schema, parameters) = self.described(&descriptor).await?;
        let wrong = |e: ArrowError| status_of(Error::internal(e.to_string()));
        let IpcMessage(parameters) =
            SchemaAsIpc::new(&parameters, &IpcWriteOptions::default()).try_into().map_err(wrong)?;
        let info = FlightInfo::new()
            .try_with_schema(&schema)
            .map_err(wrong)?
            .with_app_metadata(parameters)
            .with_descriptor(descriptor);
        Ok(Response::new(info))
    }

    async fn get_schema(&self, request: Request<FlightDescriptor>) -> Result<Response<SchemaResult>, Status> {
        let (schema, _) = self.described(&request.into_inner()).await?;
        let options = IpcWriteOptions::default();
        let result: SchemaResult = SchemaAsIpc::new(&schema, &options)
            .try_into()
            .map_err(|e: arrow::error::ArrowError| status_of(Error::internal(e.to_string())))?;
        Ok(Response::new(result))
    }

    async fn handshake(
        &self,
        _: Request<Streaming<HandshakeRequest>>,
    ) -> Result<Response<Self::HandshakeStream>, Status> {
        unimplemented("Handshake")
    }

    async fn list_flights(&self, _: Request<Criteria>) -> Result<Response<Self::ListFlightsStream>, Status> {
        unimplemented("ListFlights")
    }

    async fn poll_flight_info(&self, _: Request<FlightDescriptor>) -> Result<Response<PollInfo>, Status> {
        unimplemented("PollFlightInfo")
    }

    async fn do_put(
        &self,
        request: Request<Streaming<FlightData>>,
    ) -> Result<Response<Self::DoPutStream>, Status> {
        let mut messages = request.into_inner();
        let first = messages.message().await?.ok_or_else(|| no_rows("DoPut contains no message"))?;
        let command = first.flight_descriptor.as_ref().map(|descriptor| descriptor.cmd.clone());
        let slice = PutCommand::decode(command.unwrap_or_default())
            .ok()
            .and_then(|command| command.slice)
            .ok_or_else(|| no_rows("DoPut does not identify a slice attempt"))?;
        let attempt = attempt_key(&slice).map_err(status_of)?;
        let messages = futures::stream::iter([Ok(first)])
            .chain(messages.map_err(|status| error_of_status(&status)))
            .boxed();
        self.runner.inbox.put(attempt, messages).await.map_err(status_of)?;
        Ok(Response::new(futures::stream::iter([Ok(PutResult::default())]).boxed()))
    }

    async fn do_exchange(
        &self,
        request: Request<Streaming<FlightData>>,
    ) -> Result<Response<Self::DoExchangeStream>, Status> {
        let mut messages = request.into_inner();
        let request = messages.message().await?.unwrap_or_default();
        let Some(response) = self.runner.clone().exchange(&request).map_err(status_of)? else {
            return unimplemented("DoExchange");
        };
        // Read the request to its end, or HTTP/2 may reset the stream after the response.
        messages.trailers().await?;
        Ok(Response::new(response.map_err(status_of).boxed()))
    }

    async fn do_action(&self, request: Request<Action>) -> Result<Response<Self::DoActionStream>, Status> {
        let action = request.into_inner();
        if action.r#type != QueryFacts::ACTION {
            return unimplemented("DoAction");
        }
        let planned = self.engine.plan(&spec(&action.body)?).await.map_err(status_of)?;
        let result = arrow_flight::Result::new(planned.facts().encode_to_vec());
        Ok(Response::new(futures::stream::iter([Ok(result)]).boxed()))
    }

    async fn list_actions(&self, _: Request<Empty>) -> Result<Response<Self::ListActionsStream>, Status> {
        unimplemented("ListActions")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]

    use arrow_flight::decode::FlightRecordBatchStream;
    use stevedore_status::error_of_status;
    use stevedore_types::ErrorKind;

    use super::*;
    use crate::flight_token::FlightToken;
    use crate::test_support::{Fixture, text_rows};

    fn flight() -> WorkerFlight {
        let Fixture { engine, .. } = Fixture::new();
        let engine = Arc::new(engine);
        let stores = Arc::new(stevedore_storage::Stores::default());
        let resources = stevedore_files::read::WorkerResources::new(1, 64 << 20).unwrap();
        let stages =
            Arc::new(stevedore_query::scans::stage_files::StageFiles::new(stores.clone(), resources.clone()));
        let encoders =
            stevedore_files::write::Encoders::new(stevedore_files::read::CpuPool::new(1).unwrap(), 64 << 20);
        let runner = SliceRunner {
            engine: engine.clone(),
            stores,
            resources,
            encoders,
            stages,
            inbox: Arc::default(),
            lanes: crate::slice::LaneResources::new(1),
            folder: stevedore_files::health::WorkFolder::new(std::env::temp_dir()),
            token: FlightToken::default(),
            dialer: stevedore_status::Dialer::default(),
        };
        WorkerFlight::new(engine, Arc::new(runner))
    }

    fn query(sql: &str) -> Vec<u8> {
        QuerySpec { sql: sql.to_owned(), ..QuerySpec::default() }.encode_to_vec()
    }

    #[tokio::test]
    async fn a_ticket_is_run_and_streamed_in_small_messages() {
        let flight = flight();
        let ticket =
            Ticket::new(query("SELECT repeat('x', 100) AS \"X\", value FROM generate_series(1, 100000)"));
        let data = flight.do_get(Request::new(ticket)).await.unwrap().into_inner();
        let data: Vec<FlightData> = data.try_collect().await.unwrap();
        assert!(data.iter().all(|message| message.data_body.len() <= TARGET_MESSAGE_BYTES));
        let stream = futures::stream::iter(data.into_iter().map(Ok));
        let batches: Vec<_> =
            FlightRecordBatchStream::new_from_flight_data(stream).try_collect().await.unwrap();
        assert_eq!(batches.iter().map(arrow::array::RecordBatch::num_rows).sum::<usize>(), 100_000);
        assert_eq!(batches[0].schema().field(0).name(), "X");
    }

    #[tokio::test]
    async fn a_result_without_rows_still_has_its_schema() {
        let ticket = Ticket::new(query("SELECT 1 AS a WHERE false"));
        let data = flight().do_get(Request::new(ticket)).await.unwrap().into_inner();
        let mut stream =
            FlightRecordBatchStream::new_from_flight_data(data.map_err(|e| FlightError::Tonic(Box::new(e))));
        let mut batches = Vec::new();
        while let Some(batch) = stream.next().await {
            batches.push(batch.unwrap());
        }
        assert!(text_rows(&batches).is_empty());
        assert_eq!(stream.schema().unwrap().field(0).name(), "a");
    }

    #[tokio::test]
    async fn a_descriptor_is_only_described() {
        let descriptor = FlightDescriptor::new_cmd(query("SELECT 1 / 0 AS a, now() AS b"));
        let info = flight().get_flight_info(Request::new(descriptor)).await.unwrap().into_inner();
        let schema = info.try_decode_schema().unwrap();
        assert_eq!(schema.fields().len(), 2);
    }

    #[tokio::test]
    async fn errors_arrive_whole() {
        let flight = flight();
        let ticket = Ticket::new(query("SELECT nope"));
        let Err(status) = flight.do_get(Request::new(ticket)).await else { panic!("it ran") };
        let error = error_of_status(&status);
        assert_eq!(error.kind(), ErrorKind::NotFound);
        assert!(error.to_string().starts_with("column 'nope' does not exist"), "{error}");

        let ticket = Ticket::new(query("SELECT __cast(name, 'INT') FROM (VALUES ('1'), ('b')) AS t(name)"));
        let status = match flight.do_get(Request::new(ticket)).await {
            Ok(data) => data.into_inner().try_collect::<Vec<_>>().await.unwrap_err(),
            Err(status) => status,
        };
        assert_eq!(error_of_status(&status).to_string(), "invalid value 'b' for INT: invalid digit");

        let Err(status) = flight.list_flights(Request::new(Criteria::default())).await else { panic!() };
        assert_eq!(error_of_status(&status).kind(), ErrorKind::Unsupported);
    }
}
