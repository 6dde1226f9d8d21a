//! `ntile`, whose larger buckets come first. DataFusion spreads them out.

use std::sync::Arc;

use arrow::array::{ArrayRef, UInt64Array};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, PartitionEvaluator};
use stevedore_types::Error;

use super::Evaluators;
use crate::error::to_datafusion;

pub fn ntile(buckets: &Expr) -> DfResult<Evaluators> {
    match buckets.as_literal().map(|value| value.cast_to(&DataType::UInt64)) {
        Some(Ok(ScalarValue::UInt64(Some(buckets @ 1..)))) => {
            Ok(Box::new(move |_| Ok(Box::new(Ntile { buckets }))))
        }
        _ => Err(to_datafusion(Error::invalid("the argument of ntile must be a positive integer constant"))),
    }
}

#[derive(Debug)]
struct Ntile {
    buckets: u64,
}

impl PartitionEvaluator for Ntile {
    fn evaluate_all(&mut self, _: &[ArrayRef], rows: usize) -> DfResult<ArrayRef> {
        let rows = rows as u64;
        let (size, larger) = (rows / self.buckets, rows % self.buckets);
        let bucket = |row| if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size };
        Ok(Arc::new(UInt64Array::from_iter_values((0..rows).map(|row| bucket(row) + 1))))
    }
}
