//! Compares the operator with DataFusion's, in memory and with spill files.

#![allow(clippy::unwrap_used)]

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use datafusion::datasource::MemTable;
use datafusion::execution::memory_pool::FairSpillPool;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::physical_plan::{collect, displayable};
use datafusion::prelude::{SessionConfig, SessionContext};

use super::*;

/// Holds the table, in several runs.
const AMPLE_BYTES: usize = 4 << 20;
const ROWS: usize = 6000;

/// A session with a table `t` of two partitions.
async fn session() -> SessionContext {
    let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(2));
    let sql = format!(
        "SELECT value * 7919 % {ROWS} AS id, nullif(value % 11, 3) - 5 AS k, [value % 3, value % 2] AS list, \
         arrow_cast(repeat('ab', value % 23) || nullif(value % 7, 0), 'Utf8View') AS text FROM range({ROWS})"
    );
    let rows = joined(&session.sql(&sql).await.unwrap().collect().await.unwrap());
    let batches: Vec<_> = (0..ROWS).step_by(40).map(|start| rows.slice(start, 40)).collect();
    let partitions = batches.chunks(batches.len() / 2).map(<[_]>::to_vec).collect();
    session.register_table("t", Arc::new(MemTable::try_new(rows.schema(), partitions).unwrap())).unwrap();
    session
}

fn joined(batches: &[RecordBatch]) -> RecordBatch {
    concat_batches(batches[0].schema_ref(), batches).unwrap()
}

/// Returns the plan that has run.
async fn assert_same_rows(session: &SessionContext, sql: &str, memory_bytes: usize) -> Plan {
    let query = session.sql(sql).await.unwrap();
    let plan =
        replace_sorts(query.clone().create_physical_plan().await.unwrap(), &Control::new(), memory_bytes)
            .unwrap();
    let plan = push_down_group_limits(plan).unwrap();
    let pool = Arc::new(FairSpillPool::new(memory_bytes));
    let runtime = RuntimeEnvBuilder::new().with_memory_pool(pool).build_arc().unwrap();
    let context = Arc::new(TaskContext::default().with_runtime(runtime));
    let rows = collect(Arc::clone(&plan), context).await.unwrap();
    assert_eq!(joined(&rows), joined(&query.collect().await.unwrap()), "{sql}");
    plan
}

#[tokio::test]
async fn keys_of_any_length_and_direction_are_ordered() {
    let session = session().await;
    for keys in ["id DESC", "k NULLS FIRST, id", "text DESC, k, id", "list, text, -id", "k / 3.0 DESC, id"] {
        assert_same_rows(&session, &format!("SELECT * FROM t ORDER BY {keys}"), AMPLE_BYTES).await;
    }
}

#[tokio::test]
async fn only_rows_that_do_not_fit_are_spilled() {
    let session = session().await;
    // With the least memory, files are merged in several passes.
    for (memory_bytes, expected) in [(AMPLE_BYTES, 0..1), (700_000, 1..ROWS), (60_000, ROWS + 1..usize::MAX)]
    {
        let plan = assert_same_rows(&session, "SELECT * FROM t ORDER BY text, id", memory_bytes).await;
        let spilled = plan.metrics().unwrap().spilled_rows().unwrap();
        assert!(expected.contains(&spilled), "{spilled} rows with {memory_bytes} bytes");
    }
}

#[tokio::test]
async fn a_sort_whose_limit_exceeds_the_memory_spills() {
    let session = session().await;
    for (limit, spills) in [("LIMIT 5", false), ("LIMIT 5000", true), ("LIMIT 3 OFFSET 5000", true)] {
        let sql = format!("SELECT * FROM t ORDER BY text, id {limit}");
        let plan = assert_same_rows(&session, &sql, if spills { 400_000 } else { AMPLE_BYTES }).await;
        let text = displayable(plan.as_ref()).indent(false).to_string();
        assert_eq!(text.contains("MergeSortExec"), spills, "{text}");
    }
}

#[tokio::test]
async fn a_group_limit_drops_only_rows_that_the_filter_would() {
    let session = session().await;
    for (calls, condition, is_limited) in [
        ("row_number() OVER w AS n", "n = 2", true),
        ("row_number() OVER w AS n", "n < 4 AND id % 2 = 0", true),
        ("row_number() OVER w AS n", "n = 1 OR id = 7", false),
        ("row_number() OVER w AS n", "n > 1", false),
        ("row_number() OVER w AS n, lead(id) OVER w", "n = 1", false),
        ("rank() OVER (PARTITION BY k ORDER BY text) AS n", "n = 1", false),
    ] {
        let numbered = format!("SELECT id, {calls} FROM t WINDOW w AS (PARTITION BY k ORDER BY id DESC)");
        let sql = format!("SELECT * FROM ({numbered}) WHERE {condition} ORDER BY id");
        let plan = assert_same_rows(&session, &sql, AMPLE_BYTES).await;
        let text = displayable(plan.as_ref()).indent(false).to_string();
        assert_eq!(text.contains("rows_per_group"), is_limited, "{text}");
    }
}
