//! The feature level that a worker must support to execute a message.
//!
//! This module lists everything that an older worker would ignore or misinterpret. Every message is destructured in full,
//! so that a new field does not compile until it is assigned a level. Features that older workers reject on their own (such
//! as an unknown function) need no level.

use stevedore_proto::v1::relation::Relation as Target;
use stevedore_proto::v1::slice_spec::Source;
use stevedore_proto::v1::{
    CopyCheck, CopySource, FileTask, KeyedWork, MutationSource, Portion, QuerySpec, Relation, SchemaQuestion,
    SchemaScan, SliceSpec, StageScan, StorageAccess, TableTarget, UnloadSource,
};
use stevedore_state::keyed::FOLLOWER_LEVEL;
use stevedore_state::worker_level::UNLISTED_COLUMNS;
use stevedore_storage::SSE_TYPE;
use stevedore_storage::renewable::RENEWAL_ID;
use stevedore_types::drift;
use stevedore_types::file_format::FileFormat;
use stevedore_types::location::hive_partitions::folder_values;
use stevedore_types::location::signatures;
use stevedore_types::schema::evolution::EvolutionScope;
use stevedore_types::schema::{SOURCE_COLUMNS, checks};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{connection_options, plan_options, scan_optimizations};

use crate::null_order;

fn highest(levels: impl IntoIterator<Item = u32>) -> u32 {
    levels.into_iter().max().unwrap_or_default()
}

pub fn of_slice(spec: &SliceSpec) -> u32 {
    let SliceSpec {
        slice: _,
        target,
        settings,
        traceparent: _,
        lease_ms: _,
        target_file_bytes: _,
        compatible_encodings: _,
        // Older workers write the same rows, in larger files.
        recompress: _,
        helpers: _,
        helper_tokens: _,
        // Older workers load the slice alone.
        lane: _,
        portion_bytes: _,
        solo_bytes: _,
        // Older workers report everything in level 0 terms, which every level understands.
        feature_level: _,
        // Older workers list the columns in the files that they write, which every worker reads.
        unlisted_columns,
        // Older workers rewrite the data files instead.
        delete_files: _,
        source,
    } = spec;
    let of_query = |query: &QuerySpec| of_query(query).max(of_data_files(query, *unlisted_columns));
    let of_source = match source {
        Some(Source::Copy(copy)) => of_copy(copy),
        Some(Source::Query(query)) => of_query(query),
        Some(Source::Unload(unload)) => {
            let UnloadSource {
                query,
                storage,
                folder: _,
                file_format,
                single: _,
                max_file_bytes: _,
                partitioned: _,
                query_id: _,
                raw_name: _,
            } = unload;
            let format =
                serde_json::from_str(file_format).map_or(0, |format: FileFormat| format.unload_level());
            format.max(highest(query.iter().map(of_query).chain(storage.iter().map(of_access))))
        }
        Some(Source::Mutation(mutation)) => {
            let MutationSource { changes, target: _, rewritten } = mutation;
            let converts_columns = rewritten.is_empty() && changes.iter().any(|query| query.sql.is_empty());
            let own = if converts_columns { 2 } else { u32::from(!rewritten.is_empty()) };
            own.max(highest(changes.iter().map(of_query)))
        }
        Some(Source::Ingest(_)) | None => 0,
    };
    let of_target = highest(target.iter().map(of_target));
    of_source
        .max(of_target)
        .max(plan_options::level(settings))
        .max(scan_optimizations::level(settings.get(scan_optimizations::SETTING)))
}

/// The level of a query, or of a request that is sent as one.
pub fn of_query(spec: &QuerySpec) -> u32 {
    let QuerySpec {
        sql: _,
        relations,
        settings,
        traceparent: _,
        parameters: _,
        check,
        portion,
        started_on_ms: _,
        // Older workers just report no progress.
        tell_progress: _,
        keyed,
        unchanged_value,
    } = spec;
    let of_check = |check: &CopyCheck| {
        let CopyCheck { copy, target, kind: _, rows: _, max_records_per_file: _, max_records: _ } = check;
        highest(copy.iter().map(of_copy).chain(target.iter().map(of_target)))
    };
    let of_portion = |portion: &Portion| {
        let Portion { slice: _, copy, target: _ } = portion;
        highest(copy.iter().map(of_copy))
    };
    let of_keyed = |work: &KeyedWork| {
        if work.keys.is_empty() && !work.with_ties {
            return FOLLOWER_LEVEL;
        }
        if unchanged_value.is_empty() { 3 } else { 4 }
    };
    highest(
        relations
            .iter()
            .map(of_relation)
            .chain(check.iter().map(of_check))
            .chain(portion.iter().map(of_portion))
            .chain(keyed.iter().map(of_keyed))
            .chain([scan_optimizations::level(settings.get(scan_optimizations::SETTING))])
            .chain([plan_options::level(settings)])
            .chain([null_order::level(settings.get(null_order::SETTING))]),
    )
}

