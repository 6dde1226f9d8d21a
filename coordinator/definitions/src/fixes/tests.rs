#![allow(clippy::unwrap_used, clippy::panic)]

use stevedore_parser::ast::Statement;
use stevedore_types::diagnostic::Code;
use stevedore_types::diagnostic::setting::{Setting, Settings};
use stevedore_types::drift::{
    Change, Digits, Field, Misfits, Stop, UnmatchedNames, Values, accepted_rows, copy_clauses,
    table_statements,
};
use stevedore_types::file_format::FormatKind;
use stevedore_types::sql_type::SqlType;

use super::*;

mod bad_rows;
mod layouts;
mod renames;

fn fix_for(columns: &str, traits: &str, profile: &Profile) -> Option<Fix> {
    fix_after(&BTreeMap::new(), columns, traits, profile)
}

/// `traits` has the words for what is true of the table.
fn fix_after(
    loaded_values: &BTreeMap<String, ValueSample>,
    columns: &str,
    traits: &str,
    profile: &Profile,
) -> Option<Fix> {
    let Statement::CreateTable(create) =
        stevedore_parser::parse(&format!("CREATE TABLE t ({columns})")).unwrap()
    else {
        panic!("{columns}")
    };
    let mut table = TableSchema { columns: create.columns.clone() };
    table.columns.iter_mut().zip(1..).for_each(|(column, id)| column.id = id);
    let named = |prefix: &str| {
        Vec::from_iter(traits.split(' ').filter_map(|word| word.strip_prefix(prefix)).map(str::to_owned))
    };
    let mut types = TypePolicy::new(&profile.fields);
    types.has_declared_types = traits.contains("changes");
    let accepted =
        Acceptance { null_values: [("a".to_owned(), named("accepted="))].into(), ..Acceptance::default() };
    let situation = Situation {
        table: &table,
        field_options: &create.field_options,
        format: &FileFormat {
            flatten_objects: traits.contains("flattens"),
            ..FileFormat::defaults(FormatKind::Csv)
        },
        types: &types,
        takes_new_columns: true,
        evolves: traits.contains("evolves"),
        may_rewrite: traits.contains("rewrites"),
        key_columns: &named("key="),
        partition_columns: &named("partition="),
        retired_columns: &named("retired="),
        rare_columns: &named("rare="),
        stubborn_columns: &[],
        loaded_values,
        loader: if traits.contains("copy") { Loader::Copy } else { Loader::Pipe(&accepted) },
    };
    decide(profile, &situation)
}

fn outcome(columns: &str, traits: &str, profile: &Profile) -> String {
    describe(fix_for(columns, traits, profile))
}

/// The statements of the first answers, after the number of questions. A question mark means that they are not recommended.
fn describe(fix: Option<Fix>) -> String {
    let Some(fix) = fix else { return "none".to_owned() };
    let changes = fix.changes_for(&[]).unwrap();
    let mut steps =
        Vec::from_iter(accepted_rows(&changes).map(|acceptance| format!("ACCEPT {}", acceptance.to_sql())));
    steps.extend(copy_clauses(&changes));
    steps.extend(table_statements("t", &changes));
    let steps = if fix.dismisses() { "dismiss".to_owned() } else { steps.join("; ") };
    format!(
        "{}{} {}",
        fix.questions.len(),
        if fix.has_recommendation() { ':' } else { '?' },
        steps.replace("ALTER TABLE t ", "").replace("COLUMN ", "").replace("IF NOT EXISTS ", "")
    )
}

fn words(text: &str) -> Vec<String> {
    text.split_terminator(',').map(str::to_owned).collect()
}

