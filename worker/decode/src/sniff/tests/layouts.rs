//! Unusual delimiters and quotes, and doubts about the first and the last line.

use super::*;

/// The options that the doubts about a text propose.
fn proposals(text: &str) -> Vec<String> {
    let head = Head { name: "a.txt", bytes: text.as_bytes(), is_whole: true };
    let notes = detect(head, None).unwrap_or_else(|error| panic!("{error}: {text}")).diagnostics();
    let doubts = notes
        .into_iter()
        .filter(|note| [Code::LAYOUT_GUESS, Code::DOUBTFUL_DIALECT].contains(&note.diagnostic.code));
    doubts.filter_map(|note| note.diagnostic.option).collect()
}

#[test]
fn skipped_titles_are_counted_as_records() {
    for (text, expected) in [
        ("\"Spend\nJuly\",,\nid,shop,amount\n1,Alpha,5.5\n2,Beta,6.5\n", "SKIP_HEADER = 1"),
        (
            ";\"Spend\nJuly\";\n\nid;shop;amount\n1;Alpha;5\n2;Beta;6\n",
            "FIELD_DELIMITER = ';' SKIP_HEADER = 2",
        ),
    ] {
        let look = looked("a.csv", text);
        assert_eq!(look.format.to_string(), format!("TYPE = CSV {expected} PARSE_HEADER = true"));
        let stated = FileFormat {
            skip_header: look.format.skip_header,
            explicit: vec!["SKIP_HEADER".to_owned()],
            ..FileFormat::defaults(FormatKind::Csv)
        };
        let head = Head { name: "a.csv", bytes: text.as_bytes(), is_whole: true };
        assert_eq!(
            detect(head, Some(&stated)).map(|found| found.first_record).ok(),
            Some(["id", "shop", "amount"].map(str::to_owned).to_vec())
        );
    }
}

#[test]
fn a_header_and_its_values_prove_any_delimiter() {
    for (text, delimiter) in [
        ("no~maker~name\n1~Alder~hinge\n2~Birch~bolt\n", "~"),
        ("no#name\n1#hinge, zinc\n2#bolt, steel\n", "#"),
        ("no$$maker$$name\n1$$Alder$$hinge\n2$$$$bolt\n", "$$"),
    ] {
        assert_eq!(
            options("a.txt", text),
            format!("TYPE = CSV FIELD_DELIMITER = '{delimiter}' PARSE_HEADER = true")
        );
        assert_eq!(proposals(text), [""; 0], "{text}");
    }
}

#[test]
fn what_is_not_certain_is_only_proposed() {
    for (text, proposal) in [
        ("north#Oak Road, 6\nsouth#Elm Street\nwest#Mill Lane\n", "FIELD_DELIMITER = '#'"),
        ("1;Red;a|b|c|d|e\n2;Blue;f|g|h|i|j\n3;Grey;k|l|m|n|o\n", "FIELD_DELIMITER = ';'"),
        ("1|^Alder^|^hinge^\n2|^Birch^|^bolt^\n", "QUOTE = '^'"),
        ("~1~^~Alder~^~hinge~^2\n~2~^~Birch~^~bolt~^\n~3~^~Elm~^~nut~^5\n", "QUOTE = '~'"),
        ("1,\"5!\" nail\"\n2,\"bolt\"\n3,\"nut\"\n", "ESCAPE = '!'"),
        ("1,hinge&|\n2,two\nlines&|\n3,bolt&|\n", r"RECORD_DELIMITER = '&|\n'"),
        ("1,a\nb\nc\nd\ne&|\r\n2,f\ng\nh\ni&|\r\n", r"RECORD_DELIMITER = '&|\n'"),
        (
            "1::Up (2009)::Family\n2::Heat (1995)::Crime\n3::Jaws (1975)::Horror|Sea\n",
            "FIELD_DELIMITER = '::'",
        ),
        ("1^Oak, red^5^^^\n2^Elm, old, tall^6^^^\n3^Ash^7^1^2^3\n", "FIELD_DELIMITER = '^'"),
        (";57;290\nid;maths;art\n1;2;3\n2;4;1\n3;5;5\n", "SKIP_HEADER = 1"),
        ("site,depth,mass\n,m,kg\nOslo,1,2\nRome,3,4\nUlm,5,6\n", "SKIP_HEADER = 1"),
        ("item,1,2,3\nbolt,7,1,9\nnut,2,2,5\npin,8,3,1\n", "PARSE_HEADER = TRUE"),
        ("site,1/21/20,1/22/20,1/23/20\nOslo,7,9,\nRome,1,1,\nUlm,1,4,\n", "PARSE_HEADER = TRUE"),
        ("name,m,n\nAda,1,5\nBob,2,6\nPrices without tax,,\n", "FOOTER_PATTERN"),
    ] {
        let found = proposals(text);
        assert!(found.first().is_some_and(|first| first.contains(proposal)), "{text}: {found:?}");
    }
    assert_eq!(looked("a.txt", "1|^Alder^|^hinge^\n2|^Birch^|^bolt^\n").format.quote, '"');
}

