//! Runs each script in `slt/` as a test: `slt/copy/on_error.slt` is `sql::copy::on_error`.
//!
//! The ignored tests `sql::s3::…` and `sql::azure::…` repeat scripts on those stores. The latter need Azurite, so
//! `python/test_azblob.py` runs them.

#![allow(clippy::unwrap_used)]

use std::path::{Path, PathBuf};

use sqllogictest::harness::{Arguments, Trial, run};
use stevedore_integration_tests::script::{Store, run_file};

/// The directories whose scripts also run on object stores.
const ABOUT_FILES: [&str; 4] = ["copy", "errors", "stages", "unload"];

fn sorted_entries(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = directory.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

fn trial(name: String, script: &Path, store: Store) -> Trial {
    let script = script.to_owned();
    let test = Trial::test(name, move || {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        runtime.enable_all().thread_stack_size(stevedore_files::THREAD_STACK_BYTES);
        let failures = runtime.build()?.block_on(run_file(&script, store));
        if failures.is_empty() { Ok(()) } else { Err(failures.join("\n\n").into()) }
    });
    test.with_ignored_flag(store != Store::Fs)
}

/// Takes the name filters out of the command line, because the harness accepts only one.
fn arguments_and_filters() -> (Arguments, Vec<String>) {
    const TAKE_A_VALUE: [&str; 6] = ["--color", "--format", "--logfile", "--skip", "--test-threads", "-Z"];
    let mut options: Vec<String> = Vec::new();
    let mut filters = Vec::new();
    for argument in std::env::args() {
        if argument.starts_with('-')
            || options.last().is_none_or(|last| TAKE_A_VALUE.contains(&last.as_str()))
        {
            options.push(argument);
        } else {
            filters.push(argument);
        }
    }
    (Arguments::from_iter(options), filters)
}

fn main() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("slt");
    let mut trials = Vec::new();
    for directory in sorted_entries(&root).iter().filter(|path| path.is_dir()) {
        let subject = directory.file_name().unwrap().to_str().unwrap();
        for script in sorted_entries(directory).iter().filter(|path| path.extension() == Some("slt".as_ref()))
        {
            let name = format!("{subject}::{}", script.file_stem().unwrap().display());
            trials.push(trial(format!("sql::{name}"), script, Store::Fs));
            let text = std::fs::read_to_string(script).unwrap();
            for (prefix, store) in [("s3", Store::S3), ("azure", Store::Azure)] {
                if ABOUT_FILES.contains(&subject) && store.can_run(&text) {
                    trials.push(trial(format!("sql::{prefix}::{name}"), script, store));
                }
            }
        }
    }
    let (arguments, filters) = arguments_and_filters();
    let matches =
        |name: &str, filter: &str| if arguments.exact { name == filter } else { name.contains(filter) };
    trials.retain(|trial| filters.is_empty() || filters.iter().any(|filter| matches(trial.name(), filter)));
    run(&arguments, trials).exit();
}
