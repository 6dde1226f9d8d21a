#![allow(clippy::unwrap_used, clippy::expect_used)]
//! Writes versions to a local directory, and reads them back through iceberg's own scan planning.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures::TryStreamExt;
use iceberg::TableIdent;
use iceberg::spec::{
    DataContentType, DataFileBuilder, DataFileFormat, Datum, FormatVersion, Literal, Operation,
    SnapshotReference, SnapshotRetention, Struct, TableMetadata, Transform, serialize_data_file_to_json,
};
use iceberg::table::Table;
use stevedore_iceberg::ancestry::COMMIT_ID;
use stevedore_iceberg::row_lineage::JOB_ID;
use stevedore_state::streams::StreamMove;
use stevedore_types::ErrorKind;
use stevedore_types::clock::{Clock, SystemClock};
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::{FileIndex, StreamId};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;

use super::load_record::{Line, LineWriter, LoadedFile, NewRecord};
use super::merges::SMALL_MANIFESTS_MAX;
use super::*;

struct Warehouse {
    folder: tempfile::TempDir,
    committer: Committer,
}

fn column(name: &str, ty: &str) -> Column {
    Column {
        id: 0,
        name: name.to_owned(),
        ty: SqlType::parse(ty).unwrap(),
        nullable: true,
        default: None,
        comment: None,
    }
}

impl Warehouse {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), committer: Committer::new(FileIO::new_with_fs()) }
    }

    async fn create(&self, partition_by: Vec<PartitionField>) -> Created {
        let mut with_default = column("d", "MAP(VARCHAR, TUPLE(x INT, y VARIANT))");
        with_default.default = Some("NULL".into());
        let columns = vec![
            column("id", "BIGINT UNSIGNED"),
            with_default,
            column("v", "VECTOR(3)"),
            column("s", "VARCHAR"),
        ];
        self.create_with(columns, partition_by).await
    }

    async fn create_with(&self, columns: Vec<Column>, partition_by: Vec<PartitionField>) -> Created {
        let new = NewTable {
            location: format!("{}/t", self.folder.path().display()),
            schema: TableSchema { columns },
            partition_by,
            properties: HashMap::from([("comment".to_owned(), "hello".to_owned())]),
        };
        self.committer.create_table(&new, &[]).await.unwrap()
    }

    async fn planned(&self, location: &str) -> Vec<(String, u64)> {
        let metadata = self.committer.load(location).await.unwrap();
        let table = Table::builder()
            .file_io(self.committer.file_io().clone())
            .metadata(metadata)
            .metadata_location(location.to_owned())
            .identifier(TableIdent::from_strs(["d", "t"]).unwrap())
            .runtime(iceberg::Runtime::try_current().unwrap())
            .build()
            .unwrap();
        let scan = table.scan().build().unwrap();
        let mut files: Vec<(String, u64)> = scan
            .plan_files()
            .await
            .unwrap()
            .map_ok(|task| {
                (task.data_file_path().rsplit('/').next().unwrap().to_owned(), task.record_count().unwrap())
            })
            .try_collect()
            .await
            .unwrap();
        files.sort();
        files
    }
}

fn data_file(metadata: &TableMetadata, name: &str, rows: u64, partition: Option<&str>) -> String {
    let mut builder = DataFileBuilder::default();
    builder
        .content(DataContentType::Data)
        .file_path(format!("{}/data/{name}", metadata.location()))
        .file_format(DataFileFormat::Parquet)
        .record_count(rows)
        .file_size_in_bytes(rows * 10)
        .partition_spec_id(metadata.default_partition_spec_id())
        .lower_bounds(HashMap::from([(4, Datum::string("a"))]))
        .upper_bounds(HashMap::from([(4, Datum::string("z"))]))
        .partition(match partition {
            Some(value) => Struct::from_iter([Some(Literal::string(value))]),
            None => Struct::empty(),
        });
    serialize_data_file_to_json(
        builder.build().unwrap(),
        metadata.default_partition_type(),
        FormatVersion::V2,
    )
    .unwrap()
}

fn append(metadata: &TableMetadata, job: &str, files: Vec<String>) -> Append {
    Append {
        data_files: files.into_iter().map(Into::into).collect(),
        schema_id: metadata.current_schema_id(),
        spec_id: metadata.default_partition_spec_id(),
        job_id: job.to_owned(),
        commit_id: format!("{job}-1"),
        now_ms: 1,
        summary: BTreeMap::from([("stevedore.statement".to_owned(), "COPY".to_owned())]),
        evolution: None,
        loads: Loads::None,
    }
}

fn file(name: &str, rows: u64) -> (String, u64) {
    (name.to_owned(), rows)
}

#[tokio::test]
async fn a_created_table_keeps_its_exact_columns() {
    let warehouse = Warehouse::new();
    let created = warehouse.create(vec![]).await;
    let read = warehouse.committer.load(&created.metadata_location).await.unwrap();
    assert_eq!(TableSchema::from_metadata(&read).unwrap(), created.schema);
    let types: Vec<String> = created.schema.columns.iter().map(|c| c.ty.to_string()).collect();
    assert_eq!(types, ["BIGINT UNSIGNED", "MAP(VARCHAR, TUPLE(x INT, y VARIANT))", "VECTOR(3)", "VARCHAR"]);
    assert_eq!(created.schema.columns[1].default.as_deref(), Some("NULL"));
    assert_eq!(read.properties()["comment"], "hello");
    assert!(created.metadata_location.contains("/t/metadata/00000-"), "{}", created.metadata_location);
    assert_eq!(warehouse.planned(&created.metadata_location).await, []);
}

