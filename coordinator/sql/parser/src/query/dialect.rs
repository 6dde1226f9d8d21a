//! A `sqlparser` dialect with our operators and their precedence, which also limits the work spent on one text.
//!
//! The library tries two parses for some prefixes (`CAST(`, `CASE`, …), so the time to reject invalid text doubles with each
//! level of nesting. Every attempt to parse an expression passes through this dialect. Once the budget is spent, each attempt
//! fails immediately and the parser unwinds.

use std::any::TypeId;
use std::cell::Cell;

use sqlparser::ast::{BinaryOperator, Expr, Interval, UnaryOperator};
use sqlparser::dialect::{Dialect, GenericDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

/// The number of expression parse attempts that every text is allowed.
const BASE_ATTEMPTS: usize = 20_000;
/// Additional attempts per token. Valid text needs only a few.
const ATTEMPTS_PER_TOKEN: usize = 32;

/// The precedence of `->`, `->>` and `?`: above arithmetic and `||`, below `::`.
const JSON_PRECEDENCE: u8 = 45;

/// [`GenericDialect`] without lambdas, whose arrow is our JSON operator.
#[derive(Debug)]
pub(super) struct QueryDialect {
    left: Cell<usize>,
}

impl QueryDialect {
    pub(super) fn new(tokens: usize) -> Self {
        Self { left: Cell::new(BASE_ATTEMPTS + ATTEMPTS_PER_TOKEN * tokens) }
    }

    /// Whether the text exceeded its budget of attempts.
    pub(super) fn is_exhausted(&self) -> bool {
        self.left.get() == 0
    }
}

fn is_json_operator(token: &Token) -> bool {
    matches!(token, Token::Arrow | Token::LongArrow | Token::Question)
}

/// `INTERVAL expression unit`.
fn interval(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    parser.advance_token();
    let value = Box::new(parser.parse_expr()?);
    if !parser.next_token_is_temporal_unit() {
        return parser.expected("a unit", parser.peek_token());
    }
    Ok(Expr::Interval(Interval {
        value,
        leading_field: Some(parser.parse_date_time_field()?),
        leading_precision: None,
        last_field: None,
        fractional_seconds_precision: None,
    }))
}

/// The index in `v -> -1 -> 'a'`, whose sign must not apply to the rest of the path.
fn negative_index(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    parser.advance_token();
    Ok(Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(Expr::Value(parser.parse_value()?)) })
}

macro_rules! as_generic {
    ($($question:ident,)*) => {$(
        fn $question(&self) -> bool {
            GenericDialect.$question()
        }
    )*};
}

impl Dialect for QueryDialect {
    fn dialect(&self) -> TypeId {
        GenericDialect.dialect()
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        self.left.set(self.left.get().saturating_sub(1));
        if self.is_exhausted() {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        match parser.peek_tokens_ref().map(|next| &next.token) {
            // A string may contain its own unit.
            [_, Token::SingleQuotedString(_), _] => None,
            [Token::Word(word), ..] if word.keyword == Keyword::INTERVAL => {
                parser.maybe_parse(interval).transpose()
            }
            [Token::Minus, Token::Number(..), next] if is_json_operator(next) => Some(negative_index(parser)),
            _ => None,
        }
    }

    /// The library supports DIV only for MySQL, and extends the right operand of IS DISTINCT FROM over AND and OR.
    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        left: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        use Keyword::{DISTINCT, DIV, FROM, IS, NOT};
        let operation: fn(Box<Expr>, Box<Expr>) -> Expr = if parser.parse_keyword(DIV) {
            |left, right| Expr::BinaryOp { left, op: BinaryOperator::MyIntegerDivide, right }
        } else if parser.parse_keywords(&[IS, DISTINCT, FROM]) {
            Expr::IsDistinctFrom
        } else if parser.parse_keywords(&[IS, NOT, DISTINCT, FROM]) {
            Expr::IsNotDistinctFrom
        } else {
            return None;
        };
        Some(parser.parse_subexpr(precedence).map(|right| operation(Box::new(left.clone()), Box::new(right))))
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        match &parser.peek_token_ref().token {
            Token::Caret => Some(Ok(self.prec_value(Precedence::MulDivModOp))),
            token => is_json_operator(token).then_some(Ok(JSON_PRECEDENCE)),
        }
    }

    /// As in Databend, LIKE binds like a comparison, and shifts (which have the level `Caret`) more tightly than `&`.
    fn prec_value(&self, precedence: Precedence) -> u8 {
        GenericDialect.prec_value(match precedence {
            Precedence::Like => Precedence::Eq,
            Precedence::PgOther => Precedence::Pipe,
            Precedence::Ampersand => Precedence::Caret,
            Precedence::Caret => Precedence::Ampersand,
            other => other,
        })
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        GenericDialect.is_delimited_identifier_start(ch)
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        GenericDialect.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        GenericDialect.is_identifier_part(ch)
    }

    as_generic! {
        supports_unicode_string_literal,
        supports_group_by_expr,
        supports_group_by_with_modifier,
        supports_left_associative_joins_without_parens,
        supports_connect_by,
        supports_match_recognize,
        supports_pipe_operator,
        supports_start_transaction_modifier,
        supports_window_function_null_treatment_arg,
        supports_dictionary_syntax,
        supports_window_clause_named_window_reference,
        supports_parenthesized_set_variables,
        supports_select_wildcard_except,
        support_map_literal_syntax,
        allow_extract_custom,
        allow_extract_single_quotes,
        supports_extract_comma_syntax,
        supports_create_view_comment_syntax,
        supports_parens_around_table_factor,
        supports_values_as_table_factor,
        supports_create_index_with_clause,
        supports_explain_with_utility_options,
        supports_limit_comma,
        supports_from_first_select,
        supports_projection_trailing_commas,
        supports_asc_desc_in_column_definition,
        supports_try_convert,
        supports_bitwise_shift_operators,
        supports_comment_on,
        supports_load_extension,
        supports_named_fn_args_with_assignment_operator,
        supports_struct_literal,
        supports_empty_projections,
        supports_nested_comments,
        supports_multiline_comment_hints,
        supports_user_host_grantee,
        supports_string_escape_constant,
        supports_array_typedef_with_brackets,
        supports_match_against,
        supports_set_names,
        supports_comma_separated_set_assignments,
        supports_filter_during_aggregation,
        supports_select_wildcard_exclude,
        supports_data_type_signed_suffix,
        supports_interval_options,
        supports_quote_delimited_string,
        supports_select_wildcard_replace,
        supports_select_wildcard_ilike,
        supports_select_wildcard_rename,
        supports_optimize_table,
        supports_install,
        supports_detach,
        supports_prewhere,
        supports_with_fill,
        supports_limit_by,
        supports_interpolate,
        supports_settings,
        supports_select_format,
        supports_comment_optimizer_hint,
        supports_constraint_keyword_without_name,
        supports_comma_separated_trim,
    }
}
