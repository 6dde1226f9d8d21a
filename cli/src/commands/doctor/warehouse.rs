//! Performs each operation that the cluster needs on the warehouse, and names the permission that a denied one needs.

use chrono::Utc;
use futures::StreamExt;
use stevedore_cluster::ClusterMarker;
use stevedore_cluster::config::CoordinatorConfig;
use stevedore_coordinator::node::StartOptions;
use stevedore_storage::{CredentialVendor, ListOptions, Store};
use stevedore_tables::stores::connect_warehouse;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};

use super::Report;

const FOLDER: &str = "_stevedore/doctor/";
const CONTENT: &[u8] = b"written by stevedore doctor\n";
/// One byte more than the writer's first part.
const MULTIPART_BYTES: usize = (8 << 20) + 1;
/// Stores reject requests at 15 minutes. Tokens and certificates fail earlier.
const MAX_SKEW_SECONDS: i64 = 300;
const NOTABLE_SKEW_SECONDS: i64 = 10;

/// The name of a check, and the permission that it needs on S3, Google Cloud Storage and Azure.
type Operation = (&'static str, [&'static str; 3]);

const AZURE_READER: &str = "the role Storage Blob Data Reader";
const AZURE_WRITER: &str = "the role Storage Blob Data Contributor";
const LIST: Operation = ("list", ["s3:ListBucket", "storage.objects.list", AZURE_READER]);
const READ: Operation = ("read", ["s3:GetObject", "storage.objects.get", AZURE_READER]);
const WRITE: Operation = ("write", ["s3:PutObject", "storage.objects.create", AZURE_WRITER]);
const CONDITIONAL: Operation = ("conditional write", WRITE.1);
const MULTIPART: Operation =
    ("multipart upload", ["s3:PutObject", "storage.multipartUploads.create", AZURE_WRITER]);
const DELETE: Operation = ("delete", ["s3:DeleteObject", "storage.objects.delete", AZURE_WRITER]);
const ABORT: Operation =
    ("upload cleanup", ["s3:ListBucketMultipartUploads", "storage.multipartUploads.list", AZURE_WRITER]);

pub(super) async fn check(report: &mut Report, config: &CoordinatorConfig, options: &StartOptions) {
    let warehouse = match connect_warehouse(config).await {
        Ok(warehouse) => warehouse,
        Err(error) => {
            report.record("warehouse", Err(error));
            return;
        }
    };
    let (store, region) = (warehouse.store(), warehouse.spec().params.get("region"));
    let region = region.map(|region| format!(" in region {region}")).unwrap_or_default();
    let path = format!("{FOLDER}{}", uuid::Uuid::new_v4());
    // Any response has the time, so this fails only without a connection or credentials.
    let time = store.time(&path).await;
    let credentials = warehouse.credentials().map(|name| format!(", with {name}")).unwrap_or_default();
    let reached = time.clone().map(|_| format!("{}{region}{credentials}", store.root_uri()));
    if !report.record("warehouse", reached) {
        return;
    }
    if let Ok(Some(time)) = time {
        clock(report, (Utc::now() - time).num_seconds());
    }
    let mut record = |operation: Operation, result: Result<()>| {
        report.record(operation.0, with_permission(store, operation, result).map(|()| String::new()))
    };
    record(LIST, store.list(FOLDER, ListOptions::default()).next().await.transpose().map(drop));
    if !record(WRITE, store.put(&path, CONTENT.into()).await) {
        return;
    }
    let can_read = record(READ, read(store, &path).await);
    record(CONDITIONAL, is_not_overwritten(store, &path).await);
    let large = format!("{path}-parts");
    let is_uploaded = record(MULTIPART, upload(store, &large).await);
    let deleted = async {
        for path in [&path].into_iter().chain(is_uploaded.then_some(&large)) {
            store.delete(path).await?;
        }
        Ok(())
    };
    record(DELETE, deleted.await);
    if let Err(error) = with_permission(store, ABORT, store.abort_uploads(&path).await.map(drop)) {
        report.warn(
            ABORT.0,
            format!("only a lifecycle rule can remove the uploads of killed workers: {error}"),
        );
    }
    if options.vends_credentials {
        let vended = async {
            CredentialVendor::new(&warehouse, options.vending_role_arn.clone())?
                .vend(&store.uri(&path), false)
                .await
        };
        report.record("vended credentials", vended.await.map(|_| String::new()));
    }
    if can_read {
        let owner = ClusterMarker::read(store).await.and_then(|marker| match marker {
            Some(marker) if marker.cluster_id != config.cluster_id => {
                Err(Error::conflict(format!("the warehouse belongs to cluster '{}'", marker.cluster_id))
                    .hint(format!(
                        "to check that cluster, add --cluster-id {}; a new one needs another warehouse",
                        marker.cluster_id
                    )))
            }
            Some(marker) => Ok(format!("cluster '{}'", marker.cluster_id)),
            None => Ok("none yet".to_owned()),
        });
        report.record("owner", owner);
    }
}

fn clock(report: &mut Report, ahead: i64) {
    let relation = if ahead < 0 { "behind" } else { "ahead of" };
    let skew = format!("this machine is {} seconds {relation} the store", ahead.abs());
    match ahead.abs() {
        MAX_SKEW_SECONDS.. => {
            _ = report.record("clock", Err(Error::invalid(skew).hint("synchronize it with NTP")))
        }
        NOTABLE_SKEW_SECONDS.. => report.warn("clock", skew),
        _ => _ = report.record("clock", Ok(String::new())),
    }
}

fn with_permission(store: &Store, (_, [s3, google, azure]): Operation, result: Result<()>) -> Result<()> {
    let permission = match store.root().kind() {
        StoreKind::S3 => s3,
        StoreKind::Gcs => google,
        StoreKind::Azblob => azure,
        _ => return result,
    };
    result.map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => Error::denied(format!("{error} (this operation needs {permission})")),
        _ => error,
    })
}

async fn read(store: &Store, path: &str) -> Result<()> {
    let file = store.open_current(path).await?;
    match file.read_range(1..file.size()).await? == CONTENT[1..] {
        true => Ok(()),
        false => Err(Error::storage("the store returned other bytes than were written")),
    }
}

async fn is_not_overwritten(store: &Store, path: &str) -> Result<()> {
    match store.put_new(path, CONTENT.into()).await {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
        Ok(()) => {
            Err(Error::storage("the store overwrote a file, so two clusters could take the same warehouse")
                .hint("use a store or version that supports If-None-Match"))
        }
    }
}

async fn upload(store: &Store, path: &str) -> Result<()> {
    let mut writer = store.writer(path).await?;
    writer.write(vec![0; MULTIPART_BYTES].into()).await?;
    writer.finish().await
}
