//! File locations as URIs. This is the only module that joins paths.
//!
//! Takes URIs from the user (`s3://bucket/dir/`, `fs:///data/`, `https://host/x{1,2}.csv`) and relative paths (`@stage/…`,
//! FILES). Returns a [`Location`] whose path cannot escape the base that it was joined to, the names that users see, and the
//! store's identity for the ledger.
//!
//! Paths are literal strings with `/` between segments, and are never decoded or normalised. Anything that a later layer might
//! decode into a path traversal (`..`, `%2e%2e`, backslashes, NUL) is rejected here. Does no I/O. Errors quote the input and
//! state which part is invalid.

pub mod aliases;
pub mod azure;
mod glob;
mod hidden;
pub mod hive_partitions;
pub mod signatures;
mod table_directory;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

pub use hidden::{is_hidden, is_marker_name, is_temporary};
pub use table_directory::refuse_table_directory;
use url::{Host, Url};

use self::azure::AzureUri;
use crate::error::{Error, Result};
use crate::file_identity::StoreIdentity;
use crate::sftp;
use crate::store_kind::{Authority, StoreKind};

/// The longest path accepted, in bytes (S3's limit for a key).
pub const MAX_PATH_BYTES: usize = 1024;
/// Maximum number of names that the globs of one URL may expand to.
pub(crate) const MAX_GLOB_NAMES: usize = 10_000;

/// The endpoint for `hf://` repositories, unless a connection overrides it.
pub const HUB_ENDPOINT: &str = "https://huggingface.co";

/// A directory, a raw prefix or a file in a store.
///
/// The path has no leading slash. With a trailing slash it is a directory. Otherwise it is a raw prefix, which may also be the
/// full name of a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Location {
    kind: StoreKind,
    authority: String,
    path: String,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}/{}", self.kind.as_str(), self.authority, self.path)
    }
}

impl Location {
    /// Parses a URI as a user writes it.
    ///
    /// # Errors
    /// Invalid input that quotes the URI; "not supported yet" for known schemes that are not implemented.
    pub fn parse(uri: &str) -> Result<Self> {
        let wrong = |what: &str| Error::invalid(format!("invalid location '{}': {what}", sanitized(uri)));
        let Some((scheme, rest)) = uri.split_once("://") else {
            return Err(
                wrong("missing scheme").hint("use s3://bucket/path/, fs:///dir/ or https://host/file")
            );
        };
        let kind = StoreKind::of_scheme(scheme)?;
        let syntax = kind.traits().authority;
        let (authority, path) = match syntax {
            Authority::Repository => {
                let end = rest.match_indices('/').nth(1).map_or(rest.len(), |(at, _)| at);
                (&rest[..end], rest[end..].strip_prefix('/').unwrap_or_default())
            }
            _ if AzureUri::has_scheme(uri) => {
                let azure = AzureUri::parse(uri).ok_or_else(|| {
                    wrong("expected a container and an account")
                        .hint("use abfss://container@account.dfs.core.windows.net/path/")
                })?;
                (azure.container, azure.path)
            }
            _ => rest.split_once('/').unwrap_or((rest, "")),
        };
        let authority = match syntax {
            Authority::Repository => {
                if matches!(authority.split('/').next(), Some("datasets" | "models" | "spaces")) {
                    return Err(wrong("the repository type is not part of the URL").hint(
                        "use hf://org/name/path/, and set REPO_TYPE = 'dataset' or 'model' in the connection",
                    ));
                }
                let plain = |name: &str| {
                    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
                    !name.is_empty() && !name.starts_with('.') && name.chars().all(allowed)
                };
                match authority.split_once('/') {
                    Some((org, name)) if plain(org) && plain(name) => authority.to_owned(),
                    _ => return Err(wrong("expected a repository").hint("use hf://org/name/path/")),
                }
            }
            Authority::Cid => {
                if authority.is_empty() || !authority.chars().all(|c| c.is_ascii_alphanumeric()) {
                    return Err(wrong("expected the CID of a directory").hint("use ipfs://bafy…/path/"));
                }
                authority.to_owned()
            }
            Authority::Bucket => {
                let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
                if authority.is_empty() || !authority.chars().all(plain) || authority.starts_with('.') {
                    return Err(wrong("the bucket name must consist of letters, digits, '.', '-' or '_'"));
                }
                authority.to_owned()
            }
            Authority::Nothing => {
                if !authority.is_empty() || !rest.starts_with('/') {
                    return Err(
                        wrong("a local path must be absolute").hint("use fs:///dir/ with three slashes")
                    );
                }
                String::new()
            }
            Authority::Host => normal_authority(kind, authority).ok_or_else(|| {
                wrong("expected a host and an optional port, without a user name or password")
            })?,
        };
        if kind.is_http() && path.contains('#') {
            return Err(wrong("a '#' in a file name must be written as %23"));
        }
        check_path(kind, path).map_err(|e| wrong(e.message()))?;
        Ok(Self { kind, authority, path: path.to_owned() })
    }