#[test]
fn an_ending_is_proposed_after_long_lines() {
    let text = format!("1,{}&|\n", "ab".repeat(10_000)).repeat(3);
    assert!(proposals(&text).iter().any(|proposal| proposal.contains("RECORD_DELIMITER")));
}

#[test]
fn a_list_stays_one_column_without_a_doubt() {
    let values: [fn(usize) -> String; 9] = [
        |n| format!("2024-0{n}-1{n}"),
        |n| format!("user{n}@shop{n}.example"),
        |n| format!("/srv/part{n}/file_{n}.dat"),
        |n| format!("https://shop.example/item?id={n}&page={n}#top"),
        |n| format!("AB-{n}0{n}-X"),
        |n| format!("10.0.{n}.{n}"),
        |n| format!("0{n}:1b:44:11:3a:b{n}"),
        |n| format!("{n}°C"),
        |n| format!("Smith & Sons {n}"),
    ];
    for value in values {
        let text: String = (1..=9).map(|n| value(n) + "\n").collect();
        let named = format!("name\n{text}");
        assert_eq!(looked("a.txt", &named).format.field_delimiter, ",", "{text}");
        assert_eq!(proposals(&named), [""; 0], "{text}");
    }
}

#[test]
fn words_above_several_typed_columns_are_a_header_whatever_they_look_like() {
    let text = "Filiale;Umsatz 1. Quartal;Umsatz 2. Quartal\nUlm;100;200\nRom;113;207\nBern;126;214\n";
    assert_eq!(looked("a.csv", text).header, FoundHeader::Yes);
    assert_eq!(
        looked("a.csv", "Pump 0.5 kW;10;300\nPump 1.5 kW;11;301\nPump 2.5 kW;12;302\n").header,
        FoundHeader::No
    );
}

#[test]
fn a_row_that_only_seems_to_be_a_header_is_not_a_proven_one() {
    let numbers = "Ulm,1\nRome,2\nBern,3\nKiev,4\n";
    for text in
        [format!("Oslo,n.d\n{numbers}Graz,n.d\n"), "\"Oslo\",,\"red\"\n\"Rome\",5,\"blue\"\n".to_owned()]
    {
        assert_ne!(looked("a.csv", &text).header, FoundHeader::Yes, "{text}");
    }
}

#[test]
fn symbols_that_fill_several_columns_are_noted() {
    let notes = |row: &str| looked("a.txt", &format!("1|Ada|Ulm\n{}", row.repeat(10))).notes.join("\n");
    assert!(notes("2|\\ |\\ \n").contains(r"NULL_IF = ('\\ ')"));
    assert!(!notes("2|Bob|***\n").contains("NULL_IF"));
}
