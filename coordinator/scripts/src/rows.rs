//! The rows that a script keeps or returns.

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::{cast, concat_batches};
use arrow::datatypes::Schema;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use stevedore_bind::columns::statements::SCRIPT_RESULT;
use stevedore_bind::execution::Execution;
use stevedore_bind::results::batch_of;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

const MAX_BYTES: usize = 4 << 20;

/// An Arrow IPC stream in base64, as the journal stores it. Empty if nothing was returned.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Rows(String);

impl Rows {
    pub(crate) async fn read(mut execution: Execution) -> Result<Self> {
        let mut writer = StreamWriter::try_new(Vec::new(), &execution.schema)?;
        while let Some(batch) = execution.batches.try_next().await? {
            writer.write(&batch)?;
            if writer.get_ref().len() > MAX_BYTES {
                let error =
                    Error::exhausted(format!("a result in a script has more than {} MiB", MAX_BYTES >> 20));
                return Err(error.hint("select fewer rows, or insert them into a table"));
            }
        }
        if execution.schema.fields().is_empty() {
            return Ok(Self::default());
        }
        Ok(Self(BASE64.encode(writer.into_inner()?)))
    }

    pub(crate) fn batch(&self) -> Result<RecordBatch> {
        if self.0.is_empty() {
            return batch_of(SCRIPT_RESULT, &[]);
        }
        let bytes =
            BASE64.decode(&self.0).map_err(|_| Error::internal("the rows of a script are corrupt"))?;
        let reader = StreamReader::try_new(bytes.as_slice(), None)?;
        let schema = reader.schema();
        let batches = reader.collect::<Result<Vec<_>, _>>()?;
        Ok(concat_batches(&schema, &batches)?)
    }

    pub fn execution(&self) -> Result<Execution> {
        let batch = self.batch()?;
        let schema = batch.schema();
        Ok(Execution { schema, batches: futures::stream::iter([Ok(batch)]).boxed(), ..Execution::nothing() })
    }

    /// Gives the columns the names and types of RETURNS TABLE. Fails rather than change a value.
    pub(crate) fn declared_as(self, columns: &[(String, String)]) -> Result<Self> {
        if columns.is_empty() || self.0.is_empty() {
            return Ok(self);
        }
        let batch = self.batch()?;
        if batch.num_columns() != columns.len() {
            return Err(Error::invalid(format!(
                "RETURNS TABLE lists {} columns, but the result has {}",
                columns.len(),
                batch.num_columns()
            )));
        }
        let (mut fields, mut arrays) = (Vec::new(), Vec::new());
        for ((name, ty), array) in columns.iter().zip(batch.columns()) {
            let field = SqlType::parse(ty)?.to_field(name, true);
            let is_exact = |converted: &ArrayRef| {
                array.logical_null_count() == array.len()
                    || cast(converted, array.data_type()).is_ok_and(|back| back.to_data() == array.to_data())
            };
            arrays.push(cast(array, field.data_type()).ok().filter(is_exact).ok_or_else(|| {
                Error::invalid(format!("the values returned for column '{name}' do not fit its type {ty}"))
                    .hint("cast them in the query, or change RETURNS TABLE")
            })?);
            fields.push(field);
        }
        let batch = RecordBatch::try_new(Schema::new(fields).into(), arrays)?;
        let mut writer = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
        writer.write(&batch)?;
        Ok(Self(BASE64.encode(writer.into_inner()?)))
    }
}