fn record(paths: &[&str]) -> Loads {
    let mut lines = LineWriter::new().unwrap();
    for path in paths {
        let version = FileVersion { size: 1, etag: None, version: None, last_modified_ms: 0 };
        let path = (*path).to_owned();
        let file = LoadedFile { index: FileIndex(0), path, version, rows: 1, errors: 0, purged: false };
        lines.add(&Line::File(file)).unwrap();
    }
    Loads::Of(lines.finish().unwrap())
}

/// The loads of each record, newest record first.
async fn load_history(committer: &Committer, metadata: &TableMetadata) -> Vec<Vec<String>> {
    let (mut records, mut next) = (Vec::new(), load_record::newest(metadata).map(str::to_owned));
    while let Some(name) = next.take() {
        let mut loads = Vec::new();
        for line in committer.read_record(metadata, &name).await.unwrap().unwrap() {
            match line.unwrap() {
                Line::After(before) => next = Some(before),
                Line::File(file) => loads.push(file.path),
                line => loads.push(format!("{line:?}")),
            }
        }
        records.push(loads);
    }
    records
}

#[tokio::test]
async fn inline_records_keep_the_whole_history_in_few_files() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await.metadata;
    let mut consumes = LineWriter::new().unwrap();
    consumes.add(&Line::Stream(StreamMove { stream: StreamId(1), from: None, to: Some(1) })).unwrap();
    let half = "x".repeat(9_000);
    // The minute, the loads of a group commit, and the files that it writes.
    let commits = [
        (0, vec![record(&["first"])], 1),
        (1, vec![record(&["a"]), record(&["b"])], 0),
        (1, vec![Loads::None], 0),
        (2, vec![record(&[&half])], 0),
        (2, vec![record(&[&half])], 1),
        (3, vec![record(&[&half, &half])], 2),
        (9, vec![record(&["line\nbreak"])], 0),
        (10, vec![record(&["next period"])], 1),
        (11, vec![Loads::Of(consumes.finish().unwrap())], 2),
        (12, vec![record(&["c"])], 0),
        (60, vec![record(&["much later"])], 2),
        (61, vec![record(&["d"])], 0),
        (62, vec![Loads::Forgotten], 1),
        (63, vec![record(&["e"])], 0),
    ];
    let (mut metadata, mut history) = (created.clone(), Vec::new());
    for (minute, loads, files) in commits {
        let added = loads.iter().filter(|loads| matches!(loads, Loads::Of(_))).count();
        let is_forgotten = matches!(loads[0], Loads::Forgotten);
        let appends =
            Vec::from_iter(loads.into_iter().map(|loads| Append { loads, ..append(&created, "j", vec![]) }));
        let attempt = || NewRecord::of(&metadata, &Vec::from_iter(&appends), minute * 60_000).unwrap();
        let (won, lost) = (attempt(), attempt());
        assert_eq!(committer.write_record(&won).await.unwrap().len(), files, "minute {minute}");
        committer.discard_files(&committer.write_record(&lost).await.unwrap()).await;
        metadata = pending::apply_updates(&metadata, None, &won.updates).unwrap().metadata;
        let now = Vec::from_iter(load_history(committer, &metadata).await.into_iter().rev().flatten());
        if is_forgotten {
            assert_eq!(now, ["Forgotten"]);
        } else {
            assert!(now.starts_with(&history) && now.len() >= history.len() + added, "minute {minute}");
        }
        history = now;
    }
    assert_eq!(history, ["Forgotten", "e"]);
}

#[tokio::test]
async fn each_version_links_to_its_full_load_history() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let metadata = &created.metadata;
    let load = |job, path| Append { loads: record(&[path]), ..append(metadata, job, vec![]) };
    let lost = committer.append(&created.metadata_location, &load("a", "a.csv")).await.unwrap();
    let together = [load("b", "b.csv"), append(metadata, "c", vec![]), load("d", "d.csv")];
    let won = committer.append_together(&created.metadata_location, &together).await.unwrap();
    let won = won.prepared.unwrap().metadata_location;
    let rebased = committer.append(&won, &load("a", "a.csv")).await.unwrap().metadata_location;
    // A commit that loads nothing leaves the record unchanged.
    let last = committer.append(&rebased, &append(metadata, "e", vec![])).await.unwrap().metadata_location;

    let recorded = async |location: &str| {
        load_history(committer, &committer.load(location).await.unwrap()).await.concat()
    };
    assert_eq!(recorded(&last).await, ["a.csv", "b.csv", "d.csv"]);
    assert_eq!(recorded(&won).await, ["b.csv", "d.csv"]);
    let emptied = committer.truncate(&last, "f", "f-1", 1).await.unwrap().metadata_location;
    assert_eq!(recorded(&emptied).await, ["Forgotten"]);
    // A discarded version leaves no files behind.
    committer.discard_files(&lost.written).await;
    let gone = committer.file_io().new_input(&lost.written[0]).unwrap();
    assert!(!gone.exists().await.unwrap());
}

