//! Enforces the import rules of `docs/internals/code-layout.md`, between crates and between the coordinator's modules.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_path_buf()
}

/// The crates that `package` depends on when built with `cargo build -p`, directly or not.
fn dependencies(package: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .current_dir(root())
        .args(["tree", "--offline", "--edges", "normal", "--prefix", "none", "--package", package])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout).unwrap();
    tree.lines().skip(1).filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

/// The cells of the first table after a heading of `docs/internals/code-layout.md`.
fn table_in_document(heading: &str) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(root().join("docs/internals/code-layout.md")).unwrap();
    let lines = text.lines().skip_while(|line| *line != heading).skip_while(|line| !line.starts_with('|'));
    let rows = lines.skip(2).take_while(|line| line.starts_with('|'));
    rows.map(|row| row.split('|').skip(1).map(|cell| cell.trim().replace('`', "")).collect()).collect()
}

/// The directories of the workspace's crates.
fn members() -> BTreeSet<String> {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let (list, _) = manifest.split_once("members = [").unwrap().1.split_once(']').unwrap();
    list.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Crates without unit tests have `test = false`, which saves linking an empty program.
#[test]
fn no_manifest_disables_existing_unit_tests() {
    for member in members() {
        let manifest = std::fs::read_to_string(root().join(&member).join("Cargo.toml")).unwrap();
        if !manifest.contains("[lib]\ntest = false") {
            continue;
        }
        let mut paths = vec![root().join(&member).join("src")];
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            } else {
                let has_tests =
                    std::fs::read_to_string(&path).is_ok_and(|text| text.contains("#[cfg(test)]"));
                assert!(!has_tests, "{} has tests: remove `test = false` from {member}", path.display());
            }
        }
    }
}