/// The level that a query needs to read the lineage and sources of rows, if it uses them.
pub(crate) fn of_data_files(query: &QuerySpec, unlisted_columns: bool) -> u32 {
    let names_sources = || SOURCE_COLUMNS.iter().any(|name| query.sql.contains(name));
    let reads_them = |relation: &Relation| match &relation.relation {
        Some(Target::Table(table)) => table.numbered || !table.loads.is_empty() || names_sources(),
        Some(Target::Stream(_)) => true,
        Some(Target::Stage(_) | Target::Schema(_) | Target::Rows(_)) | None => false,
    };
    if unlisted_columns && query.relations.iter().any(reads_them) { UNLISTED_COLUMNS } else { 0 }
}

fn of_target(target: &TableTarget) -> u32 {
    if matches!(EvolutionScope::of(&target.properties), Ok(Some(scope)) if scope.is_unexamined) {
        return drift::LEVEL;
    }
    highest(target.warehouse.iter().map(of_warehouse)).max(checks::level(&target.properties))
}

fn of_copy(copy: &CopySource) -> u32 {
    let CopySource {
        scan,
        transform: _,
        relation: _,
        on_error: _,
        disable_variant_check: _,
        evolves: _,
        lossless,
        // Older workers skip such a file, as they always have.
        takes_all: _,
        rejects,
        needs_checksums,
        // Older workers fail the slice instead.
        skips_unreadable: _,
        // Older workers sample their own files.
        sample_files: _,
        // Only with ON_WARNING, which has its own level.
        listing_notes: _,
        // Older workers compare no layouts.
        loaded_layout: _,
        // Older workers read the rest of the file.
        takes_partial_checksums: _,
    } = copy;
    let of_options = if rejects.is_some() || *needs_checksums { 2 } else { u32::from(*lossless) };
    of_options.max(highest(scan.iter().map(of_scan)))
}

fn of_relation(relation: &Relation) -> u32 {
    let Relation { name: _, relation } = relation;
    match relation {
        Some(Target::Stage(scan)) => of_scan(scan),
        Some(Target::Schema(schema)) => {
            let SchemaScan { scan, question: _, max_records_per_file: _ } = schema;
            let question = match schema.question() {
                SchemaQuestion::Unspecified
                | SchemaQuestion::InferSchema
                | SchemaQuestion::InspectParquet => 0,
                SchemaQuestion::InferFormat => 1,
            };
            question.max(highest(scan.iter().map(of_scan)))
        }
        Some(Target::Table(table)) if !table.metadata_json.is_empty() || !table.loads.is_empty() => 2,
        Some(Target::Table(table)) => highest(table.warehouse.iter().map(of_warehouse)),
        Some(Target::Stream(stream)) => highest(stream.warehouse.iter().map(of_warehouse)),
        Some(Target::Rows(_)) | None => 0,
    }
}

fn of_access(access: &StorageAccess) -> u32 {
    highest(access.params.keys().chain(access.secrets.keys()).map(|option| connection_options::level(option)))
}

fn of_warehouse(access: &StorageAccess) -> u32 {
    if access.params.contains_key(SSE_TYPE) {
        return 3;
    }
    let is_new = matches!(StoreKind::of_uri(&access.root), Ok(StoreKind::Azblob | StoreKind::Gcs));
    if is_new || access.params.contains_key(RENEWAL_ID) { 2 } else { of_access(access) }
}