#[tokio::test]
async fn appends_add_up_and_a_lost_race_is_rebased() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let metadata = &created.metadata;
    let ours = append(metadata, "job-1", vec![data_file(metadata, "a.parquet", 3, None)]);
    let theirs = append(metadata, "job-2", vec![data_file(metadata, "b.parquet", 4, None)]);

    let lost = committer.append(&created.metadata_location, &ours).await.unwrap();
    let won = committer.append(&created.metadata_location, &theirs).await.unwrap();
    let rebased = committer.append(&won.metadata_location, &ours).await.unwrap();

    assert_eq!(warehouse.planned(&won.metadata_location).await, [file("b.parquet", 4)]);
    assert_eq!(
        warehouse.planned(&rebased.metadata_location).await,
        [file("a.parquet", 3), file("b.parquet", 4)]
    );
    assert_eq!((rebased.rows_total, rebased.bytes_total), (7, 70));

    let read = committer.load(&rebased.metadata_location).await.unwrap();
    let snapshot = read.current_snapshot().unwrap();
    assert_eq!(Some(snapshot.snapshot_id()), rebased.snapshot_id);
    assert_eq!(snapshot.parent_snapshot_id(), won.snapshot_id);
    assert_eq!(snapshot.sequence_number(), 2);
    assert!(snapshot.timestamp_ms() >= created.metadata.last_updated_ms());
    let summary = &snapshot.summary().additional_properties;
    for (key, value) in [
        ("added-data-files", "1"),
        ("added-records", "3"),
        ("total-data-files", "2"),
        ("total-records", "7"),
        ("total-files-size", "70"),
        (JOB_ID, "job-1"),
        (COMMIT_ID, "job-1-1"),
        ("stevedore.statement", "COPY"),
    ] {
        assert_eq!(summary[key], value, "{key}");
    }
    assert_eq!(read.metadata_log().len(), 2);
    let jobs = read.snapshots().map(|snapshot| snapshot.summary().additional_properties[JOB_ID].as_str());
    assert_eq!(jobs.collect::<std::collections::BTreeSet<_>>(), ["job-1", "job-2"].into());

    committer.discard_files(&lost.written).await;
    for location in &lost.written {
        assert!(!committer.file_io().exists(location).await.unwrap(), "{location}");
    }
    assert_eq!(warehouse.planned(&rebased.metadata_location).await.len(), 2);
}

#[tokio::test]
async fn truncate_and_overwrite_remove_earlier_files() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let metadata = &created.metadata;
    let files = vec![data_file(metadata, "a.parquet", 3, None), data_file(metadata, "b.parquet", 4, None)];
    let full = committer.append(&created.metadata_location, &append(metadata, "job-1", files)).await.unwrap();

    let empty = committer.truncate(&full.metadata_location, "job-2", "c", 1).await.unwrap();
    assert_eq!(warehouse.planned(&empty.metadata_location).await, []);
    assert_eq!((empty.rows_total, empty.bytes_total), (0, 0));
    let read = committer.load(&empty.metadata_location).await.unwrap();
    let summary = read.current_snapshot().unwrap().summary();
    assert_eq!(summary.operation, Operation::Delete);
    assert_eq!(summary.additional_properties["deleted-records"], "7");

    let again = append(metadata, "job-3", vec![data_file(metadata, "c.parquet", 5, None)]);
    let refilled = committer.append(&empty.metadata_location, &again).await.unwrap();
    assert_eq!(warehouse.planned(&refilled.metadata_location).await, [file("c.parquet", 5)]);

    let replacing = append(metadata, "job-4", vec![data_file(metadata, "d.parquet", 6, None)]);
    let replaced = committer.overwrite(&refilled.metadata_location, &replacing).await.unwrap();
    assert_eq!(warehouse.planned(&replaced.metadata_location).await, [file("d.parquet", 6)]);
    assert_eq!(replaced.rows_total, 6);
    let read = committer.load(&replaced.metadata_location).await.unwrap();
    assert_eq!(read.current_snapshot().unwrap().summary().operation, Operation::Overwrite);
}