#[test]
fn missing_columns_and_new_fields() {
    const COLUMNS: &str = "id INT, order_total DOUBLE, city VARCHAR, note VARCHAR";
    for (traits, fields, needed, optional, new, expected) in [
        (
            "",
            "id:INT,city:VARCHAR",
            "order_total,note",
            "",
            "",
            "1: MODIFY order_total NULL DEFAULT NULL, note NULL DEFAULT NULL",
        ),
        ("key=id", "city:VARCHAR", "id", "", "", "none"),
        ("", "id:INT,tax:DOUBLE", "", "", "tax", "1: ADD tax DOUBLE DEFAULT NULL"),
        (
            "",
            "id:INT,sum:DOUBLE,city:VARCHAR",
            "order_total",
            "",
            "sum",
            "1? MODIFY order_total NULL DEFAULT NULL; ADD sum DOUBLE DEFAULT NULL",
        ),
        (
            "",
            "id:INT,paid:DATE,city:VARCHAR",
            "order_total",
            "",
            "paid",
            "1: MODIFY order_total NULL DEFAULT NULL; ADD paid DATE DEFAULT NULL",
        ),
        (
            "evolves",
            "total:DOUBLE,id:INT,town:VARCHAR,note:VARCHAR,tax:DOUBLE",
            "order_total,city",
            "",
            "total,town,tax",
            "2: MODIFY order_total ALIASES ('total'), city NULL DEFAULT NULL; ADD tax DOUBLE DEFAULT NULL; ADD town VARCHAR DEFAULT NULL",
        ),
        (
            "",
            "I D:INT,Order Total:DOUBLE",
            "id,order_total",
            "",
            "I D,Order Total",
            "1: MODIFY id ALIASES ('I D'), order_total ALIASES ('Order Total')",
        ),
        ("", "<html>:VARCHAR", "id,order_total,city,note", "", "<html>", "none"),
        (
            "evolves",
            "id:INT,city:VARCHAR,remark:VARCHAR",
            "",
            "note",
            "remark",
            "1? ADD remark VARCHAR DEFAULT NULL",
        ),
        (
            "evolves retired=note",
            "id:INT,city:VARCHAR,remark:VARCHAR",
            "",
            "note",
            "remark",
            "0: ADD remark VARCHAR DEFAULT NULL",
        ),
    ] {
        let field = |text: &str| {
            let (name, ty) = text.split_once(':').unwrap();
            Field::with_type(name.to_owned(), SqlType::parse(ty).unwrap())
        };
        let names = UnmatchedNames { needed: words(needed), optional: words(optional), new: words(new) };
        let profile = Profile { fields: fields.split(',').map(field).collect(), names, ..Profile::default() };
        assert_eq!(outcome(COLUMNS, traits, &profile), expected, "{fields}");
    }
}

#[test]
fn names_outrank_places() {
    let profile = |fields: &str, needed: &str, new: &str| {
        let field = |name: String| Field::with_type(name, SqlType::Int32);
        let names = UnmatchedNames { needed: words(needed), optional: Vec::new(), new: words(new) };
        Profile { fields: words(fields).into_iter().map(field).collect(), names, ..Profile::default() }
    };
    let abbreviated = profile("id,size,lat", "latitude", "size,lat");
    let question = fix_for("id INT, latitude INT", "evolves", &abbreviated).unwrap().questions.remove(0);
    assert_eq!(question.columns[0].field.as_deref(), Some("lat"));

    let replaced = profile("id,k,l,m,n", "a,b,c,d", "k,l,m,n");
    let steps = outcome("id INT, a INT, b INT, c INT, d INT", "evolves", &replaced);
    assert!(steps.starts_with("4? ") && !steps.contains("ALIASES"), "{steps}");

    let stop = Some(Stop { code: Code::PROBABLE_RENAME, options: None });
    let repeated = Profile { stop, ..profile("id,id_2", "", "id_2") };
    assert_eq!(outcome("id INT", "evolves", &repeated), "1: ADD id_2 INT DEFAULT NULL");

    let expected = "1: MODIFY code ALIASES (); ADD m49 INT DEFAULT NULL";
    assert_eq!(outcome("code INT ALIASES ('m49')", "evolves", &profile("code,m49", "", "")), expected);
}

