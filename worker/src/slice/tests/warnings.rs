//! Warnings and ON_WARNING for files that are read in parts or written early.

use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::load_rules::{LoadRules, OnWarning, WarningAction};
use stevedore_types::plan_options::PlanOptions;

use super::*;
use crate::slice::warnings::code_of;

pub(super) fn with_rule(mut spec: SliceSpec, action: WarningAction, codes: &[&str]) -> SliceSpec {
    let rules = LoadRules { on_warning: OnWarning::new(action, codes).unwrap(), ..LoadRules::default() };
    PlanOptions { load_rules: rules, ..PlanOptions::default() }.add_to(&mut spec.settings);
    spec
}

#[tokio::test]
async fn a_file_in_parts_has_the_warnings_of_the_whole_file() {
    let fixture = Fixture::new();
    let (good, renamed) =
        ("{\"id\":1,\"name\":\"a\"}\n".repeat(3000), "{\"id\":1,\"label\":\"a\"}\n".repeat(3000));
    let files = vec![
        fixture.file(0, "good", &good),
        fixture.file(1, "late", format!("{good}{renamed}")),
        fixture.file(2, "early", format!("{renamed}{good}")),
        fixture.file(3, "renamed", &renamed),
    ];
    let format =
        FileFormat { missing_field_as: MissingFieldAs::Null, ..FileFormat::defaults(FormatKind::Ndjson) };
    let load = async |action, codes| {
        let spec = fixture.load(files.clone(), format.kind, |copy| {
            copy.scan.as_mut().unwrap().file_format = serde_json::to_string(&format).unwrap();
        });
        fixture.run(with_rule(fixture.in_parts(spec).await, action, codes)).await
    };

    let reports = load(WarningAction::Continue, &[][..]).await.unwrap().files;
    let codes: Vec<_> =
        reports.iter().map(|file| Vec::from_iter(file.warnings.iter().map(code_of)).join(" ")).collect();
    assert_eq!(codes, ["", "unmatched_fields", "unmatched_fields", "probable_rename unmatched_fields"]);

    let reports = load(WarningAction::SkipFile, &[][..]).await.unwrap().files;
    assert_eq!(Vec::from_iter(reports.iter().map(|file| file.rows)), [3000, 0, 0, 0]);

    let error = load(WarningAction::Abort, &["probable_rename"][..]).await.unwrap_err().error;
    assert!(error.has_code(&Code::WARNING_ABORT) && error.file() == Some("renamed"), "{error}");
}

#[tokio::test]
async fn a_truncated_file_is_skipped_only_for_its_own_code() {
    for held_bytes in [0, 64 << 20] {
        for (code, rows) in [("incomplete_file", 0), ("empty_file", 100)] {
            let mut fixture = Fixture::new();
            fixture.runner.resources.settings.held_bytes = held_bytes;
            let files = vec![fixture.file(0, "a.csv.gz", skip_file::cut_gzip(&"1,a\n".repeat(100)))];
            let spec =
                with_rule(fixture.load(files, FormatKind::Csv, |_| {}), WarningAction::SkipFile, &[code]);
            let report = fixture.run(spec).await.unwrap().files.remove(0);
            assert_eq!((fixture.rows().len(), report.is_incomplete), (rows, rows > 0), "{code}");
        }
    }
}
