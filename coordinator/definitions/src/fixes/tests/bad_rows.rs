use stevedore_types::drift::{BadRecords, Example};

use super::*;

/// Each word is in this many rows.
fn texts(column: &str, words: &str, repetitions: u64) -> Misfits {
    let mut found = Misfits { column: column.to_owned(), ..Misfits::default() };
    for word in words.split(' ') {
        found.add_example(2, word);
        (0..repetitions).for_each(|_| found.add_text(word));
    }
    Misfits { rows: found.text_rows, ..found }
}

#[test]
fn a_column_becomes_text_first_only_if_much_of_it_is_text() {
    for (columns, traits, words, repetitions, rows, expected) in [
        ("a INT", "", "n.d.", 1, 40, "1: ACCEPT a NULL_IF ('n.d.')"),
        ("a INT", "", "n.d.", 1, 1, "1: ACCEPT a NULL_IF ('n.d.')"),
        ("a INT", "", "x y", 1, 2, "1? ACCEPT a NULL_IF ('x', 'y')"),
        ("a INT", "", "n.d.", 8, 40, "1: MODIFY a NULL_IF ('n.d.')"),
        ("a INT", "", "closed", 40, 40, "1? ACCEPT a NULL_IF ('closed')"),
        ("a INT", "accepted=n.d.", "n.d.", 1, 40, "1: MODIFY a NULL_IF ('n.d.')"),
        ("a INT", "copy", "n.d.", 1, 40, "1: MODIFY a NULL_IF ('n.d.')"),
        ("a INT", "", "02134", 1, 40, "1? MODIFY a VARCHAR"),
        ("a INT", "", "2,2", 8, 40, "1? MODIFY a VARCHAR"),
        ("a INT", "accepted=1.2.3", "1.2.3", 1, 40, "1: MODIFY a NULL_IF ('1.2.3')"),
        ("a DATE", "", "00.00.0000", 8, 40, "1: MODIFY a NULL_IF ('00.00.0000')"),
        ("a INT", "copy", "v w x y", 1, 40, "1: ACCEPT a REJECT ROWS"),
        ("a INT NOT NULL", "", "n.d.", 1, 40, "1: ACCEPT a REJECT ROWS"),
        ("a INT", "key=a", "n.d.", 1, 40, "1? ACCEPT a REJECT ROWS"),
        (
            "a INT",
            "",
            "s t u v w x y z",
            1,
            40,
            "1? ACCEPT a NULL_IF ('s', 't', 'u', 'v', 'w', 'x', 'y', 'z')",
        ),
        ("a INT", "", "s t u v w x y z", 1, 8, "1: MODIFY a VARCHAR"),
        ("a INT", "", "yes no", 20, 40, "1: MODIFY a VARCHAR"),
    ] {
        let profile = Profile { misfits: vec![texts("a", words, repetitions)], rows, ..Profile::default() };
        assert_eq!(outcome(columns, traits, &profile), expected, "{columns} {traits} {words}");
    }
}

#[test]
fn no_answer_makes_a_key_null() {
    let marker =
        Misfits { column: "a".to_owned(), markers: ["NA".to_owned()].into(), rows: 1, ..Misfits::default() };
    let missing = Misfits { column: "a".to_owned(), has_nulls: true, rows: 1, ..Misfits::default() };
    for found in [texts("a", "n.d.", 1), marker, missing] {
        let fix =
            fix_for("a INT", "key=a", &Profile { misfits: vec![found], rows: 40, ..Profile::default() })
                .unwrap();
        assert!(fix.questions[0].answers[0].rejects_rows());
        assert!(fix.questions[0].answers.iter().all(|answer| !answer.text.contains("NULL")), "{fix:?}");
    }
}

#[test]
fn a_row_whose_values_have_shifted_is_rejected() {
    let profile = Profile {
        misfits: vec![texts("a", "Oslo", 1), texts("b", "Lima", 1)],
        rows: 40,
        ..Profile::default()
    };
    assert_eq!(outcome("a INT, b DATE", "", &profile), "2: ACCEPT a REJECT ROWS, b REJECT ROWS");
}

#[test]
fn words_that_recur_in_several_columns_are_no_shift() {
    let profile = Profile {
        misfits: vec![texts("a", "masked", 4), texts("b", "masked", 4)],
        rows: 68,
        ..Profile::default()
    };
    let fix = fix_for("a INT, b INT", "", &profile).unwrap();
    assert!(fix.questions.iter().all(|question| !question.answers[0].rejects_rows()), "{fix:?}");
}

#[test]
fn only_a_file_that_is_cut_off_is_dismissed_for_its_bad_records() {
    for (code, count, is_cut_off, swallows_rows, expected) in [
        (Code::COLUMN_COUNT, 1, false, false, "1: ACCEPT REJECT ROWS"),
        (Code::COLUMN_COUNT, 1, true, false, "1: dismiss"),
        (Code::COLUMN_COUNT, 30, true, false, "1? dismiss"),
        (Code::COLUMN_COUNT, 40, false, false, "none"),
        (Code::MALFORMED_RECORD, 1, false, true, "1? dismiss"),
        (Code::INVALID_ENCODING, 1, false, false, "1? ACCEPT REJECT ROWS"),
        (Code::INVALID_ENCODING, 30, false, false, "1? dismiss"),
        (Code::CHECK_VIOLATION, 1, false, false, "1: ACCEPT REJECT ROWS"),
    ] {
        let first = Example { line: 3, value: "bad".to_owned() };
        let records = BadRecords { count, code, first, is_cut_off, swallows_rows };
        let profile = Profile { bad_records: Some(records), rows: 40, ..Profile::default() };
        assert_eq!(outcome("a INT", "", &profile), expected, "{profile:?}");
    }
}
