//! The shared framework for the scalar functions in the sibling modules.
//!
//! It casts each argument to the kind that its function requires, so a VARIANT or a number is accepted where a string is
//! expected. It also propagates NULLs, avoids repeating constants for every row, and builds errors that name the function and
//! the value. Takes a table of definitions and a statement's settings, and returns functions to register. A bad row is
//! [reported](crate::row_errors). A `try_` function returns NULL for it instead.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, new_null_array};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_decode::cast::check;
use stevedore_decode::parse::datetime::Zone;
use stevedore_decode::spec::CastOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::call::{Argument, Call};
use super::kernel;
use crate::error::to_datafusion;
use crate::execution::control::check_planning;
use crate::normalize::natural_field;

/// The type that an argument is cast to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Unchanged.
    Any,
    /// VARCHAR.
    Text,
    /// BINARY is unchanged. Other types become the bytes of their string form.
    Bytes,
    /// BIGINT.
    Int,
    /// DOUBLE.
    Float,
    /// DATE is unchanged. Other types become TIMESTAMP.
    Moment,
    /// VARIANT. A string is parsed as JSON.
    Variant,
    /// BIGINT for integers, otherwise VARCHAR.
    Key,
}

impl Kind {
    /// The type to cast `from` to, or `None` if no cast is needed.
    fn target(self, from: &SqlType) -> Option<SqlType> {
        Some(match self {
            Self::Any => return None,
            Self::Bytes if *from == SqlType::Binary => SqlType::Binary,
            Self::Key if from.is_integer() => SqlType::Int64,
            Self::Text | Self::Bytes | Self::Key => SqlType::String,
            Self::Int => SqlType::Int64,
            Self::Float => SqlType::Float64,
            Self::Moment if *from == SqlType::Date => SqlType::Date,
            Self::Moment => SqlType::Timestamp,
            Self::Variant => SqlType::Variant,
        })
    }
}

