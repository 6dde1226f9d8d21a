#![allow(clippy::unwrap_used)]

use super::*;
use crate::drift::{Digits, Field, Misfits, Values};
use crate::schema::evolution::extends_to;
use crate::sql_type::SqlType;

fn parse(ty: &str) -> SqlType {
    SqlType::parse(ty).unwrap()
}

/// `types` are the narrowest, the lasting and the relaxed type. `-` is none.
fn field(types: [&str; 3], values: Values) -> Field {
    let [ty, lasting_type, relaxed_type] = types.map(|ty| (ty != "-").then(|| parse(ty)));
    Field { ty, values: Values { lasting_type, relaxed_type, ..values }, ..Field::default() }
}

fn definition(column: &InferredType) -> String {
    let mut words = vec![column.ty.to_string()];
    words.extend_from_slice(&column.null_markers);
    if column.is_provisional {
        words.push("PROVISIONAL".to_owned());
    }
    words.join(" ")
}

#[test]
fn a_new_column_gets_a_lasting_type_unless_a_change_file_declares_one() {
    const AMOUNT: &str = "DECIMAL(18, 2)";
    const TEXT: &str = "VARCHAR";
    const WAITING: &str = "VARCHAR PROVISIONAL";
    const LIST: &str = "ARRAY(VARCHAR)";
    let plain = Values::default;
    let marked = || Values { markers: ["NA".to_owned()].into(), ..plain() };
    let nan = || Values { has_nan_as_only_number: true, ..plain() };
    let empty = || Values { has_empty_strings: true, ..plain() };
    // The results: a new column and a PROVISIONAL one, first for change files and then for other files.
    for (case, types, values, expected) in [
        ("10.50", ["DOUBLE", AMOUNT, AMOUNT], plain(), ["DOUBLE", AMOUNT, AMOUNT, AMOUNT]),
        ("7, NA", [TEXT, "BIGINT", "BIGINT"], marked(), [TEXT, TEXT, "BIGINT NA", "BIGINT NA"]),
        ("DE, NA", [TEXT; 3], marked(), [TEXT; 4]),
        ("no values", ["-"; 3], plain(), [TEXT, TEXT, WAITING, WAITING]),
        ("empty strings", ["-"; 3], empty(), [TEXT; 4]),
        ("null type", [TEXT, TEXT, "-"], plain(), [TEXT, TEXT, WAITING, WAITING]),
        ("list of nulls", [LIST, LIST, "ARRAY(VARIANT)"], plain(), [LIST, TEXT, "ARRAY(VARIANT)", "VARIANT"]),
        ("nanoseconds", [TEXT, TEXT, "TIMESTAMP"], plain(), [TEXT, TEXT, "TIMESTAMP", "TIMESTAMP"]),
        (
            "only NaN",
            ["DOUBLE", "DOUBLE", "-"],
            nan(),
            ["DOUBLE", "DOUBLE", "VARCHAR NaN PROVISIONAL", "VARCHAR NaN PROVISIONAL"],
        ),
        ("dates, NaN", [TEXT, TEXT, "DATE"], nan(), [TEXT, TEXT, "DATE NaN", "DATE NaN"]),
        ("words, NaN", [TEXT; 3], nan(), [TEXT; 4]),
        ("declared FLOAT", ["FLOAT"; 3], plain(), ["FLOAT", TEXT, "FLOAT", "DOUBLE"]),
    ] {
        let field = field(types, values);
        let policy = TypePolicy::new([&field]);
        let mut for_changes = policy.clone();
        for_changes.has_declared_types = true;
        let found = [
            for_changes.new_column(&field),
            for_changes.first_values(&field, &[]),
            policy.new_column(&field),
            policy.first_values(&field, &[]),
        ];
        assert_eq!(found.each_ref().map(definition), expected, "{case}");
    }
}

#[test]
fn other_fields_prove_a_marker_in_text_but_not_among_codes() {
    let marked = Values { markers: ["NA".to_owned()].into(), ..Values::default() };
    let names = field(["VARCHAR"; 3], Values { has_long_text: true, ..marked.clone() });
    let countries = field(["VARCHAR"; 3], marked.clone());
    let ages = field(["VARCHAR", "BIGINT", "BIGINT"], marked);
    for (sample, has_null_if, field, expected) in [
        (&names, false, &names, "VARCHAR"),
        (&ages, false, &names, "VARCHAR NA"),
        (&ages, true, &names, "VARCHAR"),
        (&ages, false, &countries, "VARCHAR"),
    ] {
        let mut policy = TypePolicy::new([sample]);
        policy.has_null_if = has_null_if;
        assert_eq!(definition(&policy.new_column(field)), expected);
    }
}

