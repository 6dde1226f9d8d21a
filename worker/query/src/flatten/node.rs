//! The logical plan node of FLATTEN and of `unnest` in FROM.
//!
//! Its input has the columns to repeat, then a placeholder for each column to produce, then the arguments. The optimizer prunes
//! only the inputs of a node, so a missing placeholder is how the node learns that a column is unused.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::{Column, DFSchema, DFSchemaRef, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, Projection, UserDefinedLogicalNodeCore, lit};
use stevedore_compute::expand::{ElementColumn, Expansion, typed_value_fields};
use stevedore_types::sql_type::SqlType;

#[derive(Debug, PartialEq, Eq, Hash)]
pub struct FlattenNode {
    input: LogicalPlan,
    pub expansion: Expansion,
    /// One for each output of the expansion.
    names: Vec<Column>,
    schema: DFSchemaRef,
}

fn placeholder(output: ElementColumn) -> String {
    format!("__col_{output:?}")
}

/// Describes the elements of a list type.
pub fn element_field(list: &DataType) -> DfResult<Field> {
    let (DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _)) = list else {
        return internal_err!("{list} is not a list");
    };
    Ok(match SqlType::from_arrow_field(item) {
        Ok(SqlType::Variant) => SqlType::Variant.to_field(item.name(), true),
        _ => Field::new(item.name(), item.data_type().clone(), true),
    })
}

impl FlattenNode {
    pub(super) fn plan(
        left: LogicalPlan,
        arguments: Vec<Expr>,
        expansion: Expansion,
        names: Vec<Column>,
    ) -> DfResult<LogicalPlan> {
        let count = arguments.len();
        let mut columns: Vec<Expr> = left.schema().columns().into_iter().map(Expr::Column).collect();
        columns.extend(expansion.outputs.iter().map(|output| lit(true).alias(placeholder(*output))));
        columns
            .extend(arguments.into_iter().zip(1..).map(|(value, n)| value.alias(format!("__col_input_{n}"))));
        let input = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(left))?);
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(Self::new(input, count, &expansion, &names)?) }))
    }

    fn new(input: LogicalPlan, arguments: usize, expansion: &Expansion, names: &[Column]) -> DfResult<Self> {
        let given = input.schema();
        let (outputs, names): (Vec<_>, Vec<_>) = std::iter::zip(expansion.outputs.clone(), names.to_vec())
            .filter(|(output, _)| given.has_column_with_unqualified_name(&placeholder(*output)))
            .unzip();
        let width = given.fields().len() - arguments;
        let repeated = given.iter().take(width - outputs.len());
        let mut fields: Vec<_> = repeated.map(|(table, field)| (table.cloned(), Arc::clone(field))).collect();
        for (output, Column { relation, name, .. }) in outputs.iter().zip(&names) {
            use ElementColumn::{Element, Index, Key, Ordinality, Path, Seq, This, Value, ValuePath};
            let field = match output {
                Seq | Index | Ordinality => SqlType::Int64.to_field(name, true),
                Key | Path => SqlType::String.to_field(name, true),
                Value => match given.field(width).data_type() {
                    DataType::List(item) => {
                        Field::new_struct(name, typed_value_fields(item.data_type()), true)
                    }
                    _ => SqlType::Variant.to_field(name, true),
                },
                ValuePath(_) | This => SqlType::Variant.to_field(name, true),
                Element(list) => element_field(given.field(width + list).data_type())?.with_name(name),
            };
            fields.push((relation.clone(), Arc::new(field)));
        }
        let schema = Arc::new(DFSchema::new_with_metadata(fields, given.metadata().clone())?);
        Ok(Self { input, expansion: Expansion { outputs, ..expansion.clone() }, names, schema })
    }

    pub fn of(plan: &LogicalPlan) -> Option<&Self> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }

    pub(super) fn value_column(&self) -> Option<&Column> {
        self.names.get(self.expansion.outputs.iter().position(|output| *output == ElementColumn::Value)?)
    }

    /// The positions of the arguments in the input.
    fn arguments(&self) -> std::ops::Range<usize> {
        self.schema.fields().len()..self.input.schema().fields().len()
    }
}

impl PartialOrd for FlattenNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (&self.input, &self.expansion, &self.names).partial_cmp(&(
            &other.input,
            &other.expansion,
            &other.names,
        ))
    }
}

impl UserDefinedLogicalNodeCore for FlattenNode {
    fn name(&self) -> &str {
        "Flatten"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        self.names.iter().map(|column| column.name.clone()).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Flatten: {}", self.names.iter().map(Column::flat_name).collect::<Vec<_>>().join(", "))
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> DfResult<Self> {
        Self::new(inputs.swap_remove(0), self.arguments().len(), &self.expansion, &self.names)
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![output_columns.iter().copied().chain(self.arguments()).collect()])
    }
}
