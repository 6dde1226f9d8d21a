//! Errors and notes reach clients with their codes and fields, so no code needs to search their texts.

use std::path::{Path, PathBuf};

use futures::TryStreamExt;
use stevedore::client::Client;
use stevedore_integration_tests::files;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_parser::ast::CopyOptions;
use stevedore_proto::v1::GetJobRequest;
use stevedore_types::diagnostic::codes::{CODES, Severity};
use stevedore_types::diagnostic::{Code, Diagnostic};
use stevedore_types::file_format::FileFormat;
use stevedore_types::options::{pipe, table};

const LONG_NAME: &str = "orders-of-the-thirtieth-of-december-000001.csv";

async fn start(table: &str, format: &str) -> (TestInstance, Client) {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    let url = format!("fs://{}/", instance.files().display());
    client.query(&format!("CREATE STAGE s URL = '{url}' FILE_FORMAT = (TYPE = {format})")).await.unwrap();
    client.query(&format!("CREATE TABLE t {table}")).await.unwrap();
    (instance, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_and_notes_of_a_job_keep_their_fields() {
    let (instance, client) = start(r#"("Q1 (a): score" INT)"#, "CSV").await;
    let write = |text: &str| files::write(&instance.files().join(LONG_NAME), text);
    write("1\n1'000\n");
    let error = client.query("COPY INTO t FROM @s").await.unwrap_err();
    let found = error.diagnostic().unwrap().clone();
    assert!(found.option.as_ref().unwrap().starts_with("THOUSANDS_SEPARATOR"), "{found:?}");
    assert!(error.to_string().contains("THOUSANDS_SEPARATOR"), "{error}");
    let expected = Diagnostic::from(Code::INVALID_VALUE)
        .with_file(LONG_NAME)
        .with_line(2)
        .with_column("Q1 (a): score")
        .with_value("1'000");
    assert_eq!(Diagnostic { option: None, ..found }, expected);

    write("1\n");
    client.query("COPY INTO t FROM @s").await.unwrap();
    write("2\n\"3\n4\n");
    let error = client.query("COPY INTO t FROM @s").await.unwrap_err();
    assert_eq!(error.diagnostic(), Some(&Diagnostic::from(Code::CHANGED_FILE).with_file(LONG_NAME)));
    let copy = client.prepare("COPY INTO t FROM @s ON_CHANGE = SKIP").await.unwrap();
    client.run(&copy).await.unwrap().batches.try_collect::<Vec<_>>().await.unwrap();
    let request = GetJobRequest { job_id: copy.job_id.unwrap(), ..Default::default() };
    let job = client.jobs().get_job(request).await.unwrap().into_inner();
    let expected =
        Diagnostic::from(Code::SKIPPED_CHANGE).with_file(LONG_NAME).with_option("ON_CHANGE = REPLACE");
    assert_eq!(client.job_diagnostics(&job).await.notes[0].diagnostic, expected);

    let replace = "COPY INTO t FROM @s ON_ERROR = CONTINUE ON_CHANGE = REPLACE ON_WARNING = CONTINUE";
    let error = client.query(replace).await.unwrap_err();
    assert_eq!(error.diagnostic(), Some(&Diagnostic::from(Code::INCOMPLETE_FILE).with_file(LONG_NAME)));
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_new_columns_are_blamed_on_their_file() {
    let (instance, client) = start("(a INT) ENABLE_SCHEMA_EVOLUTION = TRUE", "NDJSON").await;
    for (name, keys) in [("a", 1), ("b", 2), ("c", 3000), ("d", 3), ("e", 1)] {
        let fields: Vec<String> = (0..keys).map(|key| format!("\"key{key}\":1")).collect();
        files::write(&instance.files().join(name), format!("{{{}}}\n", fields.join(",")));
    }
    let error = client.query("COPY INTO t FROM @s").await.unwrap_err();
    assert_eq!(error.diagnostic(), Some(&Diagnostic::from(Code::TOO_MANY_COLUMNS).with_file("c")), "{error}");
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

#[test]
fn every_code_is_documented() {
    let guide = std::fs::read_to_string(root().join("docs/guide/errors.md")).unwrap();
    for code in CODES.iter().filter(|code| code.severity != Severity::Former) {
        assert!(guide.contains(&format!("`{}`", code.name)), "{}", code.name);
    }
}

#[test]
fn every_option_is_documented() {
    let pages = root().join("docs/guide").read_dir().unwrap();
    let guide: String = pages.map(|page| std::fs::read_to_string(page.unwrap().path()).unwrap()).collect();
    let options = CopyOptions::specs().chain(FileFormat::option_specs());
    for option in options.chain(table::OPTIONS).chain(pipe::OPTIONS) {
        assert!(guide.contains(option.name), "{}", option.name);
    }
}

fn product_sources(path: PathBuf) -> Vec<PathBuf> {
    match path.file_stem().unwrap().to_str().unwrap() {
        name if name.ends_with("tests") || name == "conformance" => Vec::new(),
        _ if path.is_dir() => {
            path.read_dir().unwrap().flat_map(|entry| product_sources(entry.unwrap().path())).collect()
        }
        _ => Vec::from_iter(path.extension().is_some_and(|extension| extension == "rs").then_some(path)),
    }
}

/// It recognizes texts by the usual names of their variables and accessors.
#[test]
fn product_code_does_not_search_messages() {
    const ALLOWED: [&str; 8] = [
        // Texts of released versions and interfaces.
        "older_releases.rs",
        "decode/src/released_messages.rs",
        "rejected_rows/bad_value.rs",
        // Texts of other software.
        "commands/server.rs",
        "decompress/codecs.rs",
        "iceberg/request.rs",
        "parser/src/query/mod.rs",
        "regexp/patterns.rs",
    ];
    let texts = [
        "message",
        "message()",
        "message_with_context()",
        "hint",
        "note",
        "note.text",
        "first_error",
        "error.to_string()",
    ];
    let methods = ["contains", "starts_with", "ends_with", "strip_", "split", "rsplit", "find", "rfind"];
    let mut found = Vec::new();
    for path in
        ["cli", "common", "coordinator", "worker"].iter().flat_map(|top| product_sources(root().join(top)))
    {
        if !ALLOWED.iter().any(|allowed| path.ends_with(allowed)) {
            let source = std::fs::read_to_string(&path).unwrap();
            let product: String =
                source.split("mod tests {").next().unwrap().lines().map(str::trim).collect();
            for (at, _) in product.match_indices('.') {
                if let Some(method) = methods.iter().find(|method| product[at + 1..].starts_with(**method))
                    && let Some(text) = texts.iter().find(|text| product[..at].ends_with(**text))
                {
                    found.push(format!("{}: {text}.{method}", path.display()));
                }
            }
        }
    }
    assert!(found.is_empty(), "use the diagnostic instead:\n{}", found.join("\n"));
}
