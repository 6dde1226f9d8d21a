//! Draws exports, and plans and reads each table as `stevedore load` does. It must be right, or ask questions whose answers make it right.
//!
//! `STEVEDORE_DRAWS=20000` draws more exports, and `STEVEDORE_FIRST_SEED` others. With `--nocapture`, the shares are printed.

#![allow(clippy::unwrap_used)]

mod tables;
mod worker;
mod writer;

use std::collections::BTreeMap;

use futures::FutureExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use stevedore_detect::dialect::{ExportDialect, Notation, TableReports};
use stevedore_detect::plan::{self, Audience, Choice, Files, LoadRequest};
use stevedore_detect::{FileReport, FormatOptions, Header};
use stevedore_types::Error;
use stevedore_types::file_format::FormatKind;

use crate::tables::Table;
use crate::worker::File;
use crate::writer::Dialect;

const DRAWS: u64 = 300;
const MAX_QUESTIONS: usize = 4;
const MAX_SHOWN: usize = 20;

/// From the best to the worst.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// After this many answers.
    Right(usize),
    /// An error, or a question without the right answer.
    Stopped(String),
    SilentlyWrong(String),
}

impl Outcome {
    fn label(&self) -> String {
        match self {
            Self::Right(answers) => format!("right after {answers} answers"),
            Self::Stopped(_) => "stopped without the right answer".to_owned(),
            Self::SilentlyWrong(_) => "silently wrong".to_owned(),
        }
    }
}

fn examine(file: &File, options: &str) -> TableReports {
    let stated =
        (!options.is_empty()).then(|| FormatOptions::parse(options, Some(FormatKind::Csv)).unwrap().unwrap());
    let row = file.infer_format(stated.as_ref().map(FormatOptions::shown).as_deref());
    TableReports { files: row.into_iter().map(|row| FileReport::parse(row).unwrap()).collect(), stated }
}

/// Follows both answers to each question, as the flags of that table alone.
fn load(table: &Table, file: &File, export: &ExportDialect, answers: &[String]) -> Outcome {
    let (headers, options): (Vec<&str>, Vec<&str>) =
        answers.iter().map(String::as_str).partition(|answer| answer.starts_with("PARSE_HEADER"));
    let mut request = LoadRequest {
        audience: Audience::Cli,
        new_table: true,
        format_options: format!("{} {}", file.stated_options, options.join(" ")).trim().to_owned(),
        header: match headers.last() {
            None => Header::Auto,
            Some(answer) if answer.to_uppercase().ends_with("TRUE") => Header::Yes,
            Some(_) => Header::No,
        },
        ..LoadRequest::new(Files { location: "@export/".to_owned(), choice: Choice::All }, "t".to_owned())
    };
    let settled = export.settle(&examine(file, &request.format_options)).apply(&mut request);
    let answer = |error: &Error, offered: Vec<Option<String>>| {
        let offered = offered.into_iter().flatten().filter(|_| answers.len() < MAX_QUESTIONS);
        let outcomes: Vec<Outcome> =
            offered.map(|answer| load(table, file, export, &[answers, &[answer]].concat())).collect();
        match (outcomes.iter().min(), outcomes.last()) {
            (Some(right @ Outcome::Right(_)), _) => right.clone(),
            (_, Some(Outcome::Stopped(then) | Outcome::SilentlyWrong(then))) => {
                Outcome::Stopped(format!("{}; then: {then}", error.message()))
            }
            _ => Outcome::Stopped(format!("{error}, after {answers:?}")),
        }
    };
    let mut plan = match plan::plan(file, &request).now_or_never().unwrap() {
        Ok(plan) => plan,
        Err(error) => return answer(&error, vec![error.diagnostic().and_then(|found| found.option.clone())]),
    };
    if let Err(error) = plan.check_with(&settled) {
        let question = plan.question().unwrap();
        return answer(&error, vec![question.confirmation, question.note.diagnostic.option.clone()]);
    }
    let format = plan.format.shown();
    match file.read(&plan.format) {
        Ok(loaded) if loaded == *table => Outcome::Right(answers.len()),
        Ok(loaded) => Outcome::SilentlyWrong(format!("{format}: {}", table.difference(&loaded))),
        Err(error) => Outcome::Stopped(format!("{format}: {error}")),
    }
}

/// Returns the outcome of each table, with its file.
fn run(seed: u64) -> Vec<(Outcome, File)> {
    let random = &mut StdRng::seed_from_u64(seed);
    let dialect = Dialect::draw(random);
    let mut tables: Vec<(Table, File)> = Vec::new();
    for _ in 0..random.random_range(1..=5) {
        let table = Table::draw(random, &dialect);
        let file = File {
            bytes: dialect.write(random, &table),
            block_bytes: random.random_range(1..2000),
            stated_options: dialect.stated_options(),
        };
        tables.push((table, file));
    }
    let mut reports: Vec<TableReports> =
        tables.iter().map(|(_, file)| examine(file, &file.stated_options)).collect();
    if dialect.delimiter != "," && random.random_bool(0.1) {
        let description = b"file,position,name\nparts,1,code\nparts,2,label\n";
        let file =
            File { bytes: description.to_vec(), block_bytes: 1, stated_options: dialect.stated_options() };
        reports.push(examine(&file, &file.stated_options));
    }
    let export = ExportDialect::of(&reports, Notation::OfExport);
    tables.into_iter().map(|(table, file)| (load(&table, &file, &export, &[]), file)).collect()
}

#[test]
fn each_table_is_right_or_asks_a_question_with_the_right_answer() {
    let number = |name: &str| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    let first = number("STEVEDORE_FIRST_SEED").unwrap_or(0);
    let (mut of_tables, mut of_exports) = (BTreeMap::new(), BTreeMap::new());
    let mut failures = Vec::new();
    for seed in first..first + number("STEVEDORE_DRAWS").unwrap_or(DRAWS) {
        let outcomes = run(seed);
        let worst = outcomes.iter().map(|(outcome, _)| outcome).max().unwrap();
        *of_exports.entry(worst.label()).or_insert(0) += 1;
        for (outcome, file) in outcomes {
            *of_tables.entry(outcome.label()).or_insert(0) += 1;
            if !matches!(outcome, Outcome::Right(_)) {
                let start: String = encoding_rs::UTF_8.decode(&file.bytes).0.chars().take(240).collect();
                failures.push(format!(
                    "seed {seed}: {}\n    {start:?}",
                    format!("{outcome:?}").replace("\\\\", "\\")
                ));
            }
        }
    }
    println!("exports: {of_exports:#?}\ntables: {of_tables:#?}");
    assert!(failures.is_empty(), "{}", failures[..failures.len().min(MAX_SHOWN)].join("\n"));
}
