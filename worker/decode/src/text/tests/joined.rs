//! Decoding files together gives the same rows as decoding each separately.

use super::*;

/// The rows of each file, if they can be decoded together.
fn together(spec: &DecodeSpec, files: &[impl AsRef<[u8]>]) -> Option<Vec<Vec<String>>> {
    let mut blocks = Vec::new();
    for file in files {
        let (decompress, text) = (DecompressLimits::default(), TextLimits::default());
        let input = TextInput::new(&spec.format, Compression::None, decompress, text).unwrap();
        blocks.push(
            input.only_block(crate::decompress::StoredFile::in_pieces(file.as_ref(), usize::MAX)).unwrap(),
        );
    }
    let decoder = text_decoder(Arc::new(spec.clone())).unwrap();
    let joined = decode_joined(&*decoder, &spec.format, &blocks, usize::MAX)?;
    let mut rows = joined.batches.iter().flat_map(|batch| rows_of(&batch.batch, &batch.defaulted));
    let files = joined.rows.iter().map(|count| rows.by_ref().take(*count as usize).collect()).collect();
    assert_eq!(rows.next(), None);
    Some(files)
}

#[test]
fn ordinary_files_go_together_however_their_lines_end() {
    let mut spec = csv(&["a INT", "b VARCHAR"]);
    (spec.format.skip_header, spec.batch_rows) = (1, 2);
    let files = ["a,b\n1,x\n", "a,b\r\n2,\"y\ny\"\r\n\r\n3,z", "\u{feff}a,b\n4,\n5,\"\"\n\n", "a,b\n6,w"];
    let expected = [vec!["1|x"], vec!["2|y\ny", "3|z"], vec!["4|~", "5|"], vec!["6|w"]];
    assert_eq!(together(&spec, &files).unwrap(), expected);
    let lines = ["{\"a\":1}", "{\"a\":2}\n{\"a\":null}\n", "{\"a\":3}\r\n"];
    assert_eq!(together(&ndjson(&["a INT"]), &lines).unwrap(), [vec!["1"], vec!["2", "~"], vec!["3"]]);
}

#[test]
fn a_record_never_goes_on_in_the_next_file() {
    let columns = ["a INT", "b VARCHAR"];
    assert_eq!(together(&csv(&columns), &["1,\"open\n", "2,closed\"\n3,x\n"]), None);
    assert_eq!(together(&tsv(&columns), &["1\tescaped\\", "more\n2\tx\n"]), None);
}

#[test]
fn files_that_have_something_to_be_told_go_by_themselves() {
    assert_eq!(together(&csv(&["a INT"]), &["1\n", "2\nx\n"]), None);
    assert_eq!(together(&csv(&["a INT"]), &["1\n", "\n"]), None);
    let mut lenient = ndjson(&["a INT"]);
    lenient.format.missing_field_as = MissingFieldAs::Null;
    assert_eq!(together(&lenient, &["{\"a\":1}\n", "{\"other\":2}\n"]), None);
    let mut by_name = csv(&["a INT", "b INT"]);
    by_name.format.parse_header = true;
    by_name.columns.iter_mut().for_each(|column| column.source = ColumnSource::Name(column.name.clone()));
    assert_eq!(together(&by_name, &["a,b\n1,2\n", "a,b\n3,4\n"]).unwrap(), [["1|2"], ["3|4"]]);
    assert_eq!(together(&by_name, &["a,b\n1,2\n", "b,a\n3,4\n"]), None);
}

fn files() -> impl Strategy<Value = Vec<String>> {
    let piece =
        prop::sample::select(&["a", "b", ",", "\n", "\n", "\r\n", "\r", "\"", "\\", " ", "#", ";"][..]);
    let file = ("[a\"]", prop::collection::vec(piece, 0..7)).prop_map(|(first, rest)| first + &rest.concat());
    prop::collection::vec(file, 2..4)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    fn together_they_give_what_each_gives_alone(
        files in files(),
        delimiter in prop::sample::select(&["\n", "\r\n", "\r", ";"][..]),
        is_tsv: bool, escape: bool, trim: bool, comments: bool, columns in 1..=2usize, batch_rows in 1..5usize,
    ) {
        let columns = &["a VARCHAR", "b VARCHAR"][..columns];
        let mut spec = if is_tsv { tsv(columns) } else { csv(columns) };
        spec.batch_rows = batch_rows;
        spec.format.field_delimiter = ",".into();
        spec.format.record_delimiter = delimiter.into();
        spec.format.error_on_column_count_mismatch = false;
        spec.format.escape = escape.then_some('\\');
        spec.format.trim_space = trim;
        spec.format.comment_prefix = if comments { "#".into() } else { String::new() };
        for (file, rows) in files.iter().zip(together(&spec, &files).unwrap_or_default()) {
            let alone = decode_with(&spec, file.as_bytes(), 1 << 20, 1 << 20).unwrap();
            prop_assert_eq!((alone.rows, alone.errors), (rows, Vec::new()));
        }
    }
}
