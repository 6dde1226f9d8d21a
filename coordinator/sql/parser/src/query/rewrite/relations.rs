//! Tables, locations and table functions of a query: each becomes a relation under a generated name, or is left to
//! the worker's engine.

use sqlparser::ast::{
    Expr, FunctionArg as LibArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, ObjectNamePart,
    TableAlias, TableAliasColumnDef, TableFactor, TableFunctionArgs, UnaryOperator, Value,
};
use stevedore_types::spellings::{Kind, missing_feature};
use stevedore_types::{Error, Result};

use super::Rewriter;
use crate::ast::{FunctionArg, ObjectRef, RelationRef, RelationTarget, TableFunction};
use crate::query::flatten;
use crate::query::mutation::TARGET;
use crate::query::names::{fold, fold_alias, line_and_column_of, quoted};
use crate::query::prepare::STAGE;
use crate::query::suffix::{FoundSuffix, Suffix};
use crate::query::{read_by, table_functions};

/// Table functions of the dialect.
pub(crate) const OWN_FUNCTIONS: &[&str] = &[
    "list_stage",
    "infer_schema",
    "infer_format",
    "inspect_parquet",
    "plan_load",
    "copy_history",
    "task_history",
    STREAM_STATUS,
    "system.snapshots",
];
/// Reports whether a stream has changes. Available as a table function and as a scalar function.
pub(in crate::query) const STREAM_STATUS: &str = "stream_status";
/// Table functions of the dialect that are not implemented yet.
const LATER_FUNCTIONS: &[&str] = &["fuse_snapshot", "fuse_segment", "fuse_block"];
/// `numbers(n)`: a row for each number from 0.
const NUMBERS: &str = "numbers";
/// Table functions of the worker's engine.
const ENGINE_FUNCTIONS: &[&str] = &["range", "generate_series", "unnest"];

impl Rewriter {
    pub(super) fn table_factor(&mut self, factor: &mut TableFactor) -> Result<()> {
        // TABLE(f(…)) is another way to write f(…).
        if let TableFactor::TableFunction { expr: Expr::Function(function), alias } = factor {
            let args = match &function.args {
                FunctionArguments::List(list) => list.args.clone(),
                _ => Vec::new(),
            };
            *factor = TableFactor::Table {
                name: function.name.clone(),
                alias: alias.take(),
                args: Some(TableFunctionArgs { args, settings: None }),
                with_hints: Vec::new(),
                version: None,
                with_ordinality: false,
                partitions: Vec::new(),
                json_path: None,
                sample: None,
                index_hints: Vec::new(),
            };
        }
        match factor {
            TableFactor::Table {
                name,
                alias,
                args,
                with_hints,
                version,
                with_ordinality,
                partitions,
                json_path,
                sample,
                index_hints,
            } => {
                if version.is_some() {
                    return Err(Error::not_supported_yet("time travel in a query"));
                }
                if sample.is_some() {
                    return Err(Error::not_supported_yet("SAMPLE"));
                }
                if !with_hints.is_empty()
                    || !partitions.is_empty()
                    || !index_hints.is_empty()
                    || json_path.is_some()
                    || *with_ordinality
                {
                    return Err(Error::not_supported(format!(
                        "the clause after table '{name}' in the query"
                    )));
                }
                if args.is_some() {
                    match self.function(name, args)?.as_str() {
                        NUMBERS => name_numbers(alias),
                        function if flatten::FUNCTIONS.contains(&function) && alias.is_none() => {
                            *alias = Some(TableAlias {
                                at: None,
                                explicit: true,
                                name: Ident::new(function),
                                columns: Vec::new(),
                            })
                        }
                        _ => {}
                    }
                    fold_alias(alias.as_mut());
                    return Ok(());
                }
                self.table(name, alias)
            }
            TableFactor::Derived { alias, .. } | TableFactor::NestedJoin { alias, .. } => {
                fold_alias(alias.as_mut());
                Ok(())
            }
            TableFactor::UNNEST { alias, with_offset_alias, .. } => {
                self.reads_elsewhere = true;
                fold_alias(alias.as_mut());
                if let Some(ident) = with_offset_alias {
                    fold(ident);
                }
                Ok(())
            }
            TableFactor::Function { name, .. } => {
                let function = name.to_string().to_uppercase();
                let error = Error::not_supported_yet(format!("LATERAL {function}"));
                Err(Kind::TableFunction.explain(&function, error))
            }
            TableFactor::TableFunction { .. } => Err(Error::not_supported("TABLE(…) of this expression")),
            TableFactor::Pivot { .. } => Err(missing_feature("PIVOT")),
            TableFactor::Unpivot { .. } => Err(missing_feature("UNPIVOT")),
            TableFactor::MatchRecognize { .. } => Err(Error::not_supported("MATCH_RECOGNIZE")),
            _ => Err(Error::not_supported("this kind of table in a query")),
        }
    }

