//! Files that are read in part or not at all.

use stevedore_types::checksum::Checksum;
use stevedore_types::diagnostic::Code;

use super::*;
use crate::slice::errors::{ErrorPolicy, FileState};
use crate::slice::unreadable::is_reported_unreadable;

#[tokio::test]
async fn swallowed_rows_make_a_file_incomplete() {
    let (rows, json, xml) = (
        "1,a\n".repeat(12_288),
        r#"{"id":1,"name":"a"},"#.repeat(200),
        "<r><id>1</id><name>a</name></r>".repeat(200),
    );
    for (case, (kind, text, is_incomplete)) in [
        (FormatKind::Csv, format!("{rows}2,\"open\n{rows}"), true),
        (FormatKind::Csv, format!("{rows}2,\"open\n3,b\n4,c\n5,\"d\"\n{rows}"), true),
        (FormatKind::Csv, format!("{rows}x,\"a text\nof three\nlines\"\n{rows}"), false),
        (FormatKind::Json, format!("[{json}"), true),
        (FormatKind::Xml, format!("<all>{xml}<r><!-- {xml}</all>"), true),
    ]
    .into_iter()
    .enumerate()
    {
        let fixture = Fixture::new();
        let files = vec![fixture.file(0, "a", &text)];
        let load = |mode: ErrorMode| {
            fixture.load(files.clone(), kind, |copy| {
                copy.on_error = Some(OnError { mode: mode.into(), limit: 10 })
            })
        };
        let whole = fixture.run(load(ErrorMode::Continue)).await.unwrap().files;
        assert_eq!((whole[0].errors, whole[0].is_incomplete), (1, is_incomplete), "{case}");
        assert_eq!(whole[0].checksum, Some(Checksum::of(text.as_bytes())), "{case}");
        let in_parts = fixture.run(fixture.in_parts(load(ErrorMode::Continue)).await).await.unwrap().files;
        assert_eq!((in_parts[0].is_incomplete, &in_parts[0].note), (is_incomplete, &whole[0].note), "{case}");
        for mode in [ErrorMode::SkipFileN, ErrorMode::SkipFilePercent] {
            assert_eq!(fixture.run(load(mode)).await.unwrap().totals.rows == 0, is_incomplete, "{case}");
        }
    }
}

#[tokio::test]
async fn a_skipped_unreadable_file_counts_as_no_error() {
    for mode in [ErrorMode::Abort, ErrorMode::Continue, ErrorMode::SkipFile] {
        let fixture = Fixture::new();
        let files = vec![fixture.file(0, "gone.csv", "1,a\n"), fixture.file(1, "b.csv", "2,b\n")];
        std::fs::remove_file(fixture.path().join("in/gone.csv")).unwrap();
        let spec = fixture.load(files, FormatKind::Csv, |copy| {
            copy.on_error = Some(OnError { mode: mode.into(), limit: 0 });
            copy.skips_unreadable = true;
        });
        let SliceReport { files, totals, .. } = fixture.run(spec).await.unwrap();
        assert_eq!((totals.rows, totals.errors, files[0].outcome()), (1, 0, FileOutcome::LeftOut));
        assert!(is_reported_unreadable(&files[0]));
    }
}

#[test]
fn a_file_that_vanishes_after_some_rows_discards_the_attempt() {
    for skips_unreadable in [false, true] {
        let mut policy =
            ErrorPolicy::new(Some(&OnError { mode: ErrorMode::Continue.into(), limit: 0 }), FormatKind::Csv);
        policy.skips_unreadable = skips_unreadable;
        let mut file = FileState::new(&FileTask { name: "a.csv".into(), ..FileTask::default() });
        let failure = policy
            .file(&mut file, &Error::not_found("gone").diagnosed(Code::UNREADABLE_FILE), true)
            .unwrap_err();
        assert_eq!((failure.error.file(), failure.permanent), (Some("a.csv"), skips_unreadable));
        assert!(failure.error.has_code(&Code::UNREADABLE_FILE));
    }
}

fn tar(members: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = Vec::new();
    for (name, content) in members {
        let (mut header, size) = ([0; 512], format!("{:o}", content.len()));
        for (at, field) in [(0, *name), (124, &size), (148, "        0")] {
            header[at..at + field.len()].copy_from_slice(field.as_bytes());
        }
        let checksum: u32 = header.iter().copied().map(u32::from).sum();
        header[148..154].copy_from_slice(format!("{checksum:06o}").as_bytes());
        archive.extend(header.into_iter().chain(content.bytes()));
        archive.resize(archive.len().next_multiple_of(512), 0);
    }
    [archive, vec![0; 1024]].concat()
}

#[tokio::test]
async fn only_excluded_members_with_content_are_unread_parts() {
    let fixture = Fixture::new();
    let others = [
        ("a2.csv", "2,b\n"),
        ("b.csv", "2,b\n"),
        ("b.csv", ""),
        ("__MACOSX/._a.csv", "x"),
        ("d/", ""),
        ("about.md", "x"),
    ];
    let files = (0..)
        .zip(others)
        .map(|(n, other)| fixture.file(n, &format!("{n}.tar"), tar(&[("a.csv", "1,a\n"), other])))
        .collect();
    let format = FileFormat { member_pattern: "a.*".into(), ..FileFormat::defaults(FormatKind::Csv) };
    let spec = fixture.load(files, FormatKind::Csv, |copy| {
        copy.scan.as_mut().unwrap().file_format = serde_json::to_string(&format).unwrap()
    });
    let unread: Vec<bool> =
        fixture.run(spec).await.unwrap().files.iter().map(|file| file.has_unread_parts).collect();
    assert_eq!(unread, [false, true, false, false, false, true]);
}