#[test]
fn crates_import_only_what_the_architecture_allows() {
    let crates = table_in_document("## Crates");
    assert_eq!(crates.iter().map(|row| row[1].clone()).collect::<BTreeSet<_>>(), members());
    let arguments = ["metadata", "--offline", "--no-deps", "--format-version", "1"];
    let output = Command::new(env!("CARGO")).current_dir(root()).args(arguments).output().unwrap();
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    for row in crates.iter().filter(|row| row[3] != "any") {
        let package = if row[1] == "cli" { "stevedore".to_owned() } else { format!("stevedore-{}", row[0]) };
        let allowed = row[3].replace("shared", "types, storage, iceberg, server, status, proto");
        let manifest = packages.iter().find(|manifest| manifest["name"] == *package).unwrap();
        for dependency in
            manifest["dependencies"].as_array().unwrap().iter().filter(|one| one["kind"] != "dev")
        {
            let dependency = dependency["name"].as_str().unwrap();
            let Some(ours) = dependency.strip_prefix("stevedore-") else { continue };
            assert!(allowed.split(", ").any(|name| name == ours), "{package} may not depend on {dependency}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_state_machine_the_parser_and_the_decoders_build_without_servers_stores_and_iceberg() {
    for name in ["types", "state", "raft", "parser", "detect", "decode", "encode"] {
        let all = dependencies(&format!("stevedore-{name}"));
        assert!(all.contains("serde"), "{all:?}");
        for heavy in ["tonic", "iceberg", "axum", "reqwest", "rustls", "object_store", "datafusion"] {
            assert!(!all.contains(heavy), "stevedore-{name} depends on {heavy}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn only_the_worker_links_datafusion() {
    assert!(dependencies("stevedore-worker").contains("datafusion"));
    assert!(!dependencies("stevedore-files").contains("datafusion"));
    assert!(!dependencies("stevedore-coordinator").contains("datafusion"));
}

fn rust_files(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            rust_files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// Parses the paths at the start of `text`: one, or several in braces.
fn paths(text: &str) -> Vec<Vec<String>> {
    if let Some(group) = text.strip_prefix('{') {
        let (mut found, mut depth, mut start) = (Vec::new(), 0, 0);
        for (at, c) in group.char_indices() {
            match c {
                '{' => depth += 1,
                ',' | '}' if depth == 0 => {
                    found.extend(paths(group[start..at].trim_start()));
                    start = at + 1;
                    if c == '}' {
                        break;
                    }
                }
                '}' => depth -= 1,
                _ => {}
            }
        }
        return found;
    }
    let (name, rest) =
        text.split_at(text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len()));
    let below = rest.strip_prefix("::").map(paths).unwrap_or_default();
    match (name, below.as_slice()) {
        ("", _) => Vec::new(),
        (_, []) => vec![vec![name.to_owned()]],
        _ => below.into_iter().map(|path| [vec![name.to_owned()], path].concat()).collect(),
    }
}

/// The items of its own crate that a file refers to, as paths from the crate root. `module` is the file's own path.
fn named_in(module: &[String], text: &str) -> Vec<Vec<String>> {
    let code: Vec<&str> = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join("\n");
    let mut named = Vec::new();
    for (at, word) in code.match_indices("crate::").chain(code.match_indices("super::")) {
        let before = code[..at].chars().next_back().unwrap_or(' ');
        if before == ':' || before.is_alphanumeric() || before == '_' || before == '$' {
            continue;
        }
        let mut rest = &code[at..];
        let mut from = module;
        while let Some(after) = rest.strip_prefix("super::") {
            (rest, from) = (after, &from[..from.len().saturating_sub(1)]);
        }
        if word == "crate::" {
            (rest, from) = (&rest[word.len()..], &[]);
        }
        named.extend(paths(rest).into_iter().map(|path| [from.to_vec(), path].concat()));
    }
    named
}

/// Checks that the modules of a crate match the document, and that each imports only modules listed below it. This rules out
/// import cycles.
fn check_layers(directory: &str) {
    let source = root().join(directory).join("src");
    let heading = format!("### `{directory}`");
    let rows = table_in_document(&heading);
    let order: Vec<String> = rows.iter().flat_map(|row| row[0].split(", ")).map(str::to_owned).collect();
    // A module of the table is `name` or `group::name`.
    let index_of = |path: &[String]| {
        order.iter().position(|known| (1..=path.len()).any(|length| path[..length].join("::") == *known))
    };
    let mut files = Vec::new();
    rust_files(&source, &mut files);
    let mut found = BTreeSet::new();
    for file in &files {
        let inside = file.strip_prefix(&source).unwrap().with_extension("");
        let parts = inside.iter().map(|part| part.to_str().unwrap().to_owned());
        let module: Vec<String> = parts.filter(|part| part != "mod" && part != "lib").collect();
        let name = module.join("::");
        // A parent module may import all its children.
        if name.is_empty() || order.iter().any(|known| known.starts_with(&format!("{name}::"))) {
            continue;
        }
        let own =
            index_of(&module).unwrap_or_else(|| panic!("'{name}' is missing in the table below '{heading}'"));
        for path in named_in(&module, &std::fs::read_to_string(file).unwrap()) {
            if let Some(other) = index_of(&path) {
                assert!(other >= own, "{} imports {}, which is above it", file.display(), order[other]);
            }
        }
        found.insert(order[own].clone());
    }
    let known: BTreeSet<String> = order.iter().cloned().collect();
    assert_eq!(found, known, "the table below '{heading}' lists modules that do not exist");
}

#[test]
fn modules_of_the_coordinator_import_only_those_below_them() {
    for name in ["cluster", "tables", "jobs", "pipes", "admin", "bind"] {
        check_layers(&format!("coordinator/{name}"));
    }
}

#[test]
fn modules_of_the_engine_import_only_those_below_them() {
    check_layers("coordinator/engine");
}

#[test]
fn imports_are_found_however_they_are_written() {
    let module = ["engine", "names"].map(str::to_owned);
    let text = "use crate::{config, stores::{A, b::C}};\nuse super::{core::Engine, rows};\n// crate::api\nlet x = crate::peers::f();";
    let named: Vec<String> = named_in(&module, text).iter().map(|path| path.join("::")).collect();
    let expected =
        ["config", "stores::A", "stores::b::C", "peers::f", "engine::core::Engine", "engine::rows"];
    assert_eq!(named, expected);
}

#[test]
fn the_scheduler_and_commits_never_write_the_state() {
    for folder in ["jobs/src/scheduler", "jobs/src/maintenance", "tables/src"] {
        let mut files = Vec::new();
        rust_files(&root().join("coordinator").join(folder), &mut files);
        for file in files {
            let text = std::fs::read_to_string(&file).unwrap();
            for forbidden in ["WriteBatch", "stevedore_raft::"] {
                assert!(!text.contains(forbidden), "{} uses {forbidden}", file.display());
            }
        }
    }
}