    /// Parses the location of a warehouse or another root that Stevedore writes to. Accepts the same URIs as
    /// [`Location::parse`], plus `file:///dir` and absolute paths. The result is always a directory.
    ///
    /// # Errors
    /// As [`Location::parse`]. Also rejects read-only stores and stores that Iceberg readers do not support.
    pub fn parse_root(text: &str) -> Result<Self> {
        let local = text.strip_prefix("file://").unwrap_or(text);
        let mut location =
            if local.starts_with('/') { Self::parse(&format!("fs://{local}"))? } else { Self::parse(text)? };
        if location.kind == StoreKind::Sftp {
            return Err(Error::not_supported("tables on an SFTP server")
                .hint("use S3, Google Cloud Storage, Azure Storage or a local directory"));
        }
        let traits = location.kind.traits();
        if traits.is_read_only {
            return Err(Error::invalid(format!("'{}' is read-only", sanitized(text)))
                .hint("use S3, Google Cloud Storage, Azure Storage or a local directory"));
        }
        if !traits.holds_tables {
            return Err(Error::not_supported_yet(format!("tables in '{}'", sanitized(text)))
                .hint("use S3, Google Cloud Storage, Azure Storage or a local directory"));
        }
        if !location.path.is_empty() && !location.path.ends_with('/') {
            location.path.push('/');
        }
        Ok(location)
    }

    /// The root of an in-memory store.
    pub fn memory() -> Self {
        Self { kind: StoreKind::Memory, authority: "test".into(), path: String::new() }
    }

    /// This location as it appears in Iceberg metadata, where local files are `file:///…`. Azure URIs also need the account,
    /// so the store builds them.
    pub fn iceberg_uri(&self) -> String {
        match self.kind {
            StoreKind::Fs => format!("file:///{}", self.path),
            StoreKind::Gcs => format!("gs://{}/{}", self.authority, self.path),
            _ => self.to_string(),
        }
    }

    pub fn kind(&self) -> StoreKind {
        self.kind
    }

    /// The bucket, container, repository, CID or `host[:port]`; empty for `fs`.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// The path from the top of the store, without a leading slash.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Whether this is a directory: the whole store, or a path with a trailing slash.
    pub fn is_folder(&self) -> bool {
        self.path.is_empty() || self.path.ends_with('/')
    }

    /// Checks that this is valid as a stage URL: except for HTTP, it must be a directory.
    ///
    /// # Errors
    /// Invalid input, with a hint to add the slash.
    pub fn require_folder(&self) -> Result<()> {
        if self.kind.is_http() || self.is_folder() {
            return Ok(());
        }
        Err(Error::invalid(format!("the URL '{self}' must refer to a directory"))
            .hint(format!("use {}", crate::quote::literal(&format!("{self}/")))))
    }

    /// The root of the store, such as `s3://bucket/`, `fs:///` or `https://host/`. [`Location::path`] is relative to it.
    #[must_use]
    pub fn store_root(&self) -> Self {
        Self { path: String::new(), ..self.clone() }
    }

