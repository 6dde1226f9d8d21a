//! What a lower-case path says about a file's format.

use super::Compression;

/// Splits a file name into its stem and its extension, without a codec's extension.
pub fn stem_and_extension(path: &str) -> (&str, &str) {
    let name = path.rsplit('/').next().unwrap_or_default();
    let name = match name.rsplit_once('.') {
        Some((rest, extension)) if Compression::of_extension(extension) != Compression::None => rest,
        _ => name,
    };
    name.rsplit_once('.').unwrap_or((name, ""))
}

pub fn is_tar_name(path: &str) -> bool {
    stem_and_extension(path).1 == "tar" || path.ends_with(".tgz")
}

pub fn is_archive_name(path: &str) -> bool {
    path.ends_with(".zip") || is_tar_name(path)
}
