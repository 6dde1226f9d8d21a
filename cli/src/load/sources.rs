//! Resolves the arguments of a load to local files, a location that the server reads, or standard input.
//!
//! Takes the arguments from the shell, which may have expanded globs. Returns one [`StageFiles`], because a load is one COPY
//! INTO from one location. Never treats an existing path as a glob, and never drops an argument.

use std::path::{Path, PathBuf};

use stevedore_detect::plan::{Choice, Files, MAX_NAMES, MAX_PATTERN};
use stevedore_proto::v1;
use stevedore_storage::FileTally;
use stevedore_types::{Error, Result};

use crate::local_files::{LocalFile, find_data};
use crate::source::{FileSource, GLOB, split};

/// Number of local files that are compared with the server's view of them.
const COMPARED: usize = 8;

/// Where the files are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Sources {
    /// Standard input.
    Input,
    /// On this machine.
    Local(LocalSources),
    /// Visible only to the server: a URL, or a local path that does not exist on this machine.
    Server(StageFiles),
    /// In the stage of this name. The URL is empty.
    Stage(String, StageFiles),
}

/// Files under a URL that is valid for a stage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StageFiles {
    pub(super) url: String,
    /// The literal path prefix under the URL, which may be empty.
    pub(super) path: String,
    pub(super) choice: Choice,
    /// The path under the URL as the user wrote it. Set if it was parsed as a glob but may be a literal name.
    pub(super) spelled: Option<String>,
}

/// Arguments that refer to local files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LocalSources {
    sources: Vec<FileSource>,
    /// The same files, for a server on this machine.
    pub(super) target: StageFiles,
    /// A sample of the files.
    pub(super) sample: Vec<LocalFile>,
    /// The files of a batch of `--watch`, which has no `sources`.
    settled: Vec<LocalFile>,
}

impl Sources {
    /// Parses the arguments and looks up the local files that they match.
    ///
    /// # Errors
    /// Invalid input for mixed kinds of sources or an unclosed glob; resource exhausted for more names than fit in a statement;
    /// not found if one of several local arguments matches nothing.
    pub(super) fn parse(arguments: &[String], current: &Path) -> Result<Self> {
        // A local file may have such a name too.
        let is_local = |argument: &str| {
            FileSource::parse(argument, current)
                .and_then(|source| find_data(&source, 1, &mut FileTally::default()))
                .is_ok_and(|files| !files.is_empty())
        };
        if let Some(stage) =
            arguments.iter().find(|argument| argument.starts_with('@') && !is_local(argument))
        {
            if arguments.len() > 1 {
                return Err(Error::invalid(format!(
                    "the stage '{stage}' cannot be combined with other files"
                ))
                .hint("use one glob, such as '@landing/{a,b}.csv'"));
            }
            return in_stage(stage);
        }
        let (urls, local): (Vec<&String>, Vec<&String>) =
            arguments.iter().partition(|argument| argument.contains("://"));
        match (local.as_slice(), urls.as_slice()) {
            ([input], []) if *input == "-" => return Ok(Self::Input),
            (local, _) if arguments.len() > 1 && local.iter().any(|argument| *argument == "-") => {
                return Err(Error::invalid("standard input (-) cannot be combined with other files")
                    .hint("load the other files with a separate command"));
            }
            ([file, ..], [url, ..]) => {
                return Err(Error::invalid(format!(
                    "'{file}' is a local path and '{url}' is a URL, but a load reads from only one location"
                ))
                .hint("load them with separate commands"));
            }
            _ => {}
        }
        let sources = arguments.iter().map(|argument| FileSource::parse(argument, current));
        let sources = sources.collect::<Result<Vec<_>>>()?;
        if !urls.is_empty() {
            return Ok(Self::Server(together(&sources, arguments)?));
        }
        LocalSources::of(sources, arguments)
    }
}

