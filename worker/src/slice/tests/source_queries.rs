//! Scans and rewrites that select rows by their sources, and which data files they read.

use iceberg::spec::{NullOrder, Operation, SortDirection, SortField, SortOrder, Transform};
use stevedore_iceberg::source_bounds;
use stevedore_proto::v1::{LoadedFiles, MutationSource, Relation, TableScan, relation};

use super::streams::{OURS, Table};
use super::*;
use crate::test_support::text_rows;

const SOURCES: &str = "SELECT id, source$file, source$row FROM s";

/// A job and the one data file that it wrote.
struct Load {
    job: String,
    path: String,
}

impl Load {
    fn files(&self, files: &[u32]) -> LoadedFiles {
        LoadedFiles { job_id: self.job.clone(), files: files.to_vec() }
    }
}

impl Table {
    /// A table with two loads. Only the file of the first lists its source column.
    async fn loaded() -> (Self, Load, Load) {
        let mut table = Self::new();
        let first = table.load(&[(0, "a", "1,x\n5,x\n"), (2, "c", "3,x\n")]).await;
        table.unlisted_columns = true;
        let second = table.load(&[(0, "d", "4,x\n2,x\n")]).await;
        (table, first, second)
    }

    async fn load(&mut self, files: &[(u32, &str, &str)]) -> Load {
        let files = files.iter().map(|(index, name, rows)| self.fixture.file(*index, name, rows)).collect();
        let (added, _) = self.run(self.fixture.copy(files, "", ErrorMode::Abort).source.unwrap()).await;
        let job = source_bounds::loads(&added[0]).unwrap().start().0.to_string();
        let path = added[0].file_path().strip_prefix("file://").unwrap().to_owned();
        self.history.commit(Operation::Append, added, &[], &[]).await;
        Load { job, path }
    }

    async fn of_loads(&mut self, loads: Vec<LoadedFiles>, numbered: bool) -> relation::Relation {
        let location = self.history.metadata_location().await;
        relation::Relation::Table(TableScan { loads, numbered, ..self.scan(location) })
    }

    async fn count(&mut self, loads: Vec<LoadedFiles>, filter: &str) -> Result<u64> {
        let scan = self.of_loads(loads, false).await;
        let rows = self.query(&format!("SELECT count(*) FROM s WHERE {filter}"), scan).await?;
        Ok(text_rows(&rows)[0].parse().unwrap())
    }

    /// Deletes the rows of some loads, or compacts files. Returns the number of replaced files.
    async fn rewrite(&mut self, loads: Vec<LoadedFiles>, rewritten: Vec<String>) -> usize {
        let relations = vec![Relation { name: "t".into(), relation: Some(self.of_loads(loads, true).await) }];
        let sql = "SELECT __target_file, __target_row, 2 FROM t WHERE NOT source$updated".into();
        let changes = Some(QuerySpec { sql, relations, ..QuerySpec::default() });
        let (added, removed) =
            self.run(Source::Mutation(MutationSource { changes, target: "t".into(), rewritten })).await;
        self.history.commit(Operation::Overwrite, added, &removed, OURS).await;
        removed.len()
    }
}

#[tokio::test]
async fn data_files_of_other_loads_are_not_opened() {
    let (mut table, first, second) = Table::loaded().await;
    table.insert("SELECT 9, 'inserted'").await;
    assert_eq!(table.count(vec![second.files(&[0]), first.files(&[2])], "true").await.unwrap(), 3);
    std::fs::remove_file(&second.path).unwrap();
    assert_eq!(table.count(vec![first.files(&[0]), second.files(&[1])], "true").await.unwrap(), 2);
    assert_eq!(table.count(vec![second.files(&[])], "true").await.unwrap(), 0);
    let of_job = format!("source$job = '{}'", first.job);
    for (filter, rows) in [
        (of_job.as_str(), 3),
        ("source$job = 'not an id'", 0),
        ("'c' = source$file", 1),
        ("source$file IN ('a', 'z') AND id > 1", 1),
        ("source$file IN ('a', 'b', 'c', 'e', 'f')", 3),
        ("source$foreign", 0),
    ] {
        assert_eq!(table.count(Vec::new(), filter).await.unwrap(), rows, "{filter}");
    }
    assert!(table.count(Vec::new(), "source$file = 'd'").await.is_err());
}

#[tokio::test]
async fn only_the_footer_is_read_where_the_bounds_are_too_wide() {
    let (mut table, first, _) = Table::loaded().await;
    let mut bytes = std::fs::read(&first.path).unwrap();
    let (rest, end) = bytes.split_last_chunk::<8>().unwrap();
    let pages = rest.len() - u32::from_le_bytes(*end.first_chunk().unwrap()) as usize;
    bytes[..pages].fill(0);
    std::fs::write(&first.path, bytes).unwrap();
    assert_eq!(table.count(vec![first.files(&[1])], "true").await.unwrap(), 0);
    assert_eq!(table.count(Vec::new(), "source$file = 'b'").await.unwrap(), 0);
    assert!(table.count(vec![first.files(&[2])], "true").await.is_err());
}

#[tokio::test]
async fn deleting_a_load_keeps_the_other_rows_of_its_data_files() {
    let (mut table, first, _) = Table::loaded().await;
    table.update("'y'", "t.id = 5").await;
    assert_eq!(table.rewrite(vec![first.files(&[0])], Vec::new()).await, 1);
    assert_eq!(table.select(&format!("{SOURCES} ORDER BY id")).await, ["2|d|2", "3|c|1", "4|d|1", "5|a|2"]);
}

#[tokio::test]
async fn a_sorted_compaction_preserves_sources() {
    let (mut table, _, second) = Table::loaded().await;
    table.insert("SELECT 0, 'inserted'").await;
    let (transform, direction) = (Transform::Identity, SortDirection::Ascending);
    let fields = vec![SortField { source_id: 1, transform, direction, null_order: NullOrder::First }];
    let order = SortOrder { order_id: 1, fields };
    table.history.change(|table| table.add_sort_order(order).unwrap().set_default_sort_order(-1).unwrap());
    assert_eq!(table.rewrite(Vec::new(), table.history.files()).await, 3);
    assert_eq!(table.select(SOURCES).await, ["0|∅|∅", "1|a|1", "2|d|2", "3|c|1", "4|d|1", "5|a|2"]);
    assert_eq!(table.count(vec![second.files(&[0])], "true").await.unwrap(), 2);
}
