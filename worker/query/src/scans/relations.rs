//! Builds table providers for the relations of a query.
//!
//! Takes the spec's definition of each generated name. Returns a provider for each, and its columns for name resolution. The
//! columns of a stage relation depend on the names that the statement mentions.

use std::collections::BTreeSet;
use std::io::Cursor;
use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use datafusion::catalog::TableProvider;
use datafusion::datasource::MemTable;
use stevedore_compute::error::from_datafusion;
use stevedore_files::storage_access::storage_spec;
use stevedore_proto::v1::{Relation, StorageAccess, TableScan, relation};
use stevedore_storage::Stores;
use stevedore_types::error::ResultExt;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;

use super::manifests::MetadataReader;
use super::numbered_scan::{Number, NumberedTable};
use super::origins::Origins;
use super::source_columns::SourceColumn;
use super::source_filter::SourceFilter;
use super::stage_scan::{StageReader, StageTable};
use super::table_files::{ParquetFiles, TailMemory};
use super::table_scan::IcebergTable;
use super::{schema_scan, stream_scan};
use crate::planning::names::RelationColumns;
use crate::planning::spelling::planned_names;

/// Stage files up to this total stored size are read in order.
const SMALL_FILES: u64 = 1 << 20;

/// The resources for building relations.
#[derive(Clone)]
pub(crate) struct Sources {
    pub(crate) stores: Arc<Stores>,
    pub(crate) cache: Arc<MetadataReader>,
    pub(crate) tails: TailMemory,
    pub(crate) stages: Arc<dyn StageReader>,
    pub(crate) io: Handle,
    /// The files of the query's only table, if the caller has begun to read them.
    pub(crate) opened: Option<ParquetFiles>,
}

/// The names that a statement mentions.
pub(crate) struct Mentions {
    /// Every identifier that may be a column.
    pub(crate) names: BTreeSet<String>,
    /// Whether there is a `*` in a select list.
    pub(crate) star: bool,
    /// Whether USING or NATURAL can read columns that no expression names.
    pub(crate) joins_by_name: bool,
    pub(crate) source_columns: Vec<SourceColumn>,
    /// Whether it may sort or compare values. Otherwise it does not matter which fields are numbers or times.
    pub(crate) may_compare: bool,
    /// See [`PlanOptions::infers_field_types`].
    pub(crate) needs_field_types: bool,
}

/// A relation, ready to be planned.
pub(crate) struct Provided {
    pub(crate) name: String,
    pub(crate) provider: Arc<dyn TableProvider>,
    pub(crate) columns: RelationColumns,
    /// Planned names and their spellings.
    pub(crate) spelling: Vec<(String, String)>,
    /// Whether the relation is small enough to be read in order at no extra cost.
    pub(crate) is_small: bool,
}

