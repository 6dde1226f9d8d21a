//! What the value of an expression depends on, apart from the fields of its row.
//!
//! Coordinators have no query engine, so this module lists the functions that are not pure. A test of the engine compares the
//! lists with its functions.

use std::ops::{BitOr, ControlFlow};

use sqlparser::ast::{Expr, Function, ObjectNamePart, Visitor};
use sqlparser::dialect::GenericDialect;
use sqlparser::parser::Parser;

use crate::walk;

const CLOCK_FUNCTIONS: &[&str] = &[
    "curdate",
    "current_date",
    "current_time",
    "current_timestamp",
    "now",
    "today",
    "tomorrow",
    "yesterday",
];
const RANDOM_FUNCTIONS: &[&str] = &["gen_random_uuid", "rand", "random", "randstr", "uuid", "uuid_string"];
const SCAN_TIME_COLUMN: &str = "metadata$start_scan_time";
const FILE_TIME_COLUMN: &str = "metadata$file_last_modified";

/// The default describes a value that depends only on the content and the name of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ValueFacts {
    /// It depends on when the statement runs.
    pub reads_clock: bool,
    /// It differs on each evaluation.
    pub is_random: bool,
    /// It depends on the modification time of the row's file.
    pub reads_file_time: bool,
}

impl ValueFacts {
    /// An expression that cannot be parsed may depend on anything.
    const UNKNOWN: Self = Self { reads_clock: true, is_random: true, reads_file_time: true };

    /// The facts of a rendered expression whose names are all columns, such as a DEFAULT.
    pub fn of_expression(sql: &str) -> Self {
        Self::with_aliases(sql, &mut |_| Self::default())
    }

    /// Like [`Self::of_expression`]. `facts_of_name` receives each unqualified name, which may be an alias.
    pub fn with_aliases(sql: &str, facts_of_name: &mut dyn FnMut(&str) -> Self) -> Self {
        let parsed =
            Parser::new(&GenericDialect).try_with_sql(sql).and_then(|mut parser| parser.parse_expr());
        let Ok(expr) = parsed else { return Self::UNKNOWN };
        let mut collector = Collector { facts: Self::default(), facts_of_name };
        let _ = walk(&expr, &mut collector);
        collector.facts
    }

    /// The facts of a call, without those of its arguments.
    pub fn of_call(function: &Function) -> Self {
        match function.name.0.last() {
            Some(ObjectNamePart::Identifier(name)) => Self::of_function(&name.value),
            _ => Self::default(),
        }
    }

    pub fn of_function(name: &str) -> Self {
        let name = name.to_ascii_lowercase();
        Self {
            reads_clock: CLOCK_FUNCTIONS.contains(&name.as_str()),
            is_random: RANDOM_FUNCTIONS.contains(&name.as_str()),
            reads_file_time: false,
        }
    }

    fn of_column(name: &str) -> Self {
        Self {
            reads_clock: name.eq_ignore_ascii_case(SCAN_TIME_COLUMN),
            is_random: false,
            reads_file_time: name.eq_ignore_ascii_case(FILE_TIME_COLUMN),
        }
    }

    /// Whether a second load of the same file can get another value.
    pub fn is_generated(self) -> bool {
        self.reads_clock || self.is_random
    }
}

impl BitOr for ValueFacts {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self {
            reads_clock: self.reads_clock || other.reads_clock,
            is_random: self.is_random || other.is_random,
            reads_file_time: self.reads_file_time || other.reads_file_time,
        }
    }
}

struct Collector<'a> {
    facts: ValueFacts,
    facts_of_name: &'a mut dyn FnMut(&str) -> ValueFacts,
}

impl Visitor for Collector<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let found = match expr {
            Expr::Function(function) => ValueFacts::of_call(function),
            Expr::Identifier(name) => ValueFacts::of_column(&name.value) | (self.facts_of_name)(&name.value),
            Expr::CompoundIdentifier(parts) => {
                parts.last().map_or_else(ValueFacts::default, |name| ValueFacts::of_column(&name.value))
            }
            _ => ValueFacts::default(),
        };
        self.facts = self.facts | found;
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_come_from_calls_and_columns_and_not_from_their_spelling() {
        let pure = ValueFacts::default();
        let clock = ValueFacts { reads_clock: true, ..pure };
        for (sql, expected) in [
            ("__cast(NOW(), 'DATE')", clock),
            ("CURRENT_TIMESTAMP", clock),
            (r#""f"."metadata$start_scan_time""#, clock),
            ("'id-' || uuid()", ValueFacts { is_random: true, ..pure }),
            (
                r#"coalesce("metadata$file_last_modified", today())"#,
                ValueFacts { reads_file_time: true, ..clock },
            ),
            (r#""current_date_key""#, pure),
            (r#""current_date""#, pure),
            ("concat('now()', pi())", pure),
            ("(", ValueFacts::UNKNOWN),
        ] {
            assert_eq!(ValueFacts::of_expression(sql), expected, "{sql}");
        }
    }
}