#[tokio::test]
async fn files_are_replaced_by_others_unless_they_changed_since_they_were_read() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let metadata = &created.metadata;
    let files = |names: &[(&str, u64)]| -> Vec<String> {
        names.iter().map(|(name, rows)| data_file(metadata, name, *rows, None)).collect()
    };
    let at = |name: &str| format!("{}/data/{name}", metadata.location());
    let first = append(metadata, "job-1", files(&[("a", 3), ("b", 4), ("c", 5)]));
    let first = committer.append(&created.metadata_location, &first).await.unwrap();
    let base = first.snapshot_id;
    // A concurrent append is not a conflict.
    let added = append(metadata, "job-2", files(&[("d", 6)]));
    let added = committer.append(&first.metadata_location, &added).await.unwrap();

    let change = append(metadata, "job-3", files(&[("b2", 2)]));
    let changed = committer
        .rewrite(&added.metadata_location, &change, &[at("a"), at("b")], base, RewrittenRows::Changed)
        .await
        .unwrap();
    let expected = [file("b2", 2), file("c", 5), file("d", 6)];
    assert_eq!(warehouse.planned(&changed.metadata_location).await, expected);
    assert_eq!((changed.rows_total, changed.bytes_total), (13, 130));
    let read = committer.load(&changed.metadata_location).await.unwrap();
    let summary = read.current_snapshot().unwrap().summary();
    assert_eq!(summary.operation, Operation::Overwrite);
    for (key, value) in [("deleted-data-files", "2"), ("deleted-records", "7"), ("added-records", "2")] {
        assert_eq!(summary.additional_properties[key], value, "{key}");
    }
    // Files that remain keep their history.
    let manifests = committer.live_manifests(&read).await.unwrap();
    assert_eq!(manifests.len(), 3);
    let mut entries = Vec::new();
    for manifest in &manifests {
        let manifest = committer.load_manifest(&read, manifest).await.unwrap();
        entries.extend(manifest.entries().iter().filter(|entry| entry.is_alive()).cloned());
    }
    let c = entries.iter().find(|entry| entry.file_path() == at("c")).unwrap();
    assert_eq!((c.sequence_number(), c.snapshot_id()), (Some(1), base));
    // Only they keep their bounds, which are values of rows.
    let mut without_bounds = HashSet::new();
    for manifest in committer.manifests_of(&read, read.current_snapshot().unwrap()).await.unwrap() {
        let manifest = committer.load_manifest(&read, &manifest).await.unwrap();
        for entry in manifest.entries() {
            if entry.data_file.lower_bounds().is_empty() && entry.data_file.upper_bounds().is_empty() {
                without_bounds.insert(entry.file_path().to_owned());
            }
        }
    }
    assert_eq!(without_bounds, HashSet::from([at("a"), at("b")]));

    // A file that was read, or the base snapshot, no longer exists, so nothing is prepared.
    let late = append(metadata, "job-4", files(&[("b3", 1)]));
    for (removed, base) in [(vec![at("c"), at("b")], base), (vec![at("c")], Some(1))] {
        let error = committer
            .rewrite(&changed.metadata_location, &late, &removed, base, RewrittenRows::Changed)
            .await
            .unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Conflict, "{error}");
    }
    assert_eq!(warehouse.planned(&changed.metadata_location).await, expected);

    // A file that lost all its rows is not replaced, and an empty change removes nothing.
    let nothing = append(metadata, "job-5", Vec::new());
    let base = changed.snapshot_id;
    let deleted = committer
        .rewrite(&changed.metadata_location, &nothing, &[at("d")], base, RewrittenRows::Changed)
        .await
        .unwrap();
    assert_eq!(warehouse.planned(&deleted.metadata_location).await, [file("b2", 2), file("c", 5)]);
    let read = committer.load(&deleted.metadata_location).await.unwrap();
    assert_eq!(read.current_snapshot().unwrap().summary().operation, Operation::Delete);
    let same = committer
        .rewrite(&deleted.metadata_location, &nothing, &[], base, RewrittenRows::Changed)
        .await
        .unwrap();
    assert_eq!(warehouse.planned(&same.metadata_location).await, [file("b2", 2), file("c", 5)]);
}

#[tokio::test]
async fn files_of_many_commits_are_replaced_in_few_manifests_which_others_read_as_they_are_cached() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let Created { metadata, metadata_location: mut location, .. } = warehouse.create(vec![]).await;
    let (mut removed, mut base) = (Vec::new(), None);
    for n in 0..10 {
        let files = ["goes", "stays"].map(|name| data_file(&metadata, &format!("{name}-{n}"), 1, None));
        let added = committer.append(&location, &append(&metadata, "job", files.into())).await.unwrap();
        (location, base) = (added.metadata_location, added.snapshot_id);
        removed.push(format!("{}/data/goes-{n}", metadata.location()));
    }
    let together = append(&metadata, "job", vec![data_file(&metadata, "together", 10, None)]);
    let location = committer
        .rewrite(&location, &together, &removed, base, RewrittenRows::Same)
        .await
        .unwrap()
        .metadata_location;
    assert_eq!(warehouse.planned(&location).await.len(), 11);
    let whole = committer.load(&location).await.unwrap();
    let manifests = committer.live_manifests(&whole).await.unwrap();
    assert_eq!(manifests.len(), 2);

    let other = Committer::new(FileIO::new_with_fs());
    let head = other.head(&location).await.unwrap();
    assert_eq!((head.snapshots().len(), whole.snapshots().len()), (1, 11));
    assert_eq!((head.current_snapshot(), head.properties()), (whole.current_snapshot(), whole.properties()));
    assert_eq!(other.live_manifests(&head).await.unwrap(), manifests);
    assert_eq!(other.load(&location).await.unwrap(), whole);
}