impl LocalSources {
    pub(super) fn of(sources: Vec<FileSource>, arguments: &[String]) -> Result<Sources> {
        if let ([source], [argument]) = (sources.as_slice(), arguments) {
            let target = target_of(source, Some(argument));
            let file = source.local.as_ref().map(|folder| folder.join(&source.path));
            let is_here = match source.pattern.as_deref() {
                Some("") => file.is_some_and(|file| file.exists()),
                _ => source.local.as_ref().is_some_and(|folder| folder.is_dir()),
            };
            let sample =
                if is_here { find_data(source, COMPARED, &mut FileTally::default())? } else { Vec::new() };
            // A path that does not exist here may exist on the server's machine.
            return Ok(match sample.is_empty() {
                true => Sources::Server(target),
                false => Sources::Local(Self { sources, target, sample, settled: Vec::new() }),
            });
        }
        let (mut files, mut unfinished) = (Vec::new(), FileTally::default());
        for (source, argument) in sources.iter().zip(arguments) {
            let found = find_data(source, usize::MAX, &mut unfinished)
                .map_err(|error| error.context(format!("argument '{argument}'")))?;
            if found.is_empty() {
                return Err(Error::not_found(format!("no file matches '{argument}'")));
            }
            files.extend(found);
        }
        note_unfinished(&unfinished);
        files.sort();
        files.dedup();
        let paths = files.iter().map(|file| text_of(&file.path)).collect::<Result<Vec<_>>>()?;
        let (folder, names) = below_one_folder(&paths);
        let target = StageFiles {
            url: format!("fs://{folder}"),
            path: String::new(),
            choice: named(names, "quote the glob, or specify the directory")?,
            spelled: None,
        };
        let sample = sample_of(&files);
        Ok(Sources::Local(Self { sources, target, sample, settled: Vec::new() }))
    }

    /// Some files of a watched source. Their names, and so their partition columns, are those of a load of the whole source.
    pub(super) fn of_settled(source: &FileSource, files: &[LocalFile]) -> Result<Self> {
        let folder = source.local.clone().unwrap_or_default();
        let names = files.iter().map(|file| text_of(file.path.strip_prefix(&folder).unwrap_or(&file.path)));
        let choice = named(names.collect::<Result<_>>()?, "use shorter names")?;
        let target = StageFiles { url: source.url.clone(), path: String::new(), choice, spelled: None };
        Ok(Self { sources: Vec::new(), target, sample: sample_of(files), settled: files.to_vec() })
    }

    /// Lists all the files, sorted by path.
    pub(super) fn files(&self) -> Result<Vec<LocalFile>> {
        let (mut files, mut unfinished) = (self.settled.clone(), FileTally::default());
        for source in &self.sources {
            files.extend(find_data(source, usize::MAX, &mut unfinished)?);
        }
        // Several arguments were listed when they were parsed.
        if self.sources.len() == 1 {
            note_unfinished(&unfinished);
        }
        files.sort();
        files.dedup();
        Ok(files)
    }
}

/// Parses `@stage[/path]`, where the path is a file, a directory with a trailing slash, or a glob.
fn in_stage(argument: &str) -> Result<Sources> {
    let whole = Files { location: argument.to_owned(), choice: Choice::All };
    let (stage, path) = whole.stage_and_prefix();
    if stage.is_empty() {
        return Err(
            Error::invalid(format!("'{argument}' has no stage name")).hint("for example: @landing/2024/")
        );
    }
    let (folder, name, pattern) = split(path)?;
    let source = FileSource { url: String::new(), path: folder + &name, pattern, local: None };
    Ok(Sources::Stage(stage.to_owned(), target_of(&source, Some(path))))
}

/// `stage` is a SQL name.
pub(super) fn stage_path(stage: &str, path: &str) -> v1::StagePath {
    let quoted = stage.strip_circumfix('"', '"');
    let stage = quoted.map_or_else(|| stage.to_lowercase(), |name| name.replace("\"\"", "\""));
    v1::StagePath { stage, path: path.to_owned() }
}

fn note_unfinished(files: &FileTally) {
    if let Some(note) =
        files.note("skipped because of a temporary name (name a file to load it)", str::to_owned)
    {
        super::print_note(&note);
    }
}

fn sample_of(files: &[LocalFile]) -> Vec<LocalFile> {
    files.iter().step_by(files.len().div_ceil(COMPARED).max(1)).cloned().collect()
}

