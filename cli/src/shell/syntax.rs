//! `help <statement>`: prints the syntax blocks of the manual, which are compiled in.

macro_rules! pages {
    ($($page:literal),* $(,)?) => {
        &[$((concat!("docs/", $page, ".md"), include_str!(concat!("../../../docs/", $page, ".md")))),*]
    };
}

const PAGES: &[(&str, &str)] = pages![
    "guide/copy-into",
    "guide/accounts",
    "guide/alerts",
    "guide/connections",
    "guide/contracts",
    "guide/corrections",
    "guide/definitions",
    "guide/event-sources",
    "guide/external-catalogs",
    "guide/file-formats",
    "guide/fixes",
    "guide/iceberg-catalog",
    "guide/jobs-and-flight-sql",
    "guide/keyed-tables",
    "guide/pipes",
    "guide/problems",
    "guide/queries-and-preview",
    "guide/settings",
    "guide/stages",
    "guide/streams",
    "guide/tables",
    "guide/dml",
    "guide/maintenance",
    "guide/tasks",
    "guide/procedures",
    "guide/transactions",
    "guide/unload",
    "guide/views",
    "operator/cluster",
];

/// The syntax of the statements that begin with `topic`, or else of those that have it among their keywords.
pub(super) fn help(topic: &str) -> Option<String> {
    let topic = topic.to_uppercase();
    let topic: Vec<&str> = topic.split_whitespace().collect();
    let begins = |keywords: &[&str]| {
        keywords.first() == topic.first() && topic.iter().all(|word| keywords.contains(word))
    };
    let mentions = |keywords: &[&str]| {
        topic.iter().all(|word| {
            keywords.iter().any(|keyword| keyword.strip_suffix('S') == Some(word) || keyword == word)
        })
    };
    blocks_with(begins).or_else(|| blocks_with(mentions))
}

/// The blocks in which the first line of a statement matches, with the page that explains them.
fn blocks_with(matches: impl Fn(&[&str]) -> bool) -> Option<String> {
    let is_match = |line: &str| {
        let keywords =
            line.split(|c: char| !c.is_ascii_alphabetic() && c != '_').filter(|word| !word.is_empty());
        !line.starts_with(' ') && matches(&keywords.collect::<Vec<_>>())
    };
    let mut sections = Vec::new();
    for (path, page) in PAGES {
        let blocks =
            page.split("```text syntax\n").skip(1).filter_map(|rest| Some(rest.split_once("```")?.0));
        let blocks: Vec<&str> = blocks.filter(|block| block.lines().any(is_match)).collect();
        if !blocks.is_empty() {
            sections.push(format!("{}\nSee {path}\n", blocks.join("\n")));
        }
    }
    (!sections.is_empty()).then(|| sections.join("\n"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_statement_is_found_by_its_first_words_or_by_its_object() {
        let copy = help("copy").unwrap();
        assert!(
            copy.starts_with("COPY INTO")
                && copy.contains("ON_ERROR")
                && copy.contains("docs/guide/unload.md"),
            "{copy}"
        );
        let create = help("Create  Stage").unwrap();
        assert!(create.contains("COPY_OPTIONS") && !create.contains("ALTER STAGE"), "{create}");
        assert!(help("stage").unwrap().contains("ALTER STAGE"));
        assert_eq!(help("me"), None);
    }

    #[test]
    fn every_page_with_a_syntax_block_is_included() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for directory in ["docs/guide", "docs/operator"] {
            for entry in std::fs::read_dir(root.join(directory)).unwrap().map(Result::unwrap) {
                let path = format!("{directory}/{}", entry.file_name().display());
                let has_syntax = std::fs::read_to_string(entry.path()).unwrap().contains("```text syntax");
                assert_eq!(PAGES.iter().any(|(known, _)| *known == path), has_syntax, "{path}");
            }
        }
    }
}
