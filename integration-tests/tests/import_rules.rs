//! Holds the import rules of `docs/architecture.md`: which crates may see which, and which modules of the coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_path_buf()
}

/// Crate → our crates among its normal dependencies, read from the manifests.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let folders = [
        "proto",
        "common",
        "common/status",
        "common/walk",
        "coordinator",
        "coordinator/state",
        "coordinator/raft",
        "coordinator/sql",
        "worker",
        "worker/decode",
        "worker/encode",
        "cli",
    ];
    folders
        .iter()
        .map(|folder| {
            let text = std::fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap();
            let mut section = "";
            let mut name = String::new();
            let mut ours = BTreeSet::new();
            for line in text.lines() {
                if line.starts_with('[') {
                    section = line;
                } else if section == "[package]" && line.starts_with("name = ") {
                    name = line.trim_start_matches("name = ").trim_matches('"').to_owned();
                } else if section == "[dependencies]" && line.starts_with("stevedore") {
                    ours.insert(line.split(['.', ' ']).next().unwrap().to_owned());
                }
            }
            (name, ours)
        })
        .collect()
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[test]
fn crates_import_only_what_the_architecture_allows() {
    let allowed = BTreeMap::from([
        ("stevedore-proto", set(&[])),
        ("stevedore-common", set(&[])),
        ("stevedore-status", set(&["stevedore-common", "stevedore-proto"])),
        ("stevedore-state", set(&["stevedore-common"])),
        ("stevedore-raft", set(&["stevedore-common", "stevedore-state"])),
        ("stevedore-walk", set(&[])),
        ("stevedore-sql", set(&["stevedore-common", "stevedore-walk"])),
        (
            "stevedore-coordinator",
            set(&[
                "stevedore-common",
                "stevedore-proto",
                "stevedore-status",
                "stevedore-state",
                "stevedore-raft",
                "stevedore-sql",
            ]),
        ),
        ("stevedore-decode", set(&["stevedore-common"])),
        ("stevedore-encode", set(&["stevedore-common", "stevedore-decode"])),
        (
            "stevedore-worker",
            set(&[
                "stevedore-common",
                "stevedore-proto",
                "stevedore-status",
                "stevedore-decode",
                "stevedore-encode",
                "stevedore-walk",
            ]),
        ),
        (
            "stevedore",
            set(&[
                "stevedore-common",
                "stevedore-proto",
                "stevedore-status",
                "stevedore-coordinator",
                "stevedore-worker",
                "stevedore-sql",
            ]),
        ),
    ]);
    for (name, ours) in dependencies() {
        let allowed = &allowed[name.as_str()];
        let extra: Vec<_> = ours.difference(allowed).collect();
        assert!(extra.is_empty(), "{name} may not depend on {extra:?}");
    }
}

#[test]
fn the_control_plane_and_the_decoders_do_not_link_datafusion() {
    for folder in [
        "common",
        "common/status",
        "common/walk",
        "coordinator",
        "coordinator/state",
        "coordinator/raft",
        "coordinator/sql",
        "worker/decode",
        "worker/encode",
    ] {
        let text = std::fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap();
        assert!(!text.contains("datafusion"), "{folder} must not link DataFusion");
    }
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

/// The modules in the first table behind a heading of `docs/architecture.md`, from the top down.
fn modules_in_document(heading: &str) -> Vec<String> {
    let text = std::fs::read_to_string(root().join("docs/architecture.md")).unwrap();
    let lines = text.lines().skip_while(|line| *line != heading).skip_while(|line| !line.starts_with('|'));
    let rows = lines.skip(2).take_while(|line| line.starts_with('|'));
    let modules = rows.flat_map(|row| {
        let names = row.split('|').nth(1).unwrap_or_default();
        names.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>()
    });
    modules.collect()
}

/// The paths that begin here: one, or several in braces.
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

/// What a file names of its own crate, as paths from the crate's root. `module` is the file's own path.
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

/// Checks that the modules in `folder` are those of the document, and that each imports only modules that stand below
/// it there. So no two can import each other.
fn check_layers(folder: &str, heading: &str) {
    let source = root().join("coordinator/src");
    let order = modules_in_document(heading);
    let place = |module: &str| order.iter().position(|known| known == module);
    let above: Vec<String> = folder.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect();
    let mut files = Vec::new();
    rust_files(&source.join(folder), &mut files);
    let mut found = BTreeSet::new();
    for file in &files {
        let inside = file.strip_prefix(&source).unwrap().with_extension("");
        let mut module: Vec<String> = inside
            .iter()
            .map(|part| part.to_str().unwrap().to_owned())
            .filter(|part| part != "mod")
            .collect();
        if module.first().is_some_and(|part| part == "lib") {
            module.clear();
        }
        // The module that holds the others may import all of them.
        let Some(name) = module.get(above.len()).cloned() else { continue };
        let own =
            place(&name).unwrap_or_else(|| panic!("'{name}' is missing in the table behind '{heading}'"));
        for path in named_in(&module, &std::fs::read_to_string(file).unwrap()) {
            let Some(other) = path.strip_prefix(above.as_slice()).and_then(|path| path.first()) else {
                continue;
            };
            let Some(place) = place(other).filter(|place| *place != own) else { continue };
            assert!(place > own, "{} imports {other}, which stands above {name}", file.display());
        }
        found.insert(name);
    }
    let known: BTreeSet<String> = order.iter().cloned().collect();
    assert_eq!(found, known, "the table behind '{heading}' names others than there are in {folder}");
}

#[test]
fn modules_of_the_coordinator_import_only_those_below_them() {
    check_layers("", "### Modules of the coordinator");
}

#[test]
fn modules_of_the_engine_import_only_those_below_them() {
    check_layers("engine", "### Modules of the engine");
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
fn scheduler_and_committer_never_write_the_state() {
    for folder in ["scheduler", "committer"] {
        let mut files = Vec::new();
        rust_files(&root().join("coordinator/src").join(folder), &mut files);
        for file in files {
            let text = std::fs::read_to_string(&file).unwrap();
            for forbidden in ["WriteBatch", "stevedore_raft::"] {
                assert!(!text.contains(forbidden), "{} uses {forbidden}", file.display());
            }
        }
    }
}