/// Returns the existing local directories that the arguments refer to.
pub(super) fn folders(arguments: &[String], current: &Path) -> Result<Vec<PathBuf>> {
    let mut folders = Vec::new();
    for argument in arguments.iter().filter(|argument| *argument != "-") {
        folders.extend(FileSource::parse(argument, current)?.local.filter(|folder| folder.is_dir()));
    }
    folders.sort();
    folders.dedup();
    Ok(folders)
}

fn text_of(path: &Path) -> Result<String> {
    let text = path.to_str().map(str::to_owned);
    text.ok_or_else(|| Error::invalid(format!("the path '{}' is not valid UTF-8", path.display())))
}

/// `argument` is the text that `source` was parsed from.
pub(super) fn target_of(source: &FileSource, argument: Option<&str>) -> StageFiles {
    let (url, path) = (source.url.clone(), source.path.clone());
    match source.pattern.as_deref() {
        Some("") => StageFiles { url, path: String::new(), choice: Choice::Named(vec![path]), spelled: None },
        Some(pattern) => {
            let spelled = argument.and_then(|text| text.strip_prefix(url.as_str())).map(str::to_owned);
            StageFiles { url, path, choice: Choice::Pattern(pattern.to_owned()), spelled }
        }
        None => StageFiles { url, path, choice: Choice::All, spelled: None },
    }
}

pub(super) fn named(names: Vec<String>, way: &str) -> Result<Choice> {
    if names.iter().map(|name| name.len() + 4).sum::<usize>() > MAX_NAMES {
        return Err(Error::exhausted(format!(
            "the names of {} files are too long for one statement",
            names.len()
        ))
        .hint(way));
    }
    Ok(Choice::Named(names))
}

/// Returns the deepest directory that contains all paths, with a trailing slash, and the paths relative to it.
pub(super) fn below_one_folder(paths: &[String]) -> (String, Vec<String>) {
    let first = paths.first().map_or("", String::as_str);
    let alike = paths.iter().fold(first.len(), |most, path| {
        first.bytes().zip(path.bytes()).take(most).take_while(|(a, b)| a == b).count()
    });
    let slash = first.as_bytes().iter().take(alike).rposition(|b| *b == b'/');
    let folder = &first[..slash.map_or(0, |slash| slash + 1)];
    (folder.to_owned(), paths.iter().map(|path| path[folder.len()..].to_owned()).collect())
}