#[tokio::test]
async fn updates_are_refused_on_a_table_that_has_changed_since() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let Created { metadata, metadata_location, .. } = warehouse.create(vec![]).await;
    let rows = |name: &str| append(&metadata, name, vec![data_file(&metadata, name, 1, None)]);
    let pending = committer.plan_append(&Arc::new(metadata.clone()), &rows("a")).await.unwrap();
    let appended = committer.append(&metadata_location, &rows("b")).await.unwrap();
    let altered = committer.drop_column(&metadata_location, "s").await.unwrap();
    for changed in [appended, altered] {
        let error = committer.write_version(&changed.metadata_location, &pending).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Conflict, "{error}");
    }
    assert_eq!(committer.write_version(&metadata_location, &pending).await.unwrap().rows_total, 1);
}

/// Commits a ref to the current snapshot, as another engine would, and moves `main` to `main_at`.
async fn add_ref(
    committer: &Committer,
    location: &str,
    name: &str,
    retention: SnapshotRetention,
    main_at: i64,
) -> String {
    let metadata = committer.load(location).await.unwrap();
    let reference = SnapshotReference::new(metadata.current_snapshot_id().unwrap(), retention);
    let main = SnapshotReference::new(main_at, SnapshotRetention::branch(None, None, None));
    let builder = snapshot::next_version(&metadata, Some(location)).unwrap();
    let built = builder.set_ref(name, reference).unwrap().set_ref("main", main).unwrap().build().unwrap();
    committer.write_next(location, built, Totals::default(), Vec::new()).await.unwrap().metadata_location
}

#[tokio::test]
async fn commits_and_expiry_keep_refs_and_their_files() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let Created { metadata, metadata_location, .. } = warehouse.create(vec![]).await;
    let rows = |name: &str| append(&metadata, name, vec![data_file(&metadata, name, 1, None)]);
    let id = |version: &Prepared| version.snapshot_id.unwrap();
    let expire = async |location: &str, snapshots: &[i64]| {
        let before = committer.load(location).await.unwrap();
        let left = committer.only_in(&before, snapshots).await.unwrap();
        let names: Vec<String> = left.data.iter().map(|file| sweep::file_name(file).to_owned()).collect();
        (committer.expire(location, snapshots).await.unwrap().metadata_location, names)
    };

    // The branch `dev` replaces file a, which `main` still has in its later snapshot, tagged `audit`.
    let first = committer.append(&metadata_location, &rows("a")).await.unwrap();
    let second = committer.append(&first.metadata_location, &rows("b")).await.unwrap();
    let fork = committer.overwrite(&second.metadata_location, &rows("c")).await.unwrap();
    let branch = SnapshotRetention::branch(None, None, None);
    let location = add_ref(committer, &fork.metadata_location, "dev", branch, id(&second)).await;
    let tagged = committer.append(&location, &rows("d")).await.unwrap();
    let tag = SnapshotRetention::Tag { max_ref_age_ms: None };
    let location = add_ref(committer, &tagged.metadata_location, "audit", tag, id(&tagged)).await;
    let replaced = committer.overwrite(&location, &rows("e")).await.unwrap();
    let last = committer.truncate(&replaced.metadata_location, "t", "t", 1).await.unwrap();
    let last = committer.rename_column(&last.metadata_location, "s", "t").await.unwrap();

    let all = committer.load(&last.metadata_location).await.unwrap();
    let end = Moment { now_ms: all.last_updated_ms() + 1, unread_ms: i64::MAX };
    let expired = Retention { age_ms: 0, at_least: 1, at_most: 1 }.thinned(&all, end, &[]);
    assert_eq!(expired, [id(&replaced), id(&second), id(&first)]);
    // The second step has a gap where the branches parted, so the first snapshot's neighbor is on the other branch.
    let (location, unused) = expire(&last.metadata_location, &[id(&second)]).await;
    assert!(unused.is_empty(), "{unused:?}");
    let (location, unused) = expire(&location, &[id(&first)]).await;
    assert!(unused.is_empty(), "{unused:?}");
    let (location, unused) = expire(&location, &[id(&replaced)]).await;
    assert_eq!(unused, ["e"]);

    let kept = committer.load(&location).await.unwrap();
    let head = |name| kept.snapshot_for_ref(name).map(|snapshot| snapshot.snapshot_id());
    assert_eq!((head("dev"), head("audit")), (fork.snapshot_id, tagged.snapshot_id));
    let named = committer.named_files(&location).await.unwrap();
    assert_eq!(["a", "b", "c", "d", "e"].map(|name| named.contains(name)), [true, true, true, true, false]);
}

#[tokio::test]
async fn a_file_that_another_engine_adds_again_outlives_its_first_snapshot() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let Created { metadata, metadata_location, .. } = warehouse.create(vec![]).await;
    let rows = |name: &str| append(&metadata, name, vec![data_file(&metadata, name, 1, None)]);
    let first = committer.append(&metadata_location, &rows("a")).await.unwrap();
    let replaced = committer.overwrite(&first.metadata_location, &rows("b")).await.unwrap();
    let again = committer.append(&replaced.metadata_location, &rows("a")).await.unwrap();
    let mut json = serde_json::to_value(&*committer.load(&again.metadata_location).await.unwrap()).unwrap();
    let snapshots = json["snapshots"].as_array_mut().unwrap();
    let last =
        snapshots.iter_mut().find(|snapshot| snapshot["snapshot-id"].as_i64() == again.snapshot_id).unwrap();
    last["summary"].as_object_mut().unwrap().remove(COMMIT_ID);
    let metadata: TableMetadata = serde_json::from_value(json).unwrap();
    let unused = committer.only_in(&metadata, &[first.snapshot_id.unwrap()]).await.unwrap();
    assert!(unused.data.is_empty() && !unused.metadata.is_empty(), "{unused:?}");
}

