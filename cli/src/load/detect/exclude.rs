//! Builds the flags that an error suggests to skip files or archive members that do not fit the others.

use stevedore_sql::load::{FileReport, member_pattern};

use crate::load::hints::{shell_quoted, with_flags};
use crate::load::selection::Exclusions;
use crate::source::GLOB;

const MAX_FLAGS: usize = 10;

/// Flags that skip the `odd` files and none of the `kept` ones.
pub(super) fn flags(odd: &[&FileReport], kept: &[&FileReport]) -> String {
    if let Some(option) = member_pattern(odd, kept) {
        return with_flags(&option);
    }
    let matcher = |globs: &[String]| Exclusions::parse(globs).ok();
    let is_safe = |glob: &String| {
        matcher(std::slice::from_ref(glob))
            .is_some_and(|glob| !kept.iter().any(|file| glob.matches(file.base_name())))
    };
    let (mut globs, mut left) = (Vec::new(), odd.to_vec());
    while globs.len() < MAX_FLAGS
        && let Some(file) = left.pop()
    {
        let name = file.base_name();
        // Similar files may not have been examined yet.
        let by_extension = name.rsplit_once('.').map(|(_, extension)| format!("*.{}", escaped(extension)));
        let by_shape = escaped(name).replace(|c: char| c.is_ascii_digit(), "?");
        // An upload has `_` in place of special characters.
        let by_shape =
            if file.name.ends_with(&format!(".{name}")) { by_shape.replace('_', "?") } else { by_shape };
        globs.push(
            by_extension.into_iter().chain([by_shape]).find(is_safe).unwrap_or_else(|| escaped(&file.name)),
        );
        if let Some(matcher) = matcher(&globs) {
            left.retain(|file| !matcher.matches(file.base_name()));
        }
    }
    globs.iter().map(|glob| format!("--exclude {}", shell_quoted(glob))).collect::<Vec<_>>().join(" ")
}

fn escaped(name: &str) -> String {
    name.chars().map(|c| if GLOB.contains(&c) { format!("[{c}]") } else { c.to_string() }).collect()
}