type Returns = Arc<dyn Fn(&Inputs<'_>) -> Result<SqlType> + Send + Sync>;
type Body = Arc<dyn Fn(&Call<'_>) -> Result<ArrayRef> + Send + Sync>;

/// The definition of a scalar function.
#[derive(Clone)]
pub(super) struct Definition {
    name: &'static str,
    aliases: &'static [&'static str],
    kinds: &'static [Kind],
    /// The number of trailing arguments that may be omitted.
    optional: usize,
    /// Whether the last argument may be repeated any number of times.
    repeats: bool,
    /// Whether the body receives NULL arguments. Otherwise a NULL argument makes the result NULL.
    receives_nulls: bool,
    /// Whether a bad row yields NULL.
    lenient: bool,
    /// Whether the planner inserts the call, which therefore does not appear in column names.
    is_implicit: bool,
    returns: Returns,
    body: Body,
}

impl Definition {
    pub(super) fn new(
        name: &'static str,
        kinds: &'static [Kind],
        returns: impl Fn(&Inputs<'_>) -> Result<SqlType> + Send + Sync + 'static,
        body: impl Fn(&Call<'_>) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Self {
        Self {
            name,
            aliases: &[],
            kinds,
            optional: 0,
            repeats: false,
            receives_nulls: false,
            lenient: false,
            is_implicit: false,
            returns: Arc::new(returns),
            body: Arc::new(body),
        }
    }

    pub(super) fn or(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    pub(super) fn optional(mut self, count: usize) -> Self {
        self.optional = count;
        self
    }

    pub(super) fn repeats(mut self) -> Self {
        self.repeats = true;
        self
    }

    pub(super) fn receives_nulls(mut self) -> Self {
        self.receives_nulls = true;
        self
    }

    pub(super) fn implicit(mut self) -> Self {
        self.is_implicit = true;
        self
    }

    /// Returns a variant under another name that yields NULL where this one fails.
    pub(super) fn lenient(&self, name: &'static str, aliases: &'static [&'static str]) -> Self {
        Self { name, aliases, lenient: true, ..self.clone() }
    }

    /// Returns one function per name, so that column names and messages use the name that the user wrote.
    pub(super) fn functions(&self, options: &CastOptions) -> Vec<ScalarUDF> {
        std::iter::once(self.name)
            .chain(self.aliases.iter().copied())
            .map(|name| {
                ScalarUDF::new_from_impl(Function {
                    definition: Self { name, ..self.clone() },
                    options: options.clone(),
                    signature: Signature::user_defined(Volatility::Immutable),
                })
            })
            .collect()
    }

    fn kind(&self, index: usize) -> Kind {
        self.kinds.get(index).or(self.kinds.last()).copied().unwrap_or(Kind::Any)
    }

    fn check_count(&self, count: usize) -> Result<()> {
        let (min, max) = (self.kinds.len() - self.optional, self.kinds.len());
        if count >= min && (count <= max || self.repeats) {
            return Ok(());
        }
        let wanted = match (min, max) {
            _ if self.repeats => format!("{min} or more arguments"),
            (1, 1) => "1 argument".to_owned(),
            (min, max) if min == max => format!("{max} arguments"),
            (min, max) => format!("{min} to {max} arguments"),
        };
        Err(Error::invalid(format!("{} takes {wanted}, not {count}", self.name)))
    }
}

/// The arguments at planning time.
pub(super) struct Inputs<'a> {
    name: &'a str,
    types: Vec<SqlType>,
    fields: &'a [FieldRef],
    literals: &'a [Option<&'a ScalarValue>],
}

impl Inputs<'_> {
    pub(super) fn ty(&self, index: usize) -> &SqlType {
        self.types.get(index).unwrap_or(&SqlType::String)
    }

    pub(super) fn name(&self) -> &str {
        self.name
    }

    pub(super) fn count(&self) -> usize {
        self.types.len()
    }

    pub(super) fn has(&self, index: usize) -> bool {
        index < self.types.len()
    }

    /// Whether an argument is the literal NULL.
    pub(super) fn is_null(&self, index: usize) -> bool {
        self.fields.get(index).is_some_and(|field| *field.data_type() == DataType::Null)
    }

    pub(super) fn is_date(&self, index: usize) -> bool {
        *self.ty(index) == SqlType::Date
    }

    /// DATE for a DATE argument, otherwise TIMESTAMP.
    pub(super) fn moment(&self, index: usize) -> SqlType {
        if self.is_date(index) { SqlType::Date } else { SqlType::Timestamp }
    }

    /// The value of an argument that must be a string literal.
    pub(super) fn literal(&self, index: usize, what: &str) -> Result<&str> {
        let literal = self.literals.get(index).copied().flatten();
        literal
            .and_then(|value| value.try_as_str().flatten())
            .ok_or_else(|| Error::invalid(format!("the {what} of {} must be a string literal", self.name)))
    }
}

/// The type that a function casts a string argument to, and whether an invalid value becomes NULL. Returns `None` for a function
/// without a `Definition`.
pub fn argument_cast(function: &ScalarUDF, index: usize) -> Option<(SqlType, bool)> {
    let function = super::dates::with_format(function).unwrap_or(function);
    let Function { definition, .. } = function.inner().downcast_ref()?;
    Some((definition.kind(index).target(&SqlType::String)?, definition.lenient))
}

#[derive(Clone)]
struct Function {
    definition: Definition,
    options: CastOptions,
    signature: Signature,
}

impl Function {
    fn types(&self, fields: &[FieldRef]) -> Result<Vec<SqlType>> {
        fields
            .iter()
            .map(|field| SqlType::from_arrow_field(&natural_field(field)))
            .collect::<Result<_>>()
            .map_err(|e| e.context(self.definition.name))
    }

    fn returned(&self, fields: &[FieldRef], literals: &[Option<&ScalarValue>]) -> Result<SqlType> {
        self.definition.check_count(fields.len())?;
        let name = self.definition.name;
        let inputs = Inputs { name, types: self.types(fields)?, fields, literals };
        let returned = (self.definition.returns)(&inputs)?;
        for (index, from) in inputs.types.iter().enumerate().filter(|(index, _)| !inputs.is_null(*index)) {
            if let Some(to) = self.definition.kind(index).target(from) {
                check(from, &to).map_err(|e| e.context(name))?;
            }
        }
        Ok(returned)
    }

    fn argument(&self, index: usize, value: &ColumnarValue, field: &FieldRef) -> Result<Argument> {
        let (array, constant) = match value {
            ColumnarValue::Array(array) => (Arc::clone(array), false),
            ColumnarValue::Scalar(value) => {
                (value.to_array().map_err(|e| crate::error::from_datafusion(&e))?, true)
            }
        };
        let field = kernel::typed_field(field, &array);
        let from = SqlType::from_arrow_field(&natural_field(&field))?;
        let argument = Argument { array, field, constant };
        match self.definition.kind(index).target(&from) {
            Some(to) => argument.cast(self.definition.name, &to, &self.options, self.definition.lenient),
            None => Ok(argument),
        }
    }

    fn evaluate(&self, args: &ScalarFunctionArgs) -> Result<(ArrayRef, bool)> {
        let returns = SqlType::from_arrow_field(&args.return_field)?;
        let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let rows = if constant { 1 } else { args.number_rows };
        let arguments = args
            .args
            .iter()
            .zip(&args.arg_fields)
            .enumerate()
            .map(|(index, (value, field))| self.argument(index, value, field))
            .collect::<Result<Vec<_>>>()?;
        let nothing = |argument: &Argument| argument.constant && argument.array.logical_null_count() > 0;
        if !self.definition.receives_nulls && arguments.iter().any(nothing) {
            return Ok((new_null_array(args.return_field.data_type(), rows), constant));
        }
        let call = Call {
            name: self.definition.name,
            zone: Zone::parse(&self.options.timezone)?,
            options: &self.options,
            returns: &returns,
            rows,
            arguments,
            receives_nulls: self.definition.receives_nulls,
            lenient: self.definition.lenient,
        };
        let values = (self.definition.body)(&call)?;
        if values.data_type() != args.return_field.data_type() {
            let (found, wanted) = (values.data_type(), args.return_field.data_type());
            return Err(Error::internal(format!(
                "{} returned {found}, expected {wanted}",
                self.definition.name
            )));
        }
        Ok((values, constant))
    }
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Function").field("name", &self.definition.name).finish_non_exhaustive()
    }
}

// A name identifies one definition, so two functions can otherwise differ only in their settings.
impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.definition.name == other.definition.name && self.options == other.options
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.definition.name.hash(state);
        self.options.timezone.hash(state);
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.definition.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        let mut names = args.iter().map(|arg| arg.schema_name().to_string());
        if self.definition.is_implicit {
            return Ok(names.next().unwrap_or_default());
        }
        Ok(format!("{}({})", self.name(), names.collect::<Vec<_>>().join(",")))
    }

    /// Once the columns are named, an implicit call takes its own name. A join key must not be named like an input column.
    fn simplify(&self, args: Vec<Expr>, _: &SimplifyContext) -> DfResult<ExprSimplifyResult> {
        if !self.definition.is_implicit {
            return Ok(ExprSimplifyResult::Original(args));
        }
        let mut named = self.clone();
        named.definition.is_implicit = false;
        Ok(ExprSimplifyResult::Simplified(ScalarUDF::new_from_impl(named).call(args)))
    }

    /// Arguments are cast during evaluation.
    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("the return type of {} depends on its arguments", self.definition.name)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        check_planning()?;
        let ty = self.returned(args.arg_fields, args.scalar_arguments).map_err(to_datafusion)?;
        Ok(Arc::new(ty.to_field(self.definition.name, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let (values, constant) = self.evaluate(&args).map_err(to_datafusion)?;
        if constant {
            return Ok(ColumnarValue::Scalar(kernel::scalar_of(&values)?));
        }
        Ok(ColumnarValue::Array(values))
    }
}
