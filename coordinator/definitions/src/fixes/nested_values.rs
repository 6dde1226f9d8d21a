//! The changes for values that a field of a TUPLE or an element of an ARRAY rejects. It gets the type that a column would.

use stevedore_types::drift::{Answer, Misfits, Question};
use stevedore_types::schema::Column;
use stevedore_types::schema::evolution::with_scalars;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::wider_type;

use super::bad_rows::{Extent, extent, rejection_answer};
use super::values::{REWRITE, question_about, set_type};
use super::{Situation, listed, quoted_names};

/// `None` if the part needs VARCHAR.
fn wider_part(ty: &SqlType, part: &Misfits) -> Option<SqlType> {
    wider_type(ty, part).filter(|_| !part.has_text && part.markers.is_empty())
}

/// A type for all values of the column, and the parts that become VARCHAR in it.
pub(super) fn type_for_all_values<'a>(column: &Column, found: &'a Misfits) -> (SqlType, Vec<&'a Misfits>) {
    let mut with_text = Vec::new();
    let ty = with_scalars(&column.name, &column.ty, &mut |path, ty| {
        let Some(part) = found.parts.iter().find(|part| part.column == path) else { return ty.clone() };
        wider_part(ty, part).unwrap_or_else(|| {
            with_text.push(part);
            SqlType::String
        })
    });
    (ty, with_text)
}

/// NULL_IF does not reach into a nested value, so no answer loads a part as NULL.
pub(super) fn text_question(
    column: &Column,
    found: &Misfits,
    rows: u64,
    situation: &Situation<'_>,
) -> Question {
    let (ty, with_text) = type_for_all_values(column, found);
    let names = quoted_names(with_text.iter().map(|part| part.column.as_str()));
    let text =
        format!("keep it as written: make {names} VARCHAR{REWRITE}, so that its loaded values sort as text");
    let mut answers = vec![Answer::new(text, vec![set_type(column, ty)])];
    let cases = [(column, found)];
    let is_mistake = extent(found, rows) == Extent::Few && with_text.len() == found.parts.len();
    if is_mistake {
        answers.insert(0, rejection_answer(&cases, situation));
    }
    let examples = with_text.iter().map(|part| match part.texts.iter().chain(&part.markers).next() {
        Some(value) => format!("'{value}' in '{}'", part.column),
        None => format!("a number that no type holds in '{}'", part.column),
    });
    let cause = format!("it has {}", listed(examples));
    let is_recommended =
        if is_mistake { situation.key_columns.is_empty() } else { extent(found, rows) == Extent::Most };
    question_about(&cases, cause, "Is that a mistake, or text?", answers).recommended_if(is_recommended)
}
