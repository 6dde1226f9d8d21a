//! Matching columns by the names in the header (PARSE_HEADER).

use super::*;

/// A spec for a table whose columns are matched by name.
fn by_name(kind: FormatKind, columns: &[&str]) -> DecodeSpec {
    let mut spec = spec(kind, columns);
    spec.format.parse_header = true;
    (spec.record_fields, spec.of_table) = (None, true);
    for column in &mut spec.columns {
        column.source = ColumnSource::Name(column.name.clone());
    }
    spec.table = Some(Arc::new(spec.columns.iter().map(|column| column.name.clone()).collect()));
    spec
}

fn failure(spec: &DecodeSpec, input: &str) -> String {
    decode_with(spec, input.as_bytes(), 1 << 20, 1 << 20).unwrap_err().to_string()
}

#[test]
fn columns_are_found_by_name_in_any_order_and_case() {
    let csv = by_name(FormatKind::Csv, &["id INT", "first_name VARCHAR", "city VARCHAR"]);
    for (input, expected) in [
        ("id,first_name,city\n1,Ada,Oslo\n2,Bo,Rome\n", vec!["1|Ada|Oslo", "2|Bo|Rome"]),
        ("City,ID,First_Name\nOslo,1,Ada\n", vec!["1|Ada|Oslo"]),
        ("\r\n\" city\" , id ,first_name,more\r\nOslo,1,Ada,x\r\n", vec!["1|Ada|Oslo"]),
        ("\"first_name\",\"city\",\"id\"\n\"A\nda\",\"a,b\",1", vec!["1|A\nda|a,b"]),
        ("id,first_name,city\n", vec![]),
        ("id,first_name,city", vec![]),
        ("\n\n", vec![]),
    ] {
        assert_eq!(rows(&csv, input), expected, "{input:?}");
    }
    let tsv = by_name(FormatKind::Tsv, &["a INT", "b VARCHAR"]);
    assert_eq!(rows(&tsv, "b\ta\nx\\ty\t1\n"), ["1|x\ty"]);
    let mut utf16 = csv.clone();
    utf16.format.encoding = "UTF-16LE".into();
    let text = "\u{feff}city;id;first_name\nÅs;1;Ada\n";
    utf16.format.field_delimiter = ";".into();
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(decode_with(&utf16, &bytes, 1 << 20, 7).unwrap().rows, ["1|Ada|Ås"]);
    let marked = "\u{feff}id,first_name,city\n1,Ada,Oslo\n";
    assert_eq!(rows(&csv, marked), ["1|Ada|Oslo"]);
}

#[test]
fn lines_are_counted_from_the_top_and_rows_from_the_header() {
    let mut spec = by_name(FormatKind::Csv, &["a INT", "b INT"]);
    spec.format.skip_header = 1;
    let decoded = decode(&spec, "a title\n\n\"b\",\"a\"\n1,2\nx,3\n");
    assert_eq!((decoded.rows, decoded.lines, decoded.numbers), (vec!["2|1".to_owned()], vec![4], vec![0]));
    assert_eq!(decoded.errors, ["line 5 row 1: invalid value 'x' for column 2 (b INT): invalid digit"]);
}

#[test]
fn names_that_are_empty_or_repeated_are_made_up() {
    let spec = by_name(FormatKind::Csv, &["c1 INT", "ID INT", "id_2 INT"]);
    assert_eq!(rows(&spec, ",id,ID,x\n1,2,3,4\n"), ["1|3|3"]);
    let spec = by_name(FormatKind::Csv, &["c1 INT", "id INT", "ID_2 INT"]);
    assert_eq!(rows(&spec, ",id,ID,x\n1,2,3,4\n"), ["1|2|3"]);
    let mut spec = by_name(FormatKind::Csv, &["ID INT"]);
    spec.case_sensitive = true;
    assert_eq!(rows(&spec, "id,ID\n1,2\n"), ["2"]);
    assert!(
        failure(&spec, "id\n1\n")
            .starts_with("none of the file's columns (id) is a column of the table (ID)")
    );
}

#[test]
fn a_column_that_the_file_lacks_follows_missing_field_as() {
    let mut spec = by_name(FormatKind::Csv, &["id INT", "n INT DEFAULT", "t VARCHAR"]);
    assert_eq!(
        failure(&spec, "id,t\n1,x\n"),
        "column 'n' is not in the file, which has: id, t; use MISSING_FIELD_AS = NULL or FIELD_DEFAULT \
         in the file format to fill in missing columns"
    );
    spec.format.missing_field_as = MissingFieldAs::Null;
    assert_eq!(rows(&spec, "t,id\nx,1\n"), ["1|~|x"]);
    spec.format.missing_field_as = MissingFieldAs::FieldDefault;
    assert_eq!(rows(&spec, "id,t\n1,x\n,\n"), ["1|?|x", "~|?|~"]);
    let spec = DecodeSpec {
        columns: vec![column(0, "a INT NOT NULL", FormatKind::Ndjson), spec.columns[0].clone()],
        ..spec
    };
    assert_eq!(errors(&spec, "id\n1\n"), ["line 2 row 0: NULL is not allowed for column 1 (a INT NOT NULL)"]);
}

