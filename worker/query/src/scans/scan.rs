//! The trait through which relations plan their scans.
//!
//! `TableProvider::scan` uses `async_trait`, whose signature makes the compiler check all of DataFusion's plan types again for
//! each relation, which takes seconds each time. So a relation implements [`Scan`] instead, and uses [`scan_of!`] in its
//! `TableProvider`.

use std::sync::Arc;

use arrow::datatypes::Schema;
use datafusion::catalog::Session;
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;

use crate::planning::optimizer::has_full_scans;

/// The assumed ratio of decoded to stored size for variable-length values, based on how well documents compress.
pub(super) const PACKED: u64 = 8;

/// The result of `TableProvider::scan`.
pub(crate) type ScanResult = DfResult<Arc<dyn ExecutionPlan>>;

/// A relation that can be scanned. The arguments are those of `TableProvider::scan`.
pub(crate) trait Scan: Sync {
    fn plan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> impl Future<Output = ScanResult> + Send;
}

/// The result of `TableProvider::statistics`, which only our own rules read.
pub(super) fn estimated_size(schema: &Schema, rows: u64, decoded_bytes: u64) -> Statistics {
    let [num_rows, total_byte_size] =
        [rows, decoded_bytes].map(|number| Precision::Inexact(usize::try_from(number).unwrap_or(usize::MAX)));
    Statistics { num_rows, total_byte_size, ..Statistics::new_unknown(schema) }
}

pub(crate) fn boxed<'a>(
    relation: &'a impl Scan,
    state: &'a dyn Session,
    projection: Option<&'a [usize]>,
    filters: &'a [Expr],
    limit: Option<usize>,
) -> BoxFuture<'a, ScanResult> {
    // Both are hints: the plan applies them again above the scan.
    let (filters, limit) = if has_full_scans(state) { (&[][..], None) } else { (filters, limit) };
    Box::pin(relation.plan(state, projection, filters, limit))
}

/// Implements `TableProvider::scan` for a [`Scan`].
macro_rules! scan_of {
    () => {
        fn scan<'s, 'e, 'p, 'f, 'r>(
            &'s self,
            state: &'e dyn datafusion::catalog::Session,
            projection: Option<&'p [usize]>,
            filters: &'f [datafusion::logical_expr::Expr],
            limit: Option<usize>,
        ) -> futures::future::BoxFuture<'r, $crate::scans::scan::ScanResult>
        where
            's: 'r,
            'e: 'r,
            'p: 'r,
            'f: 'r,
            Self: 'r,
        {
            $crate::scans::scan::boxed(self, state, projection, filters, limit)
        }
    };
}
pub(crate) use scan_of;