    fn table(&mut self, name: &mut ObjectName, alias: &mut Option<TableAlias>) -> Result<()> {
        let mut parts: Vec<&Ident> = Vec::new();
        for part in &name.0 {
            match part {
                ObjectNamePart::Identifier(ident) => parts.push(ident),
                ObjectNamePart::Function(_) => {
                    return Err(Error::invalid("a function cannot be used as a table name"));
                }
            }
        }
        let Some(last) = parts.last().copied().cloned() else {
            return Err(Error::invalid("a table has no name"));
        };
        let place = line_and_column_of(&last);
        let suffix = self.suffix_of(&last);
        let no_suffix = |what: &str| match &suffix {
            Some(FoundSuffix { suffix, place: (line, column), .. }) => {
                let (why, hint) = match suffix {
                    Suffix::At(_) => ("it has no snapshots", "AT (…) must follow the name of a table"),
                    Suffix::With(_) => ("it cannot be consumed", "WITH … must follow the name of a stream"),
                };
                let error = Error::not_supported(format!("{} on {what}: {why}", suffix.display_name()));
                Err(error.hint(hint).at(*line, *column))
            }
            None => Ok(()),
        };
        if let ([only], Some(stage)) = (parts.as_slice(), self.generated(&last.value, STAGE)) {
            let _ = only;
            no_suffix("a stage or location")?;
            let source = self.stages.get_mut(stage).and_then(Option::take);
            let source = source.ok_or_else(|| Error::internal("a location of the query is missing"))?;
            let index = self.add_relation(RelationTarget::Stage(source));
            *name = relation_name(index);
            self.stage_aliases.push((alias.as_ref().map(|alias| alias.name.value.to_lowercase()), index));
            fold_alias(alias.as_mut());
            return Ok(());
        }
        if last.value == TARGET
            && let Some(target) = self.target.take()
        {
            let index = self.add_relation(RelationTarget::Target(target));
            self.target_relation = Some(format!("__rel_{index}"));
            *name = relation_name(index);
            fold_alias(alias.as_mut());
            return Ok(());
        }
        let object = |ident: &Ident| {
            if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() }
        };
        let table = match parts.as_slice() {
            [table] if self.is_cte(&table.value.to_lowercase()) => {
                no_suffix(&format!("common table expression '{}'", table.value))?;
                *name = ObjectName(vec![ObjectNamePart::Identifier(self.cte_name(&last.value))]);
                if self.is_view {
                    alias.get_or_insert(TableAlias {
                        at: None,
                        explicit: true,
                        name: last,
                        columns: Vec::new(),
                    });
                }
                fold_alias(alias.as_mut());
                return Ok(());
            }
            parts => ObjectRef::of_parts(parts.iter().map(|part| object(part)).collect())
                .map_err(|error| error.at(place.0, place.1))?,
        };
        let index = self.add_relation(match suffix.map(|found| found.suffix) {
            Some(Suffix::At(at)) => RelationTarget::TableAt { table, at },
            Some(Suffix::With(options)) => RelationTarget::Stream { stream: table, options },
            None => RelationTarget::Table(table),
        });
        *name = relation_name(index);
        match alias {
            Some(_) => fold_alias(alias.as_mut()),
            None => {
                let name = quoted(&last.value.to_lowercase());
                *alias = Some(TableAlias { at: None, explicit: true, name, columns: Vec::new() });
            }
        }
        Ok(())
    }

    /// Rewrites a table function and returns its name. Ours become relations, and the engine's are kept.
    fn function(&mut self, name: &mut ObjectName, args: &mut Option<TableFunctionArgs>) -> Result<String> {
        let (ident, function) = match name.0.as_slice() {
            [ObjectNamePart::Identifier(ident)] => (ident.clone(), ident.value.to_lowercase()),
            [ObjectNamePart::Identifier(database), ObjectNamePart::Identifier(ident)] => {
                (database.clone(), format!("{}.{}", database.value, ident.value).to_lowercase())
            }
            _ => return Err(Error::invalid(format!("unknown table function '{name}'"))),
        };
        let function = Kind::TableFunction.resolve_alias(&function).map_or(function, str::to_owned);
        let (line, column) = line_and_column_of(&ident);
        if LATER_FUNCTIONS.contains(&function.as_str()) {
            return Err(Error::not_supported_yet(format!("the table function {function}")).at(line, column));
        }
        if ENGINE_FUNCTIONS.contains(&function.as_str()) {
            self.reads_elsewhere = true;
            *name = ObjectName(vec![ObjectNamePart::Identifier(Ident::new(function.clone()))]);
            return Ok(function);
        }
        if let Some(list) = args.as_mut().filter(|_| flatten::FUNCTIONS.contains(&function.as_str())) {
            list.args = flatten::arguments(&function, std::mem::take(&mut list.args))
                .map_err(|e| e.at(line, column))?;
            self.reads_elsewhere = true;
            *name = vec![Ident::new(format!("__{function}"))].into();
            return Ok(function);
        }
        if function == NUMBERS {
            if args.as_ref().is_none_or(|args| args.args.len() != 1) {
                return Err(Error::invalid("numbers takes one number, as in numbers(10)").at(line, column));
            }
            self.reads_elsewhere = true;
            *name = ObjectName(vec![ObjectNamePart::Identifier(Ident::new("range"))]);
            return Ok(function);
        }
        if function.starts_with("read_") || ["parquet_scan", "s3", "file", "url"].contains(&function.as_str())
        {
            return Err(Error::invalid(format!("unknown table function '{function}'"))
                .hint("select from a stage or URL: SELECT * FROM @stage/a.csv, or FROM 's3://bucket/a.csv'; without a server, read_csv, read_json and read_parquet take one local path or glob")
                .at(line, column));
        }
        if !OWN_FUNCTIONS.contains(&function.as_str()) {
            let error = Error::invalid(format!("unknown table function '{function}'")).hint(
                "available: list_stage, infer_schema, infer_format, inspect_parquet, plan_load, copy_history, \
                 task_history, stream_status, system.snapshots, numbers, range, generate_series, flatten, unnest, \
                 json_each, json_array_elements",
            );
            return Err(Kind::TableFunction.explain(&function, error).at(line, column));
        }
        let args = args.take().map(|args| args.args).unwrap_or_default();
        let arguments = self.constants(&function, args).map_err(|e| e.at(line, column))?;
        table_functions::check(&function, &arguments).map_err(|e| e.at(line, column))?;
        let target = TableFunction { name: function.clone(), arguments };
        let index = self.add_relation(RelationTarget::Function(target));
        *name = relation_name(index);
        Ok(function)
    }

    /// Converts the arguments of one of our table functions to constants.
    pub(super) fn constants(
        &mut self,
        function: &str,
        args: Vec<LibArg>,
    ) -> Result<Vec<(Option<String>, FunctionArg)>> {
        let not_constant = || Error::invalid(format!("the arguments of {function} must be constants"));
        let mut arguments: Vec<(Option<String>, FunctionArg)> = Vec::new();
        for arg in args {
            let (key, value) = match arg {
                LibArg::Named { name, arg, .. } => (Some(name.value.to_lowercase()), arg),
                LibArg::ExprNamed { name, arg, .. } => (Some(name.to_string().to_lowercase()), arg),
                LibArg::Unnamed(arg) => (None, arg),
            };
            let FunctionArgExpr::Expr(mut expr) = value else { return Err(not_constant()) };
            let of_tasks = function == "task_history";
            if of_tasks {
                expr = without_timestamp(expr);
            }
            let is_time =
                of_tasks && key.as_deref().is_some_and(|key| key.starts_with("scheduled_time_range_"));
            let value = match literal_value(&expr) {
                Some(value) => value,
                None if is_time => self.time(function, key.as_deref().unwrap_or_default(), expr)?,
                None => return Err(not_constant()),
            };
            if key.is_some() && arguments.iter().any(|(known, _)| *known == key) {
                let key = key.unwrap_or_default();
                return Err(Error::invalid(format!("argument {key} of {function} is given twice")));
            }
            arguments.push((key, value));
        }
        Ok(arguments)
    }

    /// Renders a timestamp expression, which may depend only on the time of evaluation.
    fn time(&mut self, function: &str, key: &str, mut expr: Expr) -> Result<FunctionArg> {
        self.run(&mut expr)?;
        // Check after rewriting, when time units such as `hour` in `dateadd(hour, …)` no longer look like columns.
        match read_by(&expr) {
            None => Ok(FunctionArg::Time(expr.to_string())),
            // All names are quoted by now, whether or not the user quoted them.
            Some(what) => {
                Err(Error::invalid(format!("{key} of {function} contains {}", what.replace('"', ""))).hint(
                    "use only constants, and functions and arithmetic on constants, as in now() - INTERVAL \
                     '1 hour'",
                ))
            }
        }
    }

    pub(super) fn add_relation(&mut self, target: RelationTarget) -> usize {
        if !matches!(target, RelationTarget::Stage(_) | RelationTarget::Target(_))
            && let Some(known) = self.relations.iter().position(|relation| relation.target == target)
        {
            return known;
        }
        let index = self.relations.len();
        self.relations.push(RelationRef { name: format!("__rel_{index}"), target });
        index
    }

    /// Takes the suffix between a name and its alias.
    fn suffix_of(&mut self, name: &Ident) -> Option<FoundSuffix> {
        let start = name.span.start;
        let found = self.suffixes.iter().position(|found| found.after == (start.line, start.column))?;
        Some(self.suffixes.remove(found))
    }
}