fn of_scan(scan: &StageScan) -> u32 {
    let StageScan { storage, file_format, files, case_sensitive: _, folders_from } = scan;
    // An empty format must be detected, which only newer workers can do.
    let format = serde_json::from_str(file_format).map_or(1, |format: FileFormat| format.level());
    let has_columns = |file: &FileTask| {
        let from = folders_from.and_then(|from| usize::try_from(from).ok());
        let folders = from.and_then(|from| file.path.get(from..));
        folders.is_some_and(|folders| !folder_values(folders).is_empty())
    };
    let of_order_names = if files.iter().all(|file| file.order_name.is_empty()) { 0 } else { 4 };
    let mut secrets = storage.iter().flat_map(|storage| storage.secrets.keys());
    let of_url = if secrets.any(|key| signatures::is_placeholder(key)) { signatures::LEVEL } else { 0 };
    format
        .max(of_url)
        .max(highest(storage.iter().map(of_access)))
        .max(u32::from(files.iter().any(has_columns)))
        .max(of_order_names)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_proto::v1::TableScan;
    use stevedore_types::file_format::FormatKind;

    use super::*;

    fn copy(format: &FileFormat, path: &str, folders_from: Option<u32>) -> SliceSpec {
        let scan = StageScan {
            file_format: serde_json::to_string(format).unwrap(),
            files: vec![FileTask { path: path.to_owned(), ..FileTask::default() }],
            folders_from,
            ..StageScan::default()
        };
        let copy = CopySource { scan: Some(scan), ..CopySource::default() };
        SliceSpec { source: Some(Source::Copy(copy)), ..SliceSpec::default() }
    }

    #[test]
    fn older_workers_get_no_table_with_constraints() {
        let target = Some(TableTarget {
            properties: [(checks::key("c"), String::new())].into(),
            ..Default::default()
        });
        assert_eq!(of_slice(&SliceSpec { target: target.clone(), ..SliceSpec::default() }), 3);
        let check = Some(CopyCheck { target, ..CopyCheck::default() });
        assert_eq!(of_query(&QuerySpec { check, ..QuerySpec::default() }), 3);
    }

    #[test]
    fn older_workers_read_only_the_listed_columns() {
        let table = |numbered| Target::Table(TableScan { numbered, ..TableScan::default() });
        for (sql, target, level) in [
            ("SELECT a", table(false), 0),
            ("SELECT source$row", table(false), 3),
            ("SELECT a", table(true), 3),
            ("SELECT a", Target::Stream(Default::default()), 3),
        ] {
            let relations = vec![Relation { name: String::new(), relation: Some(target) }];
            let query = QuerySpec { sql: sql.to_owned(), relations, ..QuerySpec::default() };
            let spec = SliceSpec { source: Some(Source::Query(query)), ..SliceSpec::default() };
            assert_eq!(of_slice(&spec), 0);
            assert_eq!(of_slice(&SliceSpec { unlisted_columns: true, ..spec }), level, "{sql}");
        }
    }

    #[test]
    fn older_workers_get_what_they_understand() {
        let csv = FileFormat::defaults(FormatKind::Csv);
        assert_eq!(of_slice(&copy(&csv, "a/b.csv", Some(0))), 0);
        assert_eq!(of_slice(&copy(&csv, "year=2024/b.csv", None)), 0);
        assert_eq!(of_slice(&copy(&csv, "year=2024/b.csv", Some(10))), 0);
        assert_eq!(of_slice(&copy(&csv, "year=2024/b.csv", Some(0))), 1);
        let with_header = FileFormat { parse_header: true, ..csv };
        assert_eq!(of_slice(&copy(&with_header, "b.csv", None)), 1);
        let warehouse = |root: &str, option: &str| {
            let params = [(option.to_owned(), String::new())].into();
            let warehouse = Some(StorageAccess { root: root.to_owned(), params, ..StorageAccess::default() });
            let target = Some(stevedore_proto::v1::TableTarget { warehouse, ..Default::default() });
            of_slice(&SliceSpec { target, ..SliceSpec::default() })
        };
        assert_eq!(warehouse("s3://b/", "region"), 0);
        assert_eq!(warehouse("s3://b/", SSE_TYPE), 3);
        assert_eq!((warehouse("s3://b/", "sse_kms_key_id"), warehouse("gcs://b/", "endpoint_url")), (2, 2));
        assert_eq!(of_query(&QuerySpec::default()), 0);
        let follower = QuerySpec { keyed: Some(KeyedWork::default()), ..QuerySpec::default() };
        assert_eq!(of_query(&follower), 5);
        let work = KeyedWork { keys: vec![1], ..KeyedWork::default() };
        let keyed = QuerySpec { keyed: Some(work), ..QuerySpec::default() };
        assert_eq!(of_query(&keyed), 3);
        assert_eq!(of_query(&QuerySpec { unchanged_value: "?".to_owned(), ..keyed }), 4);
        let settings = || [(scan_optimizations::SETTING.to_owned(), "0".to_owned())].into();
        assert_eq!(of_query(&QuerySpec { settings: settings(), ..QuerySpec::default() }), 2);
        assert_eq!(of_slice(&SliceSpec { settings: settings(), ..SliceSpec::default() }), 2);
        for (order, level) in [(null_order::DEFAULT, 0), ("nulls_last", 3)] {
            let settings = [(null_order::SETTING.to_owned(), order.to_owned())].into();
            assert_eq!(of_query(&QuerySpec { settings, ..QuerySpec::default() }), level);
        }
    }
}