#[test]
fn a_file_without_any_column_of_the_table_is_refused_whatever_the_options() {
    for missing in [MissingFieldAs::Error, MissingFieldAs::Null, MissingFieldAs::FieldDefault] {
        let mut spec = by_name(FormatKind::Csv, &["id INT", "name VARCHAR"]);
        spec.format.missing_field_as = missing;
        for input in ["customer_id;full_name\n1;Ada\n", "customer_id;full_name"] {
            assert!(
                failure(&spec, input).starts_with(
                    "none of the file's columns (customer_id;full_name) is a column of the table (id, name); "
                ),
                "{input:?}"
            );
        }
    }
}

#[test]
fn records_have_as_many_fields_as_the_header_and_perhaps_a_delimiter_at_the_end() {
    let mut spec = by_name(FormatKind::Csv, &["lat DOUBLE", "id INT"]);
    for input in [
        "id,name,lat\n1,Oslo,59.9\n",
        "id,name,lat,\n1,Oslo,59.9\n",
        "id,name,lat\n1,Oslo,59.9,\n",
        "id,name,lat,\n1,Oslo,59.9,\n",
    ] {
        assert_eq!(rows(&spec, input), ["59.9|1"], "{input:?}");
    }
    let input = "id,name,lat\n1,2\n1,2,3,x\n1,2,3,,\n2,,3\n";
    let decoded = decode(&spec, input);
    assert_eq!(decoded.rows, ["3.0|2"]);
    assert_eq!(
        decoded.errors,
        [
            "line 2 row 0: expected 3 columns, found 2",
            "line 3 row 1: expected 3 columns, found 4",
            "line 4 row 2: expected 3 columns, found 5",
        ]
    );
    spec.format.error_on_column_count_mismatch = false;
    assert_eq!(rows(&spec, input), ["~|1", "3.0|1", "3.0|1", "3.0|2"]);
    // The last column has no name in the file, but the table still has it.
    let spec = by_name(FormatKind::Csv, &["id INT", "c2 INT"]);
    assert_eq!(rows(&spec, "id,\n1,2\n3\n"), ["1|2", "3|~"]);
}

#[test]
fn places_go_as_well_as_names_and_headers_are_checked() {
    let mut spec = by_name(FormatKind::Csv, &["a VARCHAR", "b VARCHAR", "c VARCHAR"]);
    (spec.table, spec.of_table) = (None, false);
    spec.columns[1].source = ColumnSource::Position(0);
    spec.columns[2].source = ColumnSource::Position(7);
    assert_eq!(rows(&spec, "x,a\n1,2\n"), ["2|1|~"]);
    assert!(failure(&spec, "x\n1\n").starts_with("column 'a' is not in the file, which has: x"));
    assert!(failure(&spec, "a,\"b\nc").contains("line 1: the header cannot be read: unclosed quote"));
    let mut plain = csv(&["a VARCHAR"]);
    plain.columns[0].source = ColumnSource::Name("a".into());
    assert!(failure(&plain, "a\n1\n").contains("PARSE_HEADER"));
}

proptest! {
    #[test]
    fn a_header_in_any_order_gives_the_same_rows(
        table in proptest::collection::vec(("[a-c,\"\n é]{1,8}", any::<i32>(), "[x-z]{1,3}"), 0..30),
        order in Just([0usize, 1, 2]).prop_shuffle(), block in 1usize..200, piece in 1usize..100, title: bool,
    ) {
        let mut spec = by_name(FormatKind::Csv, &["s VARCHAR", "n INT", "t VARCHAR"]);
        spec.format.skip_header = u64::from(title);
        let line = |cells: [String; 3]| order.map(|place| cells[place].clone()).join(",") + "\n";
        let mut text = if title { "a \"title\"\n".to_owned() } else { String::new() };
        text += &line(["s", "N", "\"t\""].map(str::to_owned));
        let quoted = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
        for (s, n, t) in &table {
            text += &line([quoted(s), n.to_string(), t.clone()]);
        }
        let decoded = decode_with(&spec, text.as_bytes(), block, piece).unwrap();
        let expected: Vec<String> = table.iter().map(|(s, n, t)| format!("{s}|{n}|{t}")).collect();
        prop_assert_eq!(decoded.errors, Vec::<String>::new());
        prop_assert_eq!(decoded.rows, expected);
    }
}