/// Names the column of `numbers(n)`, unless the query does.
fn name_numbers(alias: &mut Option<TableAlias>) {
    let alias = alias.get_or_insert_with(|| TableAlias {
        at: None,
        explicit: true,
        name: Ident::new(NUMBERS),
        columns: Vec::new(),
    });
    if alias.columns.is_empty() {
        alias.columns.push(TableAliasColumnDef { name: Ident::new("number"), data_type: None });
    }
}

/// Unwraps a timestamp written as `TO_TIMESTAMP('…')` or as a cast to the string inside.
fn without_timestamp(expr: Expr) -> Expr {
    match expr {
        Expr::Function(function) if function.name.to_string().eq_ignore_ascii_case("to_timestamp") => {
            let argument = match &function.args {
                FunctionArguments::List(list) => match list.args.as_slice() {
                    [LibArg::Unnamed(FunctionArgExpr::Expr(only))] if is_text(only) => Some(only.clone()),
                    _ => None,
                },
                _ => None,
            };
            argument.unwrap_or(Expr::Function(function))
        }
        Expr::Cast { expr, .. } if is_text(&expr) => *expr,
        Expr::TypedString(typed) => Expr::Value(typed.value),
        other => other,
    }
}

fn is_text(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, Value::SingleQuotedString(_)))
}

fn literal_value(expr: &Expr) -> Option<FunctionArg> {
    Some(match expr {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) => FunctionArg::Text(text.clone()),
            Value::Number(number, _) => FunctionArg::Number(number.to_string()),
            Value::Boolean(value) => FunctionArg::Bool(*value),
            Value::Null => FunctionArg::Null,
            _ => return None,
        },
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match literal_value(expr)? {
            FunctionArg::Number(number) => FunctionArg::Number(format!("-{number}")),
            _ => return None,
        },
        _ => return None,
    })
}

fn relation_name(index: usize) -> ObjectName {
    ObjectName(vec![ObjectNamePart::Identifier(quoted(&format!("__rel_{index}")))])
}
