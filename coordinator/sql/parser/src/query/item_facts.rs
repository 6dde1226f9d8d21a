//! What the select items of a COPY depend on, directly or through the aliases of earlier items.

use std::collections::HashMap;

use stevedore_walk::value_facts::ValueFacts;

use crate::ast::{AnalyzedTransform, TransformItem};
use crate::statement_text::with_stack;

impl AnalyzedTransform {
    /// The facts of the expression that [`Self::item_for`] returns. `None` if `*` supplies the column.
    ///
    /// A column of the files hides an alias of the same name. Only a worker knows those columns, so the alias is assumed.
    pub fn facts_for(&self, position: usize, columns: usize) -> Option<ValueFacts> {
        let wanted = self.item_for(position, columns)?;
        if wanted.is_star() {
            return None;
        }
        let items = self.items.as_deref()?;
        Some(with_stack(|| facts_of_item(items, wanted)))
    }
}

fn facts_of_item(items: &[TransformItem], wanted: &TransformItem) -> ValueFacts {
    // The first meaning of a name stays: one that is read before its definition, as in `trim(a) AS a`, is a column.
    let mut names: HashMap<String, ValueFacts> = HashMap::new();
    for item in items.iter().filter(|item| !item.is_star()) {
        let facts =
            ValueFacts::with_aliases(&item.sql, &mut |name| *names.entry(name.to_lowercase()).or_default());
        if std::ptr::eq(item, wanted) {
            return facts;
        }
        if let Some(alias) = &item.alias {
            names.entry(alias.to_lowercase()).or_insert(facts);
        }
    }
    ValueFacts::default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::ast::{CopySource, Statement};

    #[test]
    fn an_item_reads_the_clock_through_the_aliases_before_it() {
        for (items, expected) in [
            ("id, now() AS At, to_unix_timestamp(at)", Some(true)),
            ("today() AS a, a + 1 AS b, year(b)", Some(true)),
            ("id, *, metadata$start_scan_time", Some(true)),
            ("id, now() AS at, f.at", Some(false)),
            ("id, least(at, now()) AS at, at", Some(false)),
            ("now(), 'now()', current_date_key", Some(false)),
            ("now(), *", None),
        ] {
            let sql = format!("COPY INTO t FROM (SELECT {items} FROM @s AS f)");
            let Statement::CopyIntoTable(copy) = crate::parse(&sql).unwrap() else { panic!("{sql}") };
            let CopySource::Transform(transform) = &copy.source else { panic!("{sql}") };
            assert_eq!(transform.facts_for(2, 3).map(|facts| facts.reads_clock), expected, "{items}");
        }
    }
}