#[tokio::test]
async fn expiry_in_the_middle_of_the_history_frees_exactly_the_files_that_no_snapshot_has() {
    for is_added_again in [false, true] {
        let warehouse = Warehouse::new();
        let committer = &warehouse.committer;
        let Created { metadata, metadata_location: mut location, .. } = warehouse.create(vec![]).await;
        let foreign = committer.for_external_table(committer.file_io().clone());
        let rows = |name: &str| append(&metadata, name, vec![data_file(&metadata, name, 1, None)]);
        let mut ids = Vec::new();
        for number in 0..10 {
            let version = match number {
                2 | 8 => committer.overwrite(&location, &rows(&number.to_string())).await,
                5 if is_added_again => foreign.append(&location, &rows("0")).await,
                _ => committer.append(&location, &rows(&number.to_string())).await,
            };
            let version = version.unwrap();
            ids.extend(version.snapshot_id);
            location = version.metadata_location;
        }
        for numbers in [&[1, 5][..], &[4, 6], &[7], &[0, 3], &[2, 8]] {
            let expired: Vec<i64> = numbers.iter().map(|number| ids[*number]).collect();
            let before = committer.load(&location).await.unwrap();
            let named = committer.named_files(&location).await.unwrap();
            let mut pending = committer.plan_expire(&before, &expired, SystemClock.now_ms()).await.unwrap();
            pending.updates.extend(record_gaps(&before, &expired).unwrap());
            location = committer.write_version(&location, &pending).await.unwrap().metadata_location;
            let mut unnamed = &named - &committer.named_files(&location).await.unwrap();
            unnamed.retain(|name| !name.ends_with(METADATA_SUFFIX));
            let freed = committer.only_in(&before, &expired).await.unwrap();
            let freed =
                freed.data.iter().chain(&freed.metadata).map(|file| sweep::file_name(file).to_owned());
            assert_eq!(freed.collect::<HashSet<_>>(), unnamed, "{numbers:?}");
        }
    }
}

#[tokio::test]
async fn a_table_that_is_ahead_of_the_clock_can_be_changed() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let Created { metadata, metadata_location, .. } = warehouse.create(vec![]).await;
    let now_ms = metadata.last_updated_ms() + 3_600_000;
    let ahead = Append { now_ms, ..append(&metadata, "job", Vec::new()) };
    let first = committer.append(&metadata_location, &ahead).await.unwrap();
    let second = committer.append(&first.metadata_location, &ahead).await.unwrap();
    let next = committer.rename_column(&second.metadata_location, "s", "t").await.unwrap();
    let next = committer.set_properties(&next.metadata_location, HashMap::new(), &[]).await.unwrap();
    let next = committer.expire(&next.metadata_location, &[first.snapshot_id.unwrap()]).await.unwrap();
    let read = TableMetadata::read_from(committer.file_io(), &next.metadata_location).await.unwrap();
    assert_eq!((read.last_updated_ms(), read.last_sequence_number()), (now_ms, 2));
    assert_eq!((read.snapshots().len(), read.current_snapshot_id()), (1, second.snapshot_id));
}

#[tokio::test]
async fn small_manifests_are_merged_and_their_files_keep_their_history() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let mut location = created.metadata_location.clone();
    let mut commits = 0;
    // Commits continue while a merge is written, and the first commit after it adopts it.
    let (metadata, manifests) = loop {
        let files = vec![data_file(&created.metadata, &format!("{commits:03}.parquet"), 1, None)];
        let append = append(&created.metadata, &format!("job-{commits}"), files);
        // Of two versions with the same base, only the second is kept. An adopted merge must remain available to both.
        let lost = committer.append(&location, &append).await.unwrap();
        committer.discard_files(&lost.written).await;
        location = committer.append(&location, &append).await.unwrap().metadata_location;
        commits += 1;
        let metadata = committer.load(&location).await.unwrap();
        let manifests = committer.live_manifests(&metadata).await.unwrap();
        if manifests.len() < commits {
            break (metadata, manifests);
        }
        assert!(commits < 20 * SMALL_MANIFESTS_MAX, "nothing is merged");
    };
    assert!(commits > SMALL_MANIFESTS_MAX);
    let merged = committer.load_manifest(&metadata, manifests.last().unwrap()).await.unwrap();
    let sequences: HashSet<Option<i64>> = merged.entries().iter().map(|e| e.sequence_number()).collect();
    assert_eq!(sequences.len(), commits - (manifests.len() - 1));
    assert!(sequences.len() > SMALL_MANIFESTS_MAX);
    assert_eq!(warehouse.planned(&location).await.len(), commits);
    assert_eq!(metadata.metadata_log().len(), commits.min(100));
}