/// Combines several URLs into one location.
fn together(sources: &[FileSource], arguments: &[String]) -> Result<StageFiles> {
    if let ([source], [argument]) = (sources, arguments) {
        return Ok(target_of(source, Some(argument)));
    }
    let root = |url: &str| {
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        format!("{}://{}", scheme.to_ascii_lowercase(), rest.split('/').next().unwrap_or_default())
    };
    let first = sources.first().map(|source| root(&source.url)).unwrap_or_default();
    if let Some((_, other)) = sources.iter().zip(arguments).find(|(source, _)| root(&source.url) != first) {
        return Err(Error::invalid(format!(
            "'{other}' is not in {first}, and a load reads from only one location"
        ))
        .hint("load them with separate commands"));
    }
    let places: Vec<String> = sources.iter().map(|source| format!("{}{}", source.url, source.path)).collect();
    let (url, names) = below_one_folder(&places);
    let is_http = first.starts_with("http");
    if is_http || sources.iter().all(|source| source.pattern.as_deref() == Some("")) {
        if let Some(argument) =
            arguments.iter().find(|url| is_http && url.contains(['?', '{', '[']) || url.ends_with('/'))
        {
            return Err(Error::invalid(format!("'{argument}' cannot be loaded together with other URLs"))
                .hint("load it with a separate command"));
        }
        return Ok(StageFiles {
            url,
            path: String::new(),
            choice: named(names, "specify a directory or a glob")?,
            spelled: None,
        });
    }
    let each = names.iter().zip(sources).zip(arguments).map(|((name, source), argument)| {
        let rest = source.pattern.as_deref().unwrap_or(".*");
        let glob = format!("{}(?:{rest})", regex::escape(name));
        // An argument that looks like a glob may be a literal name.
        match argument.strip_prefix(url.as_str()).filter(|spelled| spelled.contains(GLOB)) {
            Some(spelled) => format!("{glob}|{}", regex::escape(spelled)),
            None => glob,
        }
    });
    let pattern = each.collect::<Vec<_>>().join("|");
    if pattern.len() > MAX_PATTERN {
        return Err(Error::exhausted("too many directories and globs for one load")
            .hint("use one glob that matches all the files"));
    }
    Ok(StageFiles { url, path: String::new(), choice: Choice::Pattern(pattern), spelled: None })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parse(arguments: &[&str], current: &Path) -> Result<Sources> {
        let arguments: Vec<String> = arguments.iter().map(|&argument| argument.to_owned()).collect();
        Sources::parse(&arguments, current)
    }

    fn server(arguments: &[&str]) -> StageFiles {
        match parse(arguments, Path::new("/nowhere")).unwrap() {
            Sources::Server(target) => target,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn what_the_shell_expanded_is_one_place() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(folder.path().join("j/sub/_temporary")).unwrap();
        for name in [
            "j/a.csv",
            "j/b [1].csv",
            "j/sub/c.csv",
            "j/sub/_temporary/d.csv",
            "j/sub/.hidden",
            "j/sub/f.csv.part",
            "_e.csv",
        ] {
            std::fs::write(folder.path().join(name), name).unwrap();
        }
        let Sources::Local(local) = parse(&["j/b [1].csv", "j/a.csv", "j/sub"], folder.path()).unwrap()
        else {
            panic!()
        };
        assert_eq!(local.target.url, format!("fs://{}/j/", folder.path().display()));
        let names = ["a.csv", "b [1].csv", "sub/c.csv"].map(str::to_owned);
        assert_eq!(local.target.choice, Choice::Named(names.to_vec()));
        assert_eq!((local.files().unwrap().len(), local.sample.len()), (3, 3));
        // Hidden files are loaded if they are named explicitly.
        let Sources::Local(local) = parse(&["_e.csv", "j/a.csv"], folder.path()).unwrap() else { panic!() };
        assert_eq!(local.files().unwrap().len(), 2);
        let error = parse(&["j/a.csv", "j/x.csv"], folder.path()).unwrap_err().to_string();
        assert!(error.contains("argument 'j/x.csv'"), "{error}");
    }

    #[test]
    fn urls_of_one_root_are_one_place() {
        let target = server(&["s3://b/in/a.csv", "s3://b/in/2024/b.csv"]);
        let names = ["a.csv", "2024/b.csv"].map(str::to_owned);
        assert_eq!((target.url.as_str(), target.choice), ("s3://b/in/", Choice::Named(names.to_vec())));
        let target = server(&["s3://b/x/", "s3://b/y/*.csv"]);
        assert_eq!(target.url, "s3://b/");
        assert_eq!(target.choice, Choice::Pattern("x/(?:.*)|y/(?:[^/]*\\.csv)|y/\\*\\.csv".to_owned()));
        assert_eq!(server(&["https://h/a.csv", "https://h/b.csv"]).url, "https://h/");
        assert_eq!(server(&["/nowhere/a.csv"]).choice, Choice::Named(vec!["a.csv".to_owned()]));
    }

    #[test]
    fn a_mixture_is_refused_by_name() {
        for (arguments, part) in [
            (["a.csv", "s3://b/x.csv"], "'a.csv' is a local path and 's3://b/x.csv' is a URL"),
            (["s3://b/x.csv", "s3://c/x.csv"], "'s3://c/x.csv' is not in s3://b"),
            (["a.csv", "-"], "standard input"),
            (["https://h/a.csv?x=1", "https://h/b.csv"], "cannot be loaded together"),
        ] {
            let error = parse(&arguments, Path::new("/nowhere")).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn a_common_folder_ends_at_a_slash_whatever_characters_differ() {
        let paths = ["/a/é1".to_owned(), "/a/è1".to_owned()];
        assert_eq!(below_one_folder(&paths), ("/a/".to_owned(), vec!["é1".to_owned(), "è1".to_owned()]));
        assert_eq!(below_one_folder(&["/a/b".to_owned()]), ("/a/".to_owned(), vec!["b".to_owned()]));
    }
}
