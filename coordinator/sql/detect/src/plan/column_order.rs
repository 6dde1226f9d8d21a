//! Finds files whose fields would be loaded, by position, into the wrong columns.

use std::collections::HashSet;

use stevedore_types::schema::Column;
use stevedore_types::{Error, Result, remedy};

use super::{MAX_FILES, Planner};
use crate::compare::mismatch;
use crate::{Detected, FileReport, Header, Messages, Source};

pub(super) async fn check(files: &Planner<'_>, detected: &Detected, known: &[Column]) -> Result<()> {
    let format = &detected.format;
    if !format.kind.is_delimited() || format.has_header() {
        return Ok(());
    }
    let titles = format.skipped_lines().parse::<u64>().ok().and_then(|lines| lines.checked_sub(1));
    if let Some(titles) = titles {
        let by_name = format.clone().without("SKIP_HEADER").or("SKIP_HEADER", &titles.to_string());
        let reports = files.sample(Some(&by_name.with_header(Header::Yes)), MAX_FILES).await?;
        check_skipped_headers(files, &with_several_fields(&reports), known).map_err(|error| {
            error.suggest(remedy!(
                "select fewer files or, to match columns by name, use `SKIP_HEADER = {} PARSE_HEADER = TRUE`",
                titles
            ))
        })?;
    }
    if format.has_option("PARSE_HEADER") {
        return Ok(());
    }
    check_first_rows(&with_several_fields(&detected.checked))
}

fn with_several_fields(files: &[FileReport]) -> Vec<&FileReport> {
    files.iter().filter(|file| file.first_record.len() > 1).collect()
}

fn normalized<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    names.into_iter().map(|name| name.trim().to_lowercase()).collect()
}

fn check_skipped_headers(messages: &dyn Messages, files: &[&FileReport], known: &[Column]) -> Result<()> {
    let Some(first) = files.first() else { return Ok(()) };
    let of_table = normalized(known.iter().map(|column| &column.name));
    let of_first = normalized(&first.first_record);
    let mut other = None;
    for file in files {
        let names = normalized(&file.first_record);
        for (expected, owner) in [(&of_table, "the table"), (&of_first, "the first file")] {
            let all: HashSet<&String> = expected.iter().collect();
            let is_misplaced = |&(at, name): &(usize, &String)| {
                !name.is_empty() && expected.get(at) != Some(name) && all.contains(name)
            };
            if let Some((_, name)) = names.iter().enumerate().find(is_misplaced) {
                return Err(Error::bad_data(format!(
                    "file '{}' has the column '{name}' at another position than {owner}",
                    file.name
                ))
                .diagnosed(mismatch(file, first)));
            }
        }
        if !names.iter().any(|name| of_first.contains(name)) {
            return Err(Error::bad_data(format!(
                "the files differ: the skipped headers of '{}' and '{}' share no column",
                first.name, file.name
            ))
            .diagnosed(mismatch(file, first)));
        }
        other = other.or((names != of_first).then_some(&file.name));
    }
    if let Some(other) = other {
        messages.note(&format!(
            "the skipped headers of '{}' and '{other}' differ; fields are loaded by position",
            first.name
        ));
    }
    Ok(())
}

/// Without names, the only evidence is a number and a text that have changed places.
fn check_first_rows(files: &[&FileReport]) -> Result<()> {
    let Some((first, others)) = files.split_first() else { return Ok(()) };
    let is_number = |field: &str| field.trim().parse::<f64>().is_ok();
    let has_text_for_number = |a: &FileReport, b: &FileReport| {
        a.first_record
            .iter()
            .zip(&b.first_record)
            .any(|(a, b)| is_number(a) && !is_number(b) && !["", "\\N"].contains(&b.trim()))
    };
    match others.iter().find(|file| has_text_for_number(first, file) && has_text_for_number(file, first)) {
        None => Ok(()),
        Some(file) => Err(Error::bad_data(format!(
            "the files differ: '{}' and '{}' have no header, and have numbers in different fields",
            first.name, file.name
        ))
        .diagnosed(mismatch(file, first))
        .suggest(remedy!(
            "load them separately or, if their columns are in the same order, use `PARSE_HEADER = FALSE`"
        ))),
    }
}
