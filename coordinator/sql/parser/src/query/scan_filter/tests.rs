#![allow(clippy::unwrap_used, clippy::panic)]

use super::*;
use crate::Statement;
use crate::ast::RelationTarget;

/// The rendered query, and the name that the table `h (a, b, c)` has in it.
fn render(sql: &str) -> (String, String) {
    let Statement::Query(query) = crate::parse(sql).unwrap() else { panic!("not a query: {sql}") };
    let is_h = |target: &RelationTarget| matches!(target, RelationTarget::Table(table) if table.name == "h");
    let relation = query.relations.iter().find(|relation| is_h(&relation.target)).unwrap();
    (query.sql.clone(), relation.name.clone())
}

fn filter(sql: &str) -> RelationFilter {
    let (sql, relation) = render(sql);
    RelationFilter::from_query(&sql, &relation, &["a", "b", "c"], &[Some("bound".to_owned()), None])
}

fn clauses(sql: &str) -> String {
    filter(sql).clauses().unwrap_or_default().replace('"', "")
}

#[test]
fn conditions_confine_a_column_to_strings() {
    for (from, expected) in [
        ("h WHERE A = 'X'", Some("X")),
        ("h AS T WHERE 'x' = t.a AND b > 1", Some("x")),
        ("h WHERE a IN ('y', 'x') OR (a = 'z' AND b = 'w')", Some("x y z")),
        ("h WHERE a IN ('x', 'y') AND a = 'z'", Some("")),
        ("h WHERE a = ?", Some("bound")),
        ("h JOIN o ON h.b = o.b WHERE h.a = 'x' AND o.a = 'y'", Some("x")),
        ("o LEFT JOIN h ON h.a = 'x'", Some("x")),
        ("o FULL JOIN h ON h.b = o.b WHERE h.a = 'x'", Some("x")),
        ("h l, h r WHERE l.a = 'x' AND r.a = 'y'", Some("x y")),
        ("h l, h r WHERE l.a = 'x' AND r.b = 'y'", None),
        ("h WHERE a IN (?, ?)", None),
        ("h WHERE a = 'x' OR b = 'y'", None),
        ("h WHERE a IN ('x', b)", None),
        ("h WHERE a NOT IN ('x')", None),
        ("h WHERE NOT a = 'x'", None),
        ("h WHERE a = 1", None),
        ("h WHERE lower(a) = 'x'", None),
    ] {
        let found = filter(&format!("SELECT 1 FROM {from}"));
        let values = found.values.get("a").map(|values| Vec::from_iter(values.clone()).join(" "));
        assert_eq!(values.as_deref(), expected, "{from}");
    }
}

#[test]
fn clauses_name_only_the_relation() {
    for (sql, expected) in [
        ("SELECT count(*) FROM h WHERE a = 'm' AND (b > 0 OR c) LIMIT 5", "WHERE (a = 'm') AND (b > 0 OR c)"),
        ("SELECT 1 FROM h LEFT JOIN o ON h.a = o.a WHERE h.b IS NULL AND other = 1", "WHERE (b IS NULL)"),
        ("SELECT a FROM h WHERE b = 1 UNION ALL SELECT a FROM h WHERE c", "WHERE (b = 1) OR (c)"),
        ("SELECT 1 FROM h WHERE a = ''''''", "WHERE (a = '''''')"),
        ("SELECT a FROM h ORDER BY h.b DESC NULLS LAST LIMIT 3", "ORDER BY b DESC NULLS LAST LIMIT 3"),
        (
            "SELECT max(b) FROM h WHERE c",
            "WHERE (c) QUALIFY row_number() OVER (ORDER BY b DESC NULLS LAST) = 1",
        ),
        (
            "SELECT lower(a), min(b) FROM h GROUP BY 1, c",
            "QUALIFY row_number() OVER (PARTITION BY a, c ORDER BY b ASC NULLS LAST) = 1",
        ),
    ] {
        assert_eq!(clauses(sql), expected, "{sql}");
    }
}

#[test]
fn a_limit_counts_its_offset() {
    assert_eq!(
        filter("SELECT a FROM h LIMIT 5 OFFSET 2"),
        RelationFilter { limit: Some(7), ..Default::default() }
    );
}

#[test]
fn nothing_is_applied_that_could_change_the_result() {
    for sql in [
        "SELECT a FROM h ORDER BY 1 LIMIT 3",
        "SELECT -b AS b FROM h ORDER BY b LIMIT 3",
        "SELECT DISTINCT a FROM h LIMIT 3",
        "SELECT count(*) FROM h LIMIT 3",
        "SELECT max(a) OVER () FROM h LIMIT 3",
        "SELECT max(a), count(*) FROM h",
        "SELECT max(a) FROM h GROUP BY b ORDER BY sum(c)",
        "SELECT max(-a) FROM h",
        "SELECT max(a) FROM h, o",
        "SELECT a FROM h, o LIMIT 3",
        "SELECT a FROM h WHERE random() < 0.5 LIMIT 3",
        "SELECT upper(a) AS u FROM h WHERE u = 'X' LIMIT 3",
        "SELECT a FROM h WHERE a IN (SELECT a FROM o) LIMIT 3",
        "SELECT a FROM h WHERE a = 'x' UNION ALL SELECT a FROM h",
        "SELECT a FROM h t (b, a, c) WHERE a = 'x'",
        "SELECT a FROM (SELECT b AS a FROM h) WHERE a = 'x'",
        "SELECT 1 FROM o WHERE EXISTS (SELECT 1 FROM h WHERE o.a = 'x' AND other = 'y' LIMIT 1)",
        "SELECT 1 FROM h l JOIN h r ON l.b = r.b WHERE l.a = 'x'",
        "SELECT 1 FROM h l, (h r JOIN o ON true) WHERE l.a = 'x'",
        "SELECT 1 FROM h LEFT JOIN o ON h.a = 'x'",
        "SELECT 1 FROM o RIGHT JOIN h ON h.a = 'x'",
        "SELECT 1 FROM o FULL JOIN h ON h.a = 'x'",
        "SELECT 1 FROM o JOIN p ON a = 'x' JOIN h ON h.b = o.b",
        "SELECT 1 FROM h FULL JOIN o USING (a) WHERE a = 'x'",
        "SELECT 1 FROM h RIGHT JOIN o ON h.a = o.a WHERE h.b IS NULL",
        "SELECT 1 FROM o LEFT JOIN h ON h.a = o.a WHERE h.b = 'x' OR coalesce(h.b, '') = ''",
    ] {
        assert_eq!(filter(sql), RelationFilter::default(), "{sql}");
    }
}