#[test]
fn rejected_values() {
    let base = Misfits { column: "a".to_owned(), ..Misfits::default() };
    let number = |whole, scale, are_integers| Misfits {
        digits: Some(Digits { whole, scale, are_integers }),
        ..base.clone()
    };
    let notation = |options: &str| Misfits {
        has_text: true,
        notations: Vec::from_iter(Settings::parse(options)),
        ..base.clone()
    };
    let marker = Misfits { markers: ["NA".to_owned()].into(), ..base.clone() };
    for (columns, traits, misfits, expected) in [
        ("a BIGINT", "", number(1, 2, false), "1: MODIFY a DECIMAL(38, 4)"),
        ("a BIGINT", "evolves", number(1, 5, false), "1: MODIFY a DECIMAL(38, 9)"),
        ("a BIGINT", "evolves rewrites", number(1, 17, false), "0: MODIFY a DECIMAL(38, 18)"),
        ("a BIGINT", "evolves rewrites key=a", number(1, 1, false), "1: MODIFY a DECIMAL(38, 4)"),
        ("a BIGINT", "evolves rewrites", number(1, 30, false), "1: MODIFY a VARCHAR"),
        ("a BIGINT", "evolves rewrites", number(16, 0, false), "1: dismiss"),
        ("a BIGINT", "", number(22, 0, true), "1: MODIFY a DECIMAL(38, 0)"),
        ("a INT", "evolves", number(11, 0, true), "0: MODIFY a BIGINT"),
        ("a DECIMAL(5, 2)", "evolves", number(9, 1, false), "0: MODIFY a DECIMAL(38, 2)"),
        ("a DOUBLE", "evolves rewrites", number(1, 25, false), "1: MODIFY a VARCHAR"),
        ("a DATE", "evolves rewrites", Misfits { has_times: true, ..base.clone() }, "0: MODIFY a TIMESTAMP"),
        ("a INT", "evolves rewrites", Misfits { has_text: true, ..marker.clone() }, "1: MODIFY a VARCHAR"),
        ("a ARRAY(INT)", "", Misfits { has_text: true, ..base.clone() }, "none"),
        ("a INT NULL_IF ('-')", "", marker.clone(), "1: MODIFY a NULL_IF ('-', 'NA')"),
        (
            "a INT NOT NULL",
            "",
            Misfits { has_nulls: true, ..marker.clone() },
            "2: MODIFY a NULL NULL_IF ('NA')",
        ),
        ("a INT NOT NULL", "key=a", Misfits { has_nulls: true, ..base.clone() }, "none"),
        ("a DOUBLE", "", notation("DECIMAL_SEPARATOR = ','"), "1: FILE_FORMAT = (DECIMAL_SEPARATOR = ',')"),
        // The other column has points, so only the rival notation remains.
        (
            "a DOUBLE, b DOUBLE",
            "",
            notation("DECIMAL_SEPARATOR = ','"),
            "1: FILE_FORMAT = (THOUSANDS_SEPARATOR = ',')",
        ),
        ("a DATE, b DATE", "", notation("DATE_ORDER = MDY"), "1: FILE_FORMAT = (DATE_ORDER = MDY)"),
        ("a INT", "", notation("SKIP_FOOTER = 1"), "1: MODIFY a VARCHAR"),
    ] {
        let profile = Profile { misfits: vec![misfits], ..Profile::default() };
        assert_eq!(outcome(columns, traits, &profile), expected, "{columns} {profile:?}");
    }
}