#[test]
fn a_merged_type_holds_the_values_of_both() {
    for (one, other, declared, inferred) in [
        ("BIGINT", "DOUBLE", "DOUBLE", None),
        ("INT", "BIGINT", "BIGINT", None),
        ("BIGINT", "BIGINT UNSIGNED", "DECIMAL(20, 0)", None),
        ("DECIMAL(10, 2)", "DECIMAL(12, 4)", "DECIMAL(12, 4)", None),
        ("DECIMAL(38, 2)", "DECIMAL(38, 4)", "VARCHAR", Some("DECIMAL(38, 4)")),
        ("DECIMAL(15, 2)", "DOUBLE", "DOUBLE", None),
        ("DECIMAL(18, 2)", "DOUBLE", "VARCHAR", Some("DOUBLE")),
        ("DECIMAL(20, 2)", "DOUBLE", "VARCHAR", None),
        ("BOOLEAN", "BIGINT", "VARCHAR", None),
        ("DATE", "TIMESTAMP", "TIMESTAMP", None),
        ("DATE", "VARCHAR", "VARCHAR", None),
        ("ARRAY(BIGINT)", "VARCHAR", "VARIANT", None),
    ] {
        for (a, b) in [(one, other), (other, one)] {
            assert_eq!(merged(Some(parse(a)), Some(parse(b))), Some(parse(declared)), "{a}, {b}");
            let expected = parse(inferred.unwrap_or(declared));
            assert_eq!(merged_inferred(Some(parse(a)), Some(parse(b))), Some(expected), "{a}, {b}");
        }
    }
    assert_eq!(merged(None, Some(SqlType::Date)), Some(SqlType::Date));
}

#[test]
fn declared_types_widen_only_as_iceberg_allows() {
    for (base, files, expected) in [
        ("INT", &["BIGINT", "SMALLINT"][..], "BIGINT"),
        ("INT", &["INT UNSIGNED"], "BIGINT"),
        ("INT", &["DOUBLE", "VARCHAR", "BIGINT UNSIGNED"], "INT"),
        ("ARRAY(FLOAT)", &["ARRAY(DOUBLE)"], "ARRAY(DOUBLE)"),
        ("DECIMAL(5, 2)", &["DECIMAL(6, 1)", "DECIMAL(9, 6)"], "DECIMAL(7, 2)"),
        ("MAP(INT, INT)", &["MAP(BIGINT, BIGINT)"], "MAP(INT, BIGINT)"),
        ("TUPLE(a INT)", &["TUPLE(b INT, A BIGINT)", "TUPLE(a INT, B DOUBLE)"], "TUPLE(a BIGINT, b DOUBLE)"),
        ("TUPLE(a INT)", &["TUPLE(col1 BIGINT)"], "TUPLE(a BIGINT)"),
    ] {
        let base = parse(base);
        let mut ty = base.clone();
        for found in files {
            widen(&base, &mut ty, &parse(found));
        }
        assert_eq!(ty, parse(expected));
        assert!(extends_to(&base, &ty) && extends_to(&ty, &base) == (ty == base), "{base} to {ty}");
    }
}

#[test]
fn text_widens_a_column_in_place_only_if_it_does_not_fit() {
    for (base, text, expected) in [
        ("INT", "2147483647", "INT"),
        ("INT", "-2147483649", "BIGINT"),
        ("TINYINT UNSIGNED", "255", "TINYINT UNSIGNED"),
        ("TINYINT UNSIGNED", "-1", "BIGINT"),
        ("BIGINT UNSIGNED", "-1", "BIGINT UNSIGNED"),
        ("INT", "1.5", "INT"),
        ("DECIMAL(5, 2)", "12345.6", "DECIMAL(7, 2)"),
        ("DECIMAL(5, 2)", "1.234", "DECIMAL(5, 2)"),
    ] {
        let mut ty = parse(base);
        widen_for_text(&mut ty, text);
        assert_eq!(ty, parse(expected), "{text} in {base}");
    }
}

#[test]
fn a_rewrite_leaves_room_and_can_be_recognized() {
    let fraction = |scale| Misfits {
        digits: Some(Digits { whole: 1, scale, are_integers: false }),
        ..Misfits::default()
    };
    for (base, rejected, expected) in [
        ("BIGINT", fraction(2), "DECIMAL(38, 4)"),
        ("DECIMAL(18, 2)", fraction(4), "DECIMAL(38, 9)"),
        ("DATE", Misfits { has_times: true, ..Misfits::default() }, "TIMESTAMP"),
    ] {
        let wider = wider_type(&parse(base), &rejected).unwrap();
        assert_eq!(wider, parse(expected));
        assert!(may_result_from_rewrite(&parse(base), &wider), "{base}");
        assert!(!may_result_from_rewrite(&parse(base), &SqlType::String), "{base}");
    }
}
