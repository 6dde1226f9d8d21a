//! Bounds on the [sources](crate::row_source) of a data file's rows, so that a scan can skip the file without opening it.
//!
//! They are stored among the column bounds of its manifest entry, under reserved field ids. They are optional: another engine
//! may drop them when it rewrites a manifest.

use std::ops::RangeInclusive;

use iceberg::spec::{DataFile, Datum, PrimitiveLiteral, PrimitiveType, Schema};
use stevedore_types::error::Result;
use stevedore_types::ids::JobId;

use crate::metrics_modes::MetricsMode;
use crate::row_lineage::with_reserved;
use crate::row_source::SegmentMap;

/// Field id of the bounds on loads: a job id, then a big-endian file index.
const LOAD: i32 = 2_147_483_452;
/// Field id of the bounds on file names.
const NAME: i32 = 2_147_483_453;
/// The maximum length of a bound on names. Names often share a long prefix.
const NAME_BYTES: usize = 96;

const FIELDS: [(&str, i32, PrimitiveType); 2] =
    [("_row_source_load", LOAD, PrimitiveType::Binary), ("_row_source_name", NAME, PrimitiveType::Binary)];

/// The schema with which to parse data files. The Iceberg library drops the bounds of fields that are not in its schema.
///
/// # Errors
/// Internal, if the fields do not form a valid schema.
pub fn with_bound_fields(schema: &Schema) -> Result<Schema> {
    with_reserved(schema, FIELDS)
}

/// The field ids, lower bounds and upper bounds for a data file with these segments.
pub fn of(segments: &SegmentMap) -> Vec<(i32, Datum, Datum)> {
    with_mode(segments, MetricsMode::Full)
}

/// Like [`of`], as far as a metrics mode allows.
pub fn with_mode(segments: &SegmentMap, mode: MetricsMode) -> Vec<(i32, Datum, Datum)> {
    let Some(length) = mode.bound_length().map(|length| length.min(NAME_BYTES)) else { return Vec::new() };
    let loads = segments.segments().map(|segment| (segment.job, segment.file));
    let names = segments.segments().map(|segment| segment.name.as_bytes());
    let (Some(first_load), Some(last_load), Some(first_name), Some(last_name)) =
        (loads.clone().min(), loads.max(), names.clone().min(), names.max())
    else {
        return Vec::new();
    };
    let load =
        |(job, file): (JobId, u32)| Datum::binary(job.0.into_bytes().into_iter().chain(file.to_be_bytes()));
    let lower = first_name.iter().copied().take(length);
    // UTF-8 never contains this byte.
    let upper = last_name.iter().copied().take(length).chain((last_name.len() > length).then_some(0xFF));
    vec![(LOAD, load(first_load), load(last_load)), (NAME, Datum::binary(lower), Datum::binary(upper))]
}

/// The range of the job ids and file indexes that a data file's rows came from, if it is known.
pub fn loads(file: &DataFile) -> Option<RangeInclusive<(JobId, u32)>> {
    let load = |bound: &[u8]| {
        let (job, file) = bound.split_first_chunk()?;
        Some((JobId(uuid::Uuid::from_bytes(*job)), u32::from_be_bytes(file.try_into().ok()?)))
    };
    let bounds = bounds(file, LOAD)?;
    Some(load(bounds.start())?..=load(bounds.end())?)
}

/// The range of the names of the files that a data file's rows came from, if it is known.
pub fn names(file: &DataFile) -> Option<RangeInclusive<&[u8]>> {
    bounds(file, NAME)
}

fn bounds(file: &DataFile, id: i32) -> Option<RangeInclusive<&[u8]>> {
    match (file.lower_bounds().get(&id)?.literal(), file.upper_bounds().get(&id)?.literal()) {
        (PrimitiveLiteral::Binary(lower), PrimitiveLiteral::Binary(upper)) if lower <= upper => {
            Some(lower.as_slice()..=upper.as_slice())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use iceberg::io::FileIO;
    use iceberg::spec::{
        DataContentType, DataFileBuilder, DataFileFormat, ManifestWriterBuilder, NestedField, PartitionSpec,
        StructType, Type,
    };

    use super::*;
    use crate::row_source::tests::{job, map};
    use crate::{data_file_json, manifest};

    fn data_file(segments: &SegmentMap) -> DataFile {
        let (lower, upper) =
            of(segments).into_iter().map(|(id, lower, upper)| ((id, lower), (id, upper))).unzip();
        DataFileBuilder::default()
            .content(DataContentType::Data)
            .file_format(DataFileFormat::Parquet)
            .file_path("memory:///1.parquet".to_owned())
            .lower_bounds(lower)
            .upper_bounds(upper)
            .record_count(1)
            .file_size_in_bytes(1)
            .build()
            .unwrap()
    }

    #[test]
    fn truncated_bounds_contain_the_name() {
        let name = format!("a{}", "é".repeat(NAME_BYTES));
        let file = data_file(&map(&[(1, 0, &name)]));
        let bounds = names(&file).unwrap();
        assert!(bounds.contains(&name.as_bytes()) && bounds.end().len() < name.len());
        assert!(!bounds.contains(&b"b".as_slice()));
        assert_eq!(loads(&data_file(&SegmentMap::default())), None);
    }

    #[tokio::test]
    async fn bounds_survive_a_report_and_a_manifest() {
        let column = NestedField::optional(1, FIELDS[0].0, Type::Primitive(PrimitiveType::Int));
        let schema = Schema::builder().with_fields([column.into()]).build().unwrap();
        let partition = StructType::new(Vec::new());
        let file = data_file(&map(&[(2, 1, "b"), (1, 256, "c"), (1, 3, "a")]));
        let json = data_file_json::to_json(file, 0, &partition).unwrap();
        let file =
            data_file_json::from_json(&json, 0, &partition, &with_bound_fields(&schema).unwrap()).unwrap();

        let io = FileIO::new_with_memory();
        let (output, spec) = (io.new_output("memory:///m").unwrap(), PartitionSpec::unpartition_spec());
        let mut writer =
            ManifestWriterBuilder::new(output, Some(7), schema.clone().into(), spec).build_v2_data();
        writer.add_file(file, -1).unwrap();
        let read = manifest::load(&io, &writer.write_manifest_file().await.unwrap()).await.unwrap();

        let file = read.entries()[0].data_file();
        assert_eq!(loads(file), Some((job(1), 3)..=(job(2), 1)));
        assert_eq!(names(file), Some(b"a".as_slice()..=b"c".as_slice()));
        assert_eq!(**read.metadata().schema(), schema);
    }
}