#[tokio::test]
async fn rows_of_several_jobs_are_one_version_that_names_them() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let metadata = &created.metadata;
    let one = |job: &str, rows| append(metadata, job, vec![data_file(metadata, job, rows, None)]);
    let misfit = Append { spec_id: 7, ..one("c", 1) };
    let appends = [one("a", 1), misfit.clone(), one("b", 2), append(metadata, "d", Vec::new())];
    let together = committer.append_together(&created.metadata_location, &appends).await.unwrap();
    let prepared = together.prepared.unwrap();
    assert_eq!(together.refused.iter().map(|(index, _)| *index).collect::<Vec<_>>(), [1]);
    assert_eq!(together.refused[0].1.kind(), ErrorKind::Conflict);
    assert_eq!(warehouse.planned(&prepared.metadata_location).await, [file("a", 1), file("b", 2)]);
    assert_eq!(prepared.rows_total, 3);
    let read = committer.load(&prepared.metadata_location).await.unwrap();
    let summary = &read.current_snapshot().unwrap().summary().additional_properties;
    assert_eq!((summary[JOB_IDS].as_str(), summary.get(JOB_ID)), ("a,b,d", None));
    assert_eq!(committer.live_manifests(&read).await.unwrap().len(), 1);
    let nothing = committer.append_together(&prepared.metadata_location, &[misfit]).await.unwrap();
    assert!(nothing.prepared.is_none());
}

#[tokio::test]
async fn a_job_whose_files_cannot_be_added_does_not_hold_up_the_others() {
    let warehouse = Warehouse::new();
    let created = warehouse.create(vec![]).await;
    let metadata = &created.metadata;
    let reported = |name| data_file(metadata, name, 1, None);
    let appends = [vec![reported("a"), reported("a")], vec![reported("b")], vec!["{}".to_owned()]]
        .map(|files| append(metadata, "job", files));
    let together = warehouse.committer.append_together(&created.metadata_location, &appends).await.unwrap();
    assert_eq!(together.refused.iter().map(|(index, _)| *index).collect::<Vec<_>>(), [0, 2]);
    assert_eq!(warehouse.planned(&together.prepared.unwrap().metadata_location).await, [file("b", 1)]);
}

#[tokio::test]
async fn the_manifests_of_a_wide_table_hold_fewer_files() {
    for (columns, expected) in [(4, vec![450]), (50, vec![400, 50]), (1000, vec![200, 200, 50])] {
        let warehouse = Warehouse::new();
        let committer = &warehouse.committer;
        let columns = (0..columns).map(|n| column(&format!("c{n}"), "VARCHAR")).collect();
        let Created { metadata, metadata_location, .. } = warehouse.create_with(columns, vec![]).await;
        let files = (0..450).map(|n| data_file(&metadata, &n.to_string(), 2, None)).collect();
        let prepared = committer.append(&metadata_location, &append(&metadata, "job", files)).await.unwrap();
        assert_eq!(
            (warehouse.planned(&prepared.metadata_location).await.len(), prepared.rows_total),
            (450, 900)
        );
        let read = committer.load(&prepared.metadata_location).await.unwrap();
        let manifests = committer.live_manifests(&read).await.unwrap();
        assert_eq!(manifests.iter().flat_map(|file| file.added_files_count).collect::<Vec<_>>(), expected);
    }
}

#[tokio::test]
async fn partition_values_survive_the_commit() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created =
        warehouse.create(vec![PartitionField { column: "S".into(), transform: Transform::Identity }]).await;
    let metadata = &created.metadata;
    let files =
        vec![data_file(metadata, "x.parquet", 1, Some("x")), data_file(metadata, "y.parquet", 2, Some("y"))];
    let prepared =
        committer.append(&created.metadata_location, &append(metadata, "job", files)).await.unwrap();
    let read = committer.load(&prepared.metadata_location).await.unwrap();
    let summary = &read.current_snapshot().unwrap().summary().additional_properties;
    assert_eq!(summary["changed-partition-count"], "2");
    let manifests = committer.live_manifests(&read).await.unwrap();
    let manifest = committer.load_manifest(&read, &manifests[0]).await.unwrap();
    assert_eq!(
        manifest.entries()[0].data_file().partition(),
        &Struct::from_iter([Some(Literal::string("x"))])
    );
}

#[tokio::test]
async fn columns_change_and_files_of_the_old_ones_still_fit() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let mut new = column("added", "TINYINT");
    new.default = Some("7".into());
    let altered = committer.add_columns(&created.metadata_location, &[new.clone()], 0).await.unwrap();
    let again = committer.add_columns(&altered.metadata_location, &[new.clone()], 0).await.unwrap_err();
    assert!(again.to_string().contains("column 'added' already exists"), "{again}");
    let renamed = committer.rename_column(&altered.metadata_location, "S", "text").await.unwrap();
    let dropped = committer.drop_column(&renamed.metadata_location, "v").await.unwrap();
    let read = committer.load(&dropped.metadata_location).await.unwrap();
    let schema = TableSchema::from_metadata(&read).unwrap();
    let names: Vec<&str> = schema.columns.iter().map(|c| c.name.as_str()).collect();
    assert_eq!(names, ["id", "d", "text", "added"]);
    assert_eq!(
        (schema.columns[3].ty.to_string(), schema.columns[3].default.as_deref()),
        ("TINYINT".into(), Some("7"))
    );

    let old = append(&created.metadata, "job", vec![data_file(&created.metadata, "a.parquet", 3, None)]);
    let refused = committer.append(&dropped.metadata_location, &old).await.unwrap_err();
    assert!(refused.to_string().contains("'added' was added with a DEFAULT"), "{refused}");
    let dropped = committer.drop_column(&dropped.metadata_location, "added").await.unwrap();
    let plain =
        committer.add_columns(&dropped.metadata_location, &[column("plain", "INT")], 0).await.unwrap();
    let prepared = committer.append(&plain.metadata_location, &old).await.unwrap();
    assert_eq!(warehouse.planned(&prepared.metadata_location).await, [file("a.parquet", 3)]);
}

