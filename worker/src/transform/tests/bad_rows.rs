//! Compares the evaluation of a batch with that of each row alone.

use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::Array;
use datafusion::logical_expr::{ColumnarValue, Volatility, create_udf};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use proptest::prelude::*;
use proptest::sample::select;
use stevedore_compute::error::from_datafusion;
use stevedore_compute::row_errors::{self, is_fatal};
use stevedore_decode::fault::Fault;

use super::*;
use crate::transform::OutputSource;

const FIELDS: &[&str] = &[
    "0",
    "0",
    "1",
    "2",
    "3",
    "-1",
    "7",
    "300",
    "9223372036854775807",
    "-9223372036854775808",
    "x",
    "",
    "N/A",
    "1,5",
    "2024-02-29",
];

/// Integers from the field `#`.
const LEAVES: &[&str] = &[
    "__cast(#, 'BIGINT')",
    "__cast(#, 'TINYINT')",
    "__try_cast(#, 'BIGINT')",
    "__cast(parse_json(#), 'BIGINT')",
    "__cast(year(to_date(#, '%Y-%m-%d')), 'BIGINT')",
    "__cast(length(to_string(to_timestamp(#))), 'BIGINT')",
];

/// Integers from the integers `@a`, `@b` and `@c`.
const REPORTING: &[&str] = &[
    "@a + @b",
    "@a - @b",
    "@a * @b",
    "-@a",
    "@a % @b",
    "__div(@a, @b)",
    "__cast(@a / @b, 'BIGINT')",
    "__cast(__cast(@a, 'DECIMAL(38, 10)') * __cast(@b, 'DECIMAL(38, 10)'), 'BIGINT')",
    "__cast(__cast(@a, 'DECIMAL(20, 2)') / __cast(@b, 'DECIMAL(20, 2)'), 'BIGINT')",
    "coalesce(@a, @b, 5)",
    "nullif(@a, @b)",
    "CASE WHEN @a > 1 THEN @b END",
    "CASE WHEN @a > 1 THEN @b WHEN @b = 0 THEN 4 ELSE @c END",
    "CASE @a WHEN 0 THEN @b WHEN @c THEN 1 ELSE @b END",
    "CASE WHEN @a > 1 AND @b > 0 THEN 1 ELSE 0 END",
    "__cast(@a = 0 OR @b < 2 AND @c > 0, 'BIGINT')",
    "__cast(@a IN (@b, @c, 1, 2, 3), 'BIGINT')",
];
const BISECTED: &[&str] = &["abs(@a)", "CASE WHEN @a = 7 THEN __cast('y', 'BIGINT') ELSE @b END"];

type Record = [Option<&'static str>; 3];

fn leaf(form: &str, field: usize) -> String {
    form.replace('#', &format!("\"${field}\""))
}

fn combine(form: &str, [a, b, c]: &[String; 3]) -> String {
    format!("({})", form.replace("@a", a).replace("@b", b).replace("@c", c))
}

fn expressions() -> impl Strategy<Value = String> {
    let form = prop_oneof![select(LEAVES), select(&LEAVES[..3])];
    let leaves = (form, 1..=3usize).prop_map(|(form, field)| leaf(form, field));
    leaves.prop_recursive(2, 32, 3, |inner| {
        (select([REPORTING, BISECTED].concat()), [inner.clone(), inner.clone(), inner])
            .prop_map(|(form, operands)| combine(form, &operands))
    })
}

/// The expression and its input. The other columns keep the decoder from casting the fields.
async fn prepare(fixture: &Fixture, sql: &str, records: &[Record]) -> (Arc<dyn PhysicalExpr>, RecordBatch) {
    let table = table(vec![column("a", "BIGINT"), column("b", "VARCHAR")]);
    let sql = format!(r#"SELECT {sql}, concat("$1", "$2", "$3") FROM "__rel_0""#);
    let transform = compile(fixture, FormatKind::Csv, &sql, &table, &[]).await.expect(&sql);
    let fields =
        |n: usize| Arc::new(records.iter().map(|record| record[n]).collect::<StringArray>()) as ArrayRef;
    let OutputSource::Expression { expr, .. } = &transform.outputs[0].source else { unreachable!() };
    (
        Arc::clone(expr),
        RecordBatch::try_new(Arc::clone(&transform.input), (0..3).map(fields).collect()).unwrap(),
    )
}

fn assert_equals_row_by_row(expr: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) {
    let together = row_errors::evaluate(expr, batch, is_fatal).unwrap();
    let mut expected = Vec::new();
    for row in 0..batch.num_rows() {
        match expr.evaluate(&batch.slice(row, 1)).and_then(|value| value.into_array(1)) {
            Ok(value) => assert_eq!(&together.values.slice(row, 1), &value, "row {row} of {expr}"),
            Err(error) => {
                assert!(together.values.is_null(row));
                expected.push((row, Fault::of_expression(&from_datafusion(&error))));
            }
        }
    }
    let found: Vec<_> = row_errors::into_faults(together.errors).collect();
    assert_eq!(found, expected, "{expr}");
}

#[test]
fn random_expressions_give_the_values_and_errors_of_single_rows() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let fixture = runtime.block_on(async { Fixture::new() });
    let record = prop::array::uniform3(prop::option::weighted(0.9, select(FIELDS)));
    proptest!(ProptestConfig::with_cases(96), |(sql in expressions(), records in prop::collection::vec(record, 0..40))| {
        let (expr, batch) = runtime.block_on(prepare(&fixture, &sql, &records));
        assert_equals_row_by_row(&expr, &batch);
    });
}

#[tokio::test]
async fn every_one_of_many_bad_rows_gets_its_hint() {
    let (expr, batch) = prepare(&Fixture::new(), &leaf(LEAVES[0], 1), &[[Some("N/A"); 3]; 150]).await;
    assert_equals_row_by_row(&expr, &batch);
}

#[tokio::test]
async fn common_functions_need_no_bisection() {
    let fixture = Fixture::new();
    let records: Vec<Record> =
        FIELDS.iter().flat_map(|a| FIELDS.iter().map(move |b| [*a, *b, *a].map(Some))).collect();
    let operands = [1, 2, 3].map(|field| leaf(LEAVES[0], field));
    let leaves = LEAVES.iter().map(|form| leaf(form, 1));
    for sql in leaves.chain(REPORTING.iter().map(|form| combine(form, &operands))) {
        let (expr, batch) = prepare(&fixture, &sql, &records).await;
        let (ty, calls) = (expr.data_type(batch.schema_ref()).unwrap(), Arc::new(AtomicUsize::new(0)));
        let counter = Arc::clone(&calls);
        let count = move |arguments: &[ColumnarValue]| {
            counter.fetch_add(1, Ordering::Relaxed);
            Ok(arguments[0].clone())
        };
        let count = create_udf("count_calls", vec![ty.clone()], ty, Volatility::Volatile, Arc::new(count));
        let counted =
            ScalarFunctionExpr::try_new(Arc::new(count), vec![expr], batch.schema_ref(), Arc::default());
        row_errors::evaluate(&(Arc::new(counted.unwrap()) as _), &batch, is_fatal).unwrap();
        assert_eq!(calls.load(Ordering::Relaxed), 1, "{sql}");
    }
}