impl Sources {
    /// Builds the provider of a relation. Runs on the I/O runtime.
    pub(crate) async fn provide(
        &self,
        relation: Relation,
        mentions: &Mentions,
        settings: &std::collections::HashMap<String, String>,
        origins: &Arc<Origins>,
    ) -> Result<Provided> {
        let name = relation.name;
        match relation.relation {
            Some(relation::Relation::Table(scan)) => {
                let table = self.table(&scan).await?;
                let (spelling, is_small) = (table.spelling(), table.is_small());
                let mut numbers = Number::hidden(&table, &mentions.source_columns);
                let hidden = numbers.iter().map(|number| number.name().to_owned()).collect();
                if scan.numbered {
                    numbers.splice(..0, Number::ALL);
                }
                let provider: Arc<dyn TableProvider> = if numbers.is_empty() && scan.loads.is_empty() {
                    Arc::new(table)
                } else {
                    let table = NumberedTable::new(table, numbers, Arc::clone(origins));
                    Arc::new(table.restricted(scan.files, SourceFilter::of_loads(scan.loads)?))
                };
                let is_of_files = scan.is_of_files;
                let columns = RelationColumns { hidden, is_of_files, ..all_columns(&provider.schema()) };
                Ok(Provided { columns, provider, name, spelling, is_small })
            }
            Some(relation::Relation::Rows(bytes)) => {
                let (schema, batches) = read_ipc(&bytes).context(|| format!("the rows of {name}"))?;
                let planned = planned_names(schema.fields().iter().map(|field| field.name().as_str()));
                let fields: Vec<Field> = schema
                    .fields()
                    .iter()
                    .zip(&planned)
                    .map(|(field, name)| field.as_ref().clone().with_name(name))
                    .collect();
                let spelt = schema.fields().iter().map(|field| field.name().clone());
                let spelling = planned.iter().cloned().zip(spelt).collect();
                let schema = Arc::new(Schema::new(fields));
                let batches = batches
                    .into_iter()
                    .map(|batch| {
                        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
                        let columns = batch.columns().to_vec();
                        RecordBatch::try_new_with_options(Arc::clone(&schema), columns, &options)
                    })
                    .collect::<std::result::Result<Vec<_>, _>>()?;
                let table = MemTable::try_new(schema, vec![batches]).map_err(|e| from_datafusion(&e))?;
                let provider: Arc<dyn TableProvider> = Arc::new(table);
                let columns = all_columns(&provider.schema());
                Ok(Provided { columns, provider, name, spelling, is_small: true })
            }
            Some(relation::Relation::Stage(scan)) => {
                let is_small = scan.files.iter().map(|file| file.size).sum::<u64>() <= SMALL_FILES;
                let cast = stevedore_compute::functions::cast_options(settings)?;
                let (table, columns) =
                    StageTable::open(scan, cast, mentions, Arc::clone(&self.stages), self.io.clone()).await?;
                let spelling = table.spelling();
                Ok(Provided { columns, provider: Arc::new(table), name, spelling, is_small })
            }
            Some(relation::Relation::Schema(scan)) => {
                let wants_profile = PlanOptions::from_settings(settings)?.wants_profile;
                let provider =
                    schema_scan::provider(scan, wants_profile, Arc::clone(&self.stages), self.io.clone())?;
                let columns = all_columns(&provider.schema());
                let spelling = columns.columns.iter().map(|name| (name.clone(), name.clone())).collect();
                Ok(Provided { columns, provider, name, spelling, is_small: true })
            }
            Some(relation::Relation::Stream(scan)) => {
                let files = self.files(scan.warehouse.as_ref())?;
                let (provider, spelling) =
                    stream_scan::provider(&scan, files, &self.cache, origins, &mentions.source_columns)
                        .await?;
                let is_hidden = |name: &&str| spelling.iter().all(|(planned, _)| planned != name);
                let names = mentions.source_columns.iter().map(|column| column.name());
                let hidden = names.filter(is_hidden).map(str::to_owned).collect();
                let columns = RelationColumns { hidden, ..all_columns(&provider.schema()) };
                Ok(Provided { columns, provider, name, spelling, is_small: false })
            }
            None => Err(Error::internal(format!("relation {name} of the query is of an unknown kind"))),
        }
    }

    fn files(&self, access: Option<&StorageAccess>) -> Result<ParquetFiles> {
        if let Some(files) = &self.opened {
            return Ok(files.clone());
        }
        let access = access.ok_or_else(|| Error::internal("a table scan does not specify a warehouse"))?;
        Ok(ParquetFiles::new(self.stores.get(&storage_spec(access)?)?, self.io.clone(), &self.tails))
    }

    pub(crate) async fn table(&self, scan: &TableScan) -> Result<IcebergTable> {
        let files = self.files(scan.warehouse.as_ref())?;
        let mut table = IcebergTable::open(files, scan, Arc::clone(&self.cache)).await?;
        if scan.empty {
            table.forget_snapshot();
        }
        // File numbers are indexes into the file order of a share.
        if scan.parts > 1 || scan.numbered {
            table.take_part(scan.part as usize, scan.parts.max(1) as usize);
        }
        Ok(table)
    }
}

fn all_columns(schema: &SchemaRef) -> RelationColumns {
    RelationColumns {
        columns: schema.fields().iter().map(|field| field.name().clone()).collect(),
        ..RelationColumns::default()
    }
}

/// Reads an Arrow IPC stream.
pub(crate) fn read_ipc(bytes: &[u8]) -> Result<(SchemaRef, Vec<RecordBatch>)> {
    let reader = StreamReader::try_new(Cursor::new(bytes), None)?;
    let schema = reader.schema();
    let batches = reader.collect::<std::result::Result<Vec<_>, _>>()?;
    Ok((schema, batches))
}
