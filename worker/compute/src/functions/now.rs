//! `now()`: the statement's start time, in UTC microseconds like every TIMESTAMP.

use std::sync::Arc;

use arrow::datatypes::{DataType, TimeUnit};
use chrono::{DateTime, Utc};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

/// `start` is the statement's start time, if known. Otherwise each planner supplies its own.
pub(super) fn function(start: Option<DateTime<Utc>>) -> ScalarUDF {
    ScalarUDF::new_from_impl(Now {
        aliases: vec!["current_timestamp".to_owned()],
        signature: Signature::nullary(Volatility::Stable),
        start,
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Now {
    aliases: Vec<String>,
    signature: Signature,
    start: Option<DateTime<Utc>>,
}

fn timestamp(micros: i64) -> ScalarValue {
    ScalarValue::TimestampMicrosecond(Some(micros), Some(Arc::from("UTC")))
}

impl ScalarUDFImpl for Now {
    fn name(&self) -> &str {
        "now"
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        // Constant folding tries this before `simplify`, which has the planner's time.
        let Some(start) = self.start else {
            return internal_err!("now should have been evaluated during planning");
        };
        Ok(ColumnarValue::Scalar(timestamp(start.timestamp_micros())))
    }

    fn simplify(&self, _: Vec<Expr>, info: &SimplifyContext) -> DfResult<ExprSimplifyResult> {
        let start = self.start.or(info.query_execution_start_time()).unwrap_or_else(Utc::now);
        Ok(ExprSimplifyResult::Simplified(Expr::Literal(timestamp(start.timestamp_micros()), None)))
    }
}
