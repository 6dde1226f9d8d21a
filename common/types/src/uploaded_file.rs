//! The path under which `stevedore load` uploads a local file to the user's stage.
//!
//! It is `stevedore-load/[name=value/…]<hash of the local path>.<hash of the content>.<file name>`. Ledgers of released
//! versions hold such paths, so the format never changes.

use std::fmt::Write as _;

use sha2::{Digest, Sha256};

/// The directory for uploads in the user's stage.
pub const UPLOAD_FOLDER: &str = "stevedore-load/";

/// Takes the place of the local path for standard input without a name.
pub const UNNAMED_INPUT: &str = "-/stdin";

/// The longest part of a file's name that is kept, in bytes.
const MAX_NAME_BYTES: usize = 150;

fn is_plain(c: char) -> bool {
    !c.is_control() && !matches!(c, '\\' | '%' | '/')
}

/// The prefix that all uploads of a local file share, whatever their content. It keeps Hive partition directories.
pub fn upload_prefix(local_path: &str) -> String {
    let folder = local_path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let mut prefix = UPLOAD_FOLDER.to_owned();
    for part in folder.split('/').filter(|part| part.contains('=') && part.chars().all(is_plain)) {
        let _ = write!(prefix, "{part}/");
    }
    let _ = write!(prefix, "{}.", hex::encode(&Sha256::digest(local_path)[..8]));
    prefix
}

/// The path of the upload of a local file with this content.
pub fn upload_path(local_path: &str, sha256: &[u8]) -> String {
    let content = hex::encode(&sha256[..sha256.len().min(16)]);
    format!("{}{content}.{}", upload_prefix(local_path), name_in_upload(local_path))
}

/// The end of the [`upload_path`].
pub fn name_in_upload(local_path: &str) -> String {
    let name = local_path.rsplit('/').next().unwrap_or(local_path);
    let name: String = name.chars().map(|c| if is_plain(c) { c } else { '_' }).collect();
    // The end is kept, since it has the extensions.
    let cut = name.char_indices().map(|(at, _)| at).find(|at| name.len() - at <= MAX_NAME_BYTES).unwrap_or(0);
    name[cut..].to_owned()
}

/// Splits the path of an upload into its [`upload_prefix`] and the local file's name. Returns `None` for any other path.
pub fn split_upload_path(path: &str) -> Option<(&str, &str)> {
    let last = path.strip_prefix(UPLOAD_FOLDER)?.rsplit('/').next()?;
    let (of_path, rest) = last.split_once('.')?;
    let (of_content, name) = rest.split_once('.')?;
    (of_path.len() == 16 && of_content.len() == 32).then(|| (&path[..path.len() - rest.len()], name))
}

/// What the path of an upload keeps of the local path: the Hive partition directories and the file's name.
pub fn local_part_of_upload(path: &str) -> Option<String> {
    let (prefix, name) = split_upload_path(path)?;
    Some(format!("{}{name}", &prefix[UPLOAD_FOLDER.len()..prefix.rfind('/')? + 1]))
}

/// The name by which a keyed table orders an upload.
pub fn order_name_of_upload(path: &str) -> Option<String> {
    let local = local_part_of_upload(path)?;
    let Some((file, frame)) = local.split_once(FRAME_SEPARATOR) else { return Some(local) };
    let file: String = file.chars().map(original_of).collect();
    Some(format!("{file}{FRAME_SEPARATOR}{frame}"))
}

/// Joins the name of a loaded file and that of a data frame that directly follows it. `~` sorts after the characters of plain
/// names.
pub const FRAME_SEPARATOR: &str = "~frame-";

/// Characters that the name of an upload cannot have, and what stands for them before [`FRAME_SEPARATOR`].
const SUBSTITUTES: [(char, char); 3] = [('/', '\u{2215}'), ('%', '\u{2052}'), ('\\', '\u{2216}')];

/// The character as it must be written before [`FRAME_SEPARATOR`].
pub fn substitute_for(letter: char) -> char {
    SUBSTITUTES.iter().find(|(original, _)| *original == letter).map_or(letter, |(_, substitute)| *substitute)
}

fn original_of(letter: char) -> char {
    SUBSTITUTES.iter().find(|(_, substitute)| *substitute == letter).map_or(letter, |(original, _)| *original)
}

/// The hash of the content in the path of an upload.
pub fn content_of_upload(path: &str) -> Option<&str> {
    let (prefix, _) = split_upload_path(path)?;
    path[prefix.len()..].split('.').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(local_path: &str, content: &[u8]) -> String {
        upload_path(local_path, &Sha256::digest(content))
    }

    #[test]
    fn the_format_is_that_of_released_versions() {
        assert_eq!(
            path("/data/my.csv", b"1"),
            "stevedore-load/c1df160ddec93e68.6b86b273ff34fce19d6b804eff5a3f57.my.csv"
        );
    }

    #[test]
    fn the_local_part_has_no_hashes() {
        let local = |local_path| local_part_of_upload(&path(local_path, b"1"));
        assert_eq!(local("/d/a.b.csv").as_deref(), Some("a.b.csv"));
        assert_eq!(local("/d/day=1/x/a.csv").as_deref(), Some("day=1/a.csv"));
        assert_eq!(local_part_of_upload("day=1/a.csv"), None);
    }

    #[test]
    fn an_upload_is_named_by_its_local_path_and_its_content() {
        let first = path("/data/my.csv", b"1");
        assert!(path("/data/my.csv", b"2").starts_with(&upload_prefix("/data/my.csv")));
        assert_ne!(first, path("/data/my.csv", b"2"));
        assert_ne!(first, path("/other/my.csv", b"1"));
        assert!(path("/d/year=2024/x/m=1/a\\b\n.csv", b"1").starts_with("stevedore-load/year=2024/m=1/"));
        assert!(path("/d/a\\b\n.csv", b"1").ends_with(".a_b_.csv"));
        assert!(path(&format!("/d/{}.csv.gz", "é".repeat(120)), b"1").ends_with("é.csv.gz"));
    }
}
