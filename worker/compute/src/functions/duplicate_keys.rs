//! `__reject_duplicate(n, key, …)` fails for the second row with a key in the source of REPLACE INTO.
//!
//! Like most functions, it skips rows with a NULL argument, so keys that contain NULL may repeat.

use arrow::array::ArrayRef;
use arrow::util::display::array_value_to_string;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::call::Call;
use super::definition::{Definition, Kind};

pub(super) fn definition() -> Definition {
    Definition::new("__reject_duplicate", &[Kind::Int, Kind::Any], |_| Ok(SqlType::Boolean), reject).repeats()
}

fn reject(call: &Call<'_>) -> Result<ArrayRef> {
    let numbers = call.int(0)?;
    call.booleans(|row| {
        if numbers.at(row) == 1 {
            return Ok(None);
        }
        let part = |index| Ok(array_value_to_string(&call.full(index)?, row)?);
        let key = (1..call.count()).map(part).collect::<Result<Vec<_>>>()?.join(", ");
        Err(Error::bad_data(format!(
            "the source of REPLACE INTO has more than one row with the key ({key:.200})"
        ))
        .hint("keep one row for each key: QUALIFY row_number() OVER (PARTITION BY … ORDER BY …) = 1"))
    })
}