    /// Appends the path after `@stage/` to the stage's location, as a raw prefix. `dir/ab` selects everything with that prefix,
    /// `dir/` selects a directory, and the empty string selects the whole stage.
    ///
    /// # Errors
    /// Invalid input for absolute paths, `..`, `.`, empty segments, NUL, control characters, backslashes, and anything that
    /// would decode to one of these.
    pub fn join(&self, relative: &str) -> Result<Self> {
        if relative.is_empty() {
            return Ok(self.clone());
        }
        let wrong = |what: &str| Error::invalid(format!("invalid path '{}': {what}", sanitized(relative)));
        if self.path.contains('?') && self.kind.is_http() {
            return Err(wrong("cannot append a path to a URL with a query string"));
        }
        if relative.starts_with('/') {
            return Err(wrong("it must be relative, without a leading slash"));
        }
        check_path(self.kind, relative).map_err(|e| wrong(e.message()))?;
        let slash = if self.is_folder() { "" } else { "/" };
        let path = format!("{}{slash}{relative}", self.path);
        check_path(self.kind, &path).map_err(|e| wrong(e.message()))?;
        Ok(Self { path, ..self.clone() })
    }

    /// Like [`Location::join`], but the path must name one file, as in FILES.
    ///
    /// # Errors
    /// As [`Location::join`]; also for an empty name or a trailing slash.
    pub fn join_file(&self, relative: &str) -> Result<Self> {
        if relative.is_empty() || relative.ends_with('/') {
            return Err(Error::invalid(format!("'{}' is not a file name", sanitized(relative))));
        }
        self.join(relative)
    }

    /// The directory of an internal stage under the root of the cluster's own storage.
    ///
    /// # Errors
    /// Fails if `stage` (an id) is not one plain segment.
    pub fn internal_stage(&self, stage: &str) -> Result<Self> {
        if stage.contains('/') {
            return Err(Error::internal(format!("'{}' is not a valid stage id", sanitized(stage))));
        }
        self.join(&format!("stages/{stage}/"))
    }

    /// The directory that names are relative to: the path up to its last slash before any glob.
    pub fn folder_path(&self) -> &str {
        let plain = if self.kind.is_http() {
            let end = self.path.find(['{', '[', '?']).unwrap_or(self.path.len());
            &self.path[..end]
        } else {
            &self.path
        };
        directory_of(plain)
    }

    /// The name that users see for the file at `path`, which starts at the root of the store. The name is relative to this
    /// location's directory and has no URL query. A path outside the directory is returned in full.
    pub fn relative_name<'a>(&self, path: &'a str) -> &'a str {
        let name = path.strip_prefix(self.folder_path()).unwrap_or(path);
        if self.kind.is_http() { name.split('?').next().unwrap_or(name) } else { name }
    }

    /// Whether the path contains globs that [`Location::expand`] would expand.
    pub fn has_globs(&self) -> bool {
        self.kind.is_http() && glob::is_pattern(&self.path)
    }

    /// Expands `{a,b}` and `[1-3]` in an HTTP URL to explicit paths, in order. Any other location returns its own path.
    ///
    /// # Errors
    /// Invalid input for malformed globs; resource exhausted beyond [`MAX_GLOB_NAMES`] names.
    pub fn expand(&self) -> Result<Vec<String>> {
        if !self.has_globs() {
            return Ok(vec![self.path.clone()]);
        }
        let paths =
            glob::expand(&self.path, MAX_GLOB_NAMES).map_err(|e| e.context(format!("expanding '{self}'")))?;
        for path in &paths {
            check_path(self.kind, path).map_err(|e| {
                Error::invalid(format!(
                    "'{self}' expands to the invalid path '{}': {}",
                    sanitized(path),
                    e.message()
                ))
            })?;
        }
        Ok(paths)
    }

    /// The store's identity for the ledger, derived from the connection's parameters. Equal bucket names at two endpoints never
    /// collide, nor do two revisions of a repository. Credentials are ignored, and so is the IPFS gateway, because IPFS is
    /// content-addressed.
    pub fn identity(&self, params: &BTreeMap<String, String>) -> StoreIdentity {
        let value = |key: &str| params.get(key).map(String::as_str).filter(|value| !value.is_empty());
        let endpoint = value("endpoint_url").map(normal_endpoint);
        let (endpoint, container) = match self.kind {
            // Two users of one server can see different files at one path.
            StoreKind::Sftp => {
                let declared = value("endpoint_url").and_then(|url| sftp::normalize_endpoint(url).ok());
                (
                    declared.unwrap_or_else(|| sftp::endpoint_of(self)),
                    value("user").unwrap_or_default().to_owned(),
                )
            }
            StoreKind::S3 | StoreKind::Cos => (endpoint.unwrap_or_default(), self.authority.clone()),
            // The internal, public and bucket-specific endpoints all lead to the same buckets.
            StoreKind::Oss => {
                let endpoint = endpoint.unwrap_or_default().replacen("-internal.", ".", 1);
                let endpoint = endpoint.replacen(&format!("://{}.", self.authority), "://", 1);
                (endpoint, self.authority.clone())
            }
            StoreKind::Azblob => {
                let account = value("account_name").unwrap_or_default();
                let usual = format!("https://{account}.blob.core.windows.net");
                (endpoint.unwrap_or(usual), self.authority.clone())
            }
            StoreKind::Gcs => {
                let usual = |url: &String| url != "https://storage.googleapis.com";
                (endpoint.filter(usual).unwrap_or_default(), self.authority.clone())
            }
            StoreKind::Hf => {
                let repo_type = value("repo_type").unwrap_or("dataset");
                let revision = value("revision").unwrap_or("main");
                let endpoint = endpoint.filter(|url| url != HUB_ENDPOINT).unwrap_or_default();
                (endpoint, format!("{repo_type} {}@{revision}", self.authority))
            }
            StoreKind::Ipfs | StoreKind::Fs | StoreKind::Http | StoreKind::Https | StoreKind::Memory => {
                (String::new(), self.authority.clone())
            }
        };
        StoreIdentity { kind: self.kind.as_str().into(), endpoint, container }
    }
}

