//! Suggests how to skip the files or archive members that do not fit the others.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_types::diagnostic::Remedy;
use stevedore_types::quote::{glob, shell_word};
use stevedore_types::remedy;

use super::files::{escaped, extension, file_type};
use super::{Choice, Files, Listing};
use crate::{FileReport, member_pattern, name_patterns};

const MAX_FLAGS: usize = 10;
/// A longer pattern is of no use in a hint.
const MAX_HINTED_PATTERN: usize = 500;

pub(super) fn for_sql(files: &Files, listing: &Listing, odd: &[&FileReport], kept: &[&FileReport]) -> String {
    if let Some(option) = member_pattern(odd, kept) {
        return format!("the format option {option}");
    }
    let (_, prefix) = files.stage_and_prefix();
    match pattern_without(files, listing, &names_below(prefix, odd), &names_below(prefix, kept)) {
        Some(pattern) if (1..=MAX_HINTED_PATTERN).contains(&pattern.len()) => {
            format!("a pattern such as {pattern}")
        }
        _ => "a pattern".to_owned(),
    }
}

fn names_below<'f>(prefix: &str, files: &[&'f FileReport]) -> Vec<&'f str> {
    files.iter().filter_map(|file| file.name.split("!/").next()?.strip_prefix(prefix)).collect()
}

/// A pattern for the files of the commonest type among the `kept` ones. Names are relative to the directory.
fn pattern_without(files: &Files, listing: &Listing, odd: &[&str], kept: &[&str]) -> Option<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    kept.iter().for_each(|name| *counts.entry(file_type(name)).or_default() += 1);
    let (chosen, _) = counts.into_iter().rev().max_by_key(|(_, count)| *count)?;
    let names = listing.files.iter().filter_map(|(path, _)| path.strip_prefix(files.stage_and_prefix().1));
    let names: Vec<&str> = names.filter(|name| file_type(name) == chosen && !odd.contains(name)).collect();
    let extensions: BTreeSet<&str> = names.iter().map(|name| extension(name)).collect();
    // An extension could select files that the current pattern excludes.
    if files.choice == Choice::All && !odd.iter().any(|name| extensions.iter().any(|end| name.ends_with(end)))
    {
        let patterns: Vec<String> = extensions.into_iter().map(|end| format!(".*{}", escaped(end))).collect();
        return Some(patterns.join("|"));
    }
    name_patterns(odd, &names)
}

pub(super) fn for_cli(odd: &[&FileReport], kept: &[&FileReport]) -> Remedy {
    remedy!("a glob, or add `{}`", member_pattern(odd, kept).unwrap_or_else(|| exclude_flags(odd, kept)))
}

fn exclude_flags(odd: &[&FileReport], kept: &[&FileReport]) -> String {
    let (mut flags, mut left) = (Vec::new(), odd.to_vec());
    while flags.len() < MAX_FLAGS
        && let Some(file) = left.pop()
    {
        let name = file.base_name();
        // An upload has `_` in place of special characters.
        let is_upload = file.name.ends_with(&format!(".{name}"));
        let is_wild = |c: char| c.is_ascii_digit() || is_upload && c == '_';
        let has_shape = |other: &&FileReport| {
            let other = other.base_name();
            name.chars().count() == other.chars().count()
                && name.chars().zip(other.chars()).all(|(a, b)| a == b || is_wild(a))
        };
        let ending = name.rfind('.').map(|dot| &name[dot..]);
        // Similar files may not have been examined yet.
        let pattern =
            match ending.filter(|ending| !kept.iter().any(|file| file.base_name().ends_with(ending))) {
                Some(ending) => {
                    left.retain(|file| !file.base_name().ends_with(ending));
                    format!("*{}", glob(ending))
                }
                None if !kept.iter().any(has_shape) => {
                    left.retain(|file| !has_shape(file));
                    glob(name).replace(is_wild, "?")
                }
                None => glob(if is_upload { name } else { &file.name }),
            };
        flags.push(format!("--exclude {}", shell_word(&pattern)));
    }
    flags.join(" ")
}