#[tokio::test]
async fn a_default_is_not_added_past_rows_that_have_just_arrived() {
    let warehouse = Warehouse::new();
    let (committer, created) = (&warehouse.committer, warehouse.create(vec![]).await);
    let rows = append(&created.metadata, "job", vec![data_file(&created.metadata, "a.parquet", 1, None)]);
    let loaded = committer.append(&created.metadata_location, &rows).await.unwrap();
    let added = Column { default: Some("7".into()), ..column("added", "INT") };
    let refused = committer.add_columns(&loaded.metadata_location, &[added], 0).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Conflict, "{refused}");
}

#[tokio::test]
async fn new_columns_commit_together_with_rows() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let reserved = |id: i32, name: &str, ty: &str| Column { id, ..column(name, ty) };
    let mut rows = append(&created.metadata, "job", vec![data_file(&created.metadata, "a.parquet", 1, None)]);
    rows.evolution = Some(Evolution { columns: vec![reserved(50, "extra", "VARIANT")] });
    let prepared = committer.append(&created.metadata_location, &rows).await.unwrap();
    let read = committer.load(&prepared.metadata_location).await.unwrap();
    let schema = TableSchema::from_metadata(&read).unwrap();
    assert_eq!(schema.columns.last().unwrap().ty, SqlType::Variant);
    assert_eq!(read.current_snapshot().unwrap().schema_id(), Some(read.current_schema_id()));

    assert_eq!(schema.columns.last().unwrap().id, 50);
    assert_eq!(
        (prepared.base_schema_id, prepared.last_column_id),
        (created.metadata.current_schema_id(), 50)
    );

    // If another load has already added the same column, there is nothing to add.
    let again = committer.append(&prepared.metadata_location, &rows).await.unwrap();
    assert_eq!((again.base_schema_id, again.schema_id), (prepared.schema_id, prepared.schema_id));
    assert_eq!(warehouse.planned(&again.metadata_location).await.len(), 2);

    // If a column with another name was added, this one is added too, under its own id.
    let other =
        committer.add_columns(&created.metadata_location, &[column("theirs", "INT")], 50).await.unwrap();
    let beside = committer.append(&other.metadata_location, &rows).await.unwrap();
    let schema =
        TableSchema::from_metadata(&committer.load(&beside.metadata_location).await.unwrap()).unwrap();
    let last: Vec<_> = schema.columns.iter().rev().take(2).map(|c| (c.name.as_str(), c.id)).collect();
    assert_eq!(last, [("extra", 50), ("theirs", 51)]);
}

#[tokio::test]
async fn new_columns_that_no_longer_fit_are_a_conflict() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let at = &created.metadata_location;
    let mut rows = append(&created.metadata, "job", vec![data_file(&created.metadata, "a.parquet", 1, None)]);
    rows.evolution = Some(Evolution { columns: vec![Column { id: 50, ..column("extra", "INT") }] });
    let refused = async |location: &str, why: &str| {
        let error = committer.append(location, &rows).await.unwrap_err();
        assert_eq!(error.kind(), stevedore_types::ErrorKind::Conflict);
        assert!(error.to_string().contains(why), "{error}");
    };
    // The name is taken under another id, ignoring case.
    let taken = committer.add_columns(at, &[column("EXTRA", "INT")], 50).await.unwrap();
    refused(&taken.metadata_location, "column 'EXTRA' was added").await;
    // The column existed under its id and was dropped, so its old values must not come back.
    let there = committer.append(at, &rows).await.unwrap();
    let dropped = committer.drop_column(&there.metadata_location, "extra").await.unwrap();
    refused(&dropped.metadata_location, "column 'extra' was dropped").await;
    // After a rename and a wider type, it is still the same column.
    let renamed = committer.rename_column(&there.metadata_location, "extra", "more").await.unwrap();
    committer.append(&renamed.metadata_location, &rows).await.unwrap();
}

#[tokio::test]
async fn reserved_ids_are_not_handed_out_by_alter_table() {
    let warehouse = Warehouse::new();
    let committer = &warehouse.committer;
    let created = warehouse.create(vec![]).await;
    let added =
        committer.add_columns(&created.metadata_location, &[column("a", "ARRAY(INT)")], 90).await.unwrap();
    let schema =
        TableSchema::from_metadata(&committer.load(&added.metadata_location).await.unwrap()).unwrap();
    assert_eq!((schema.columns.last().unwrap().id, added.last_column_id), (91, 92));
}