/// A path up to and including its last slash. Empty for a path without one.
pub fn directory_of(path: &str) -> &str {
    split_directory(path).0
}

/// Whether a file is directly in a Hive partition directory, such as `month=2/`.
pub fn is_in_partition(path: &str) -> bool {
    path.rsplit('/').nth(1).is_some_and(|directory| directory.contains('='))
}

/// For a file that is named like the output of a Spark or Hadoop job: the path of the marker that such a job writes.
pub fn job_marker_of(path: &str) -> Option<String> {
    let (directory, name) = split_directory(path);
    name.starts_with("part-").then(|| format!("{directory}_SUCCESS"))
}

/// Splits a path after its last slash, into its directory and its name.
pub fn split_directory(path: &str) -> (&str, &str) {
    path.split_at(path.rfind('/').map_or(0, |slash| slash + 1))
}

/// The identity of an internal stage, whose paths are relative to the stage.
pub fn internal_identity(stage: impl fmt::Display) -> StoreIdentity {
    StoreIdentity { kind: "internal".into(), endpoint: String::new(), container: format!("stage-{stage}") }
}

/// Normalises an endpoint: lower-cases the scheme and host, drops the default port and trailing slash, and adds `https://` if
/// there is no scheme. AWS's own endpoints become the empty string.
pub(crate) fn normal_endpoint(endpoint: &str) -> String {
    let endpoint = endpoint.trim();
    let text = if endpoint.contains("://") { endpoint.to_owned() } else { format!("https://{endpoint}") };
    let Ok(url) = Url::parse(&text) else { return endpoint.to_ascii_lowercase() };
    let aws = |host: &str| {
        host == "s3.amazonaws.com"
            || (host.ends_with(".amazonaws.com") && (host.starts_with("s3.") || host.starts_with("s3-")))
    };
    if url.host_str().is_some_and(aws) {
        return String::new();
    }
    url.as_str().trim_end_matches('/').to_owned()
}

/// Whether a path from a listing can be used in a request. Stores can also contain paths that cannot, such as `/a` or `a/../b`.
pub fn can_be_named(kind: impl Into<StoreKind>, path: &str) -> bool {
    let kind = kind.into();
    check_store_path(kind, path).is_ok() && !(kind.traits().has_keys && path.contains(char::is_control))
}

/// Checks a path from a listing or a task before it reaches a store. Rejects path traversal and, in stores with real
/// directories, empty segments.
///
/// # Errors
/// Invalid input that quotes the path.
pub fn check_store_path(kind: impl Into<StoreKind>, path: &str) -> Result<()> {
    let kind = kind.into();
    let wrong = |what: &str| Error::invalid(format!("invalid path '{}': {what}", sanitized(path)));
    if path.is_empty() || path.ends_with('/') {
        return Err(wrong("it is not a file name"));
    }
    if kind.is_http() {
        return check_path(kind, path).map_err(|e| wrong(e.message()));
    }
    if path.starts_with('/') || path.contains('\0') {
        return Err(wrong("it must be relative and must not contain NUL"));
    }
    if path.split('/').any(|segment| matches!(segment, "." | "..")) {
        return Err(wrong("'..' and '.' are not allowed"));
    }
    if !kind.traits().has_keys && path.contains("//") {
        return Err(wrong("empty segments are not allowed"));
    }
    Ok(())
}