#[test]
fn a_key_or_partition_column_becomes_text_only_by_the_last_answer() {
    let base = Misfits { column: "a".to_owned(), ..Misfits::default() };
    let word = Misfits { has_text: true, ..base.clone() };
    let marker = Misfits { markers: ["NA".to_owned()].into(), ..base.clone() };
    let notation = Misfits { notations: vec![Settings(vec![Setting::DAY_FIRST])], ..word.clone() };
    let too_fine =
        Misfits { digits: Some(Digits { whole: 1, scale: 30, are_integers: false }), ..base.clone() };
    for (columns, traits, misfits, first, has_recommendation, effect) in [
        ("a INT", "key=a", &word, "1? dismiss", false, "9 wins over 10"),
        ("a BIGINT", "key=a", &too_fine, "1? dismiss", false, "9 wins over 10"),
        ("a INT", "key=a", &marker, "1? dismiss", false, "different keys"),
        ("a DATE", "key=a", &notation, "1? FILE_FORMAT = (DATE_ORDER = DMY)", false, "different keys"),
        ("a DATE", "partition=a", &word, "1? dismiss", false, "different partitions"),
        ("a DATE", "partition=a", &marker, "1: MODIFY a NULL_IF ('NA')", true, "different partitions"),
    ] {
        let profile = Profile { misfits: vec![misfits.clone()], ..Profile::default() };
        assert_eq!(outcome(columns, traits, &profile), first, "{columns} {misfits:?}");
        let fix = fix_for(columns, traits, &profile).unwrap();
        assert_eq!(fix.has_recommendation(), has_recommendation, "{columns} {misfits:?}");
        let last = fix.questions[0].answers.last().unwrap();
        assert_eq!(last.changes, [Change::SetType { column: "a".to_owned(), ty: SqlType::String }]);
        assert!(last.text.contains(effect), "{}", last.text);
    }
}

#[test]
fn first_values_give_a_provisional_column_its_type() {
    let dates = Field::with_type(String::new(), SqlType::Date).values;
    let marked = Values { markers: ["NA".to_owned()].into(), ..dates.clone() };
    for (attributes, name, values, expected) in [
        ("", "a", &dates, "0: MODIFY a DATE"),
        ("ALIASES ('b')", "b", &dates, "0: MODIFY a DATE"),
        ("", "a", &marked, "0: MODIFY a NULL_IF ('NA'); MODIFY a DATE"),
        ("NULL_IF ('NA')", "a", &marked, "0: MODIFY a DATE"),
    ] {
        let field = Field { name: name.to_owned(), values: values.clone(), ..Field::default() };
        let profile =
            Profile { fields: vec![field], first_values: ["a".to_owned()].into(), ..Profile::default() };
        let columns = format!("a VARCHAR {attributes} PROVISIONAL");
        assert_eq!(outcome(&columns, "evolves", &profile), expected, "{columns} {values:?}");
    }
}

#[test]
fn markers_need_no_question_where_a_column_gets_its_type() {
    let mut marked = Field::with_type("a".to_owned(), SqlType::Date);
    marked.values.markers.insert("NA".to_owned());
    let only_nan = Field {
        values: Values { has_nan_as_only_number: true, ..Values::default() },
        ..Field::with_type("a".to_owned(), SqlType::Float64)
    };
    let id = Field::with_type("id".to_owned(), SqlType::Int64);
    for (field, as_new, as_first) in [
        (marked, "0: ADD a DATE DEFAULT NULL NULL_IF ('NA')", "0: MODIFY a NULL_IF ('NA'); MODIFY a DATE"),
        (
            only_nan,
            "0: ADD a VARCHAR DEFAULT NULL NULL_IF ('NaN') PROVISIONAL",
            "0: MODIFY a NULL_IF ('NaN')",
        ),
    ] {
        let base = Profile { fields: vec![id.clone(), field], ..Profile::default() };
        let names = UnmatchedNames { new: words("a"), ..UnmatchedNames::default() };
        assert_eq!(outcome("id INT", "evolves", &Profile { names, ..base.clone() }), as_new);
        let first = Profile { first_values: ["a".to_owned()].into(), ..base };
        assert_eq!(outcome("id INT, a VARCHAR PROVISIONAL", "", &first), as_first);
    }
}
