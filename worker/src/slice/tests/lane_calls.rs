//! Calls between the workers of a lane.

use futures::TryStreamExt;
use iceberg::spec::{Schema, Transform};
use stevedore_proto::v1::lane_output::Output;
use stevedore_proto::v1::lane_task::Work;
use stevedore_proto::v1::{FetchRows, LaneTask, ReadPortion, WorkerPeer};
use stevedore_types::ErrorKind;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::InterceptorLayer;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::*;
use crate::flight::WorkerFlight;
use crate::slice::lane::peers::{Peer, Peers};

const TOKEN: &str = "token";

struct Helper {
    address: String,
    _server: AbortOnDropHandle<Result<(), tonic::transport::Error>>,
}

impl Helper {
    fn start(fixture: &Fixture) -> Self {
        let runner = Arc::new(fixture.runner.clone());
        runner.token.set(TOKEN.to_owned());
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = format!("http://{}", incoming.local_addr().unwrap());
        let flight = WorkerFlight::new(runner.engine.clone(), runner.clone()).into_server();
        let server = Server::builder().layer(InterceptorLayer::new(runner.token.guard())).add_service(flight);
        Self { address, _server: AbortOnDropHandle::new(tokio::spawn(server.serve_with_incoming(incoming))) }
    }

    fn peer(&self, token: &str) -> Peer {
        let worker = WorkerPeer { address: self.address.clone(), token: token.to_owned(), cores: 1 };
        Peers::default().get(&stevedore_status::Dialer::default(), &worker, 600_000).unwrap()
    }
}

fn task(fixture: &Fixture, rows: usize) -> LaneTask {
    let file = fixture.file(0, "a.csv", "1,a\n".repeat(rows));
    let read = ReadPortion { buckets: 1, ..ReadPortion::default() };
    let slice = fixture.copy(vec![file], "", ErrorMode::Continue);
    LaneTask { slice: Some(slice), work: Some(Work::Read(read)), ..LaneTask::default() }
}

fn rows_of_stream(stream: &[u8]) -> usize {
    let batches = arrow::ipc::reader::StreamReader::try_new(stream, None).unwrap();
    batches.map(|batch| batch.unwrap().num_rows()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_returns_rows_or_row_groups() {
    let fixture = Fixture::new();
    let helper = Helper::start(&fixture);
    let outputs = async |rows| -> Vec<Output> {
        let outputs = helper.peer(TOKEN).run(task(&fixture, rows)).await.unwrap();
        outputs.map(|message| message.unwrap().output.unwrap()).collect().await
    };
    let [Output::Rows(rows), Output::End(_)] = &outputs(10).await[..] else { panic!("no rows") };
    assert_eq!(rows_of_stream(&rows.stream), 10);

    let [Output::Bytes(bytes), Output::File(_), Output::End(_)] = &outputs(20_000).await[..] else {
        panic!("no file")
    };
    let file = ParquetRecordBatchReaderBuilder::try_new(bytes.data.clone()).unwrap();
    assert_eq!(file.metadata().file_metadata().num_rows(), 20_000);

    let denied = helper.peer("other").run(task(&fixture, 1)).await.err().unwrap();
    assert_eq!(denied.kind(), ErrorKind::PermissionDenied);
    assert!(helper.peer(TOKEN).run(LaneTask::default()).await.unwrap().try_next().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_retained_until_their_response_is_dropped() {
    let fixture = Fixture::new();
    let mut task = task(&fixture, 10);
    let target = task.slice.as_mut().unwrap().target.as_mut().unwrap();
    let schema: Schema = serde_json::from_str(&target.iceberg_schema).unwrap();
    let by_id = PartitionSpec::builder(schema).add_partition_field("id", "id", Transform::Identity).unwrap();
    target.partition_spec = serde_json::to_string(&by_id.build().unwrap()).unwrap();

    let helper = Helper::start(&fixture);
    let peer = helper.peer(TOKEN);
    let mut response = peer.run(task.clone()).await.unwrap();
    let Some(Output::End(end)) = response.next().await.unwrap().unwrap().output else { panic!("no end") };
    let request = FetchRows { bucket: 0, ids: vec![end.retained.unwrap().id] };
    let streams: Vec<_> = peer.fetch(&request).await.unwrap().try_collect().await.unwrap();
    assert_eq!(rows_of_stream(&streams[0].concat()), 10);

    drop(response);
    let freed = async { while peer.fetch(&request).await.is_ok() {} };
    tokio::time::timeout(std::time::Duration::from_secs(60), freed).await.unwrap();
    assert_eq!(peer.fetch(&request).await.err().unwrap().kind(), ErrorKind::NotFound);
}