/// Validates a path that a user wrote. A trailing slash is allowed, and every segment must be a plain name.
fn check_path(kind: StoreKind, path: &str) -> Result<()> {
    if path.len() > MAX_PATH_BYTES * if kind.is_http() { 4 } else { 1 } {
        return Err(Error::invalid(format!("it is longer than {MAX_PATH_BYTES} bytes")));
    }
    if path.chars().any(char::is_control) {
        return Err(Error::invalid("control characters are not allowed"));
    }
    // The query of a URL is opaque and not part of the path.
    let path = if kind.is_http() { path.split('?').next().unwrap_or(path) } else { path };
    if path.contains('\\') {
        return Err(Error::invalid("backslashes are not allowed").hint("separate directories with '/'"));
    }
    let body = path.strip_suffix('/').unwrap_or(path);
    if path.starts_with('/') {
        return Err(Error::invalid("a name that begins with '/' cannot be read"));
    }
    if !kind.traits().has_keys && body.split('/').skip(1).any(str::is_empty) {
        return Err(Error::invalid("empty segments ('//') are not allowed"));
    }
    // Decode repeatedly, as a careless lower layer might, so that `%252e%252e` is rejected too.
    let mut text = path.to_owned();
    for _ in 0..4 {
        if text.split(['/', '\\']).any(|segment| matches!(segment, "." | "..")) {
            return Err(Error::invalid("'..' and '.' are not allowed, even if encoded"));
        }
        if text.contains('\0') {
            return Err(Error::invalid("an encoded NUL is not allowed"));
        }
        let decoded = percent_decoded(&text);
        if decoded == text {
            return Ok(());
        }
        text = decoded;
    }
    Err(Error::invalid("it has too many levels of percent-encoding"))
}

fn percent_decoded(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        let hex = (bytes[at] == b'%')
            .then(|| bytes.get(at + 1..at + 3))
            .flatten()
            .and_then(|digits| std::str::from_utf8(digits).ok())
            .filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()))
            .and_then(|digits| u8::from_str_radix(digits, 16).ok());
        out.push(hex.unwrap_or(bytes[at]));
        at += if hex.is_some() { 3 } else { 1 };
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// Returns `host[:port]` in the canonical form of the URL standard, so that `0x7f.1` becomes `127.0.0.1`.
fn normal_authority(kind: StoreKind, authority: &str) -> Option<String> {
    if authority.is_empty() || authority.contains(['@', '\\', '?', '#', ' ']) {
        return None;
    }
    let url = Url::parse(&format!("{}://{authority}/", kind.as_str())).ok()?;
    if !url.username().is_empty() || url.password().is_some() || url.path() != "/" {
        return None;
    }
    match url.host()? {
        Host::Domain("") => None,
        // The standard normalizes only the hosts and ports of web schemes.
        host if kind == StoreKind::Sftp => {
            let host = Host::parse(&host.to_string()).ok()?;
            let port = url.port().filter(|port| *port != sftp::DEFAULT_PORT);
            Some(port.map_or_else(|| host.to_string(), |port| format!("{host}:{port}")))
        }
        host => Some(match url.port() {
            Some(port) => format!("{host}:{port}"),
            None => host.to_string(),
        }),
    }
}

/// Prepares user input for a message: truncates it, escapes control characters, and removes any URL query, which may contain a
/// signature.
fn sanitized(text: &str) -> String {
    let mut out: String = text.split('?').next().unwrap_or(text).chars().take(200).collect::<String>();
    if out.chars().any(char::is_control) {
        out = out.escape_default().to_string();
    }
    // Never echo the password in `https://user:password@host/`.
    match (out.find("://"), out.find('@')) {
        (Some(scheme), Some(at)) if at > scheme && AzureUri::parse(&out).is_none() => {
            format!("{}***{}", &out[..scheme + 3], &out[at..])
        }
        _ => out,
    }
}
