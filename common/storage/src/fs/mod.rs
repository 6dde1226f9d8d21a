//! The local file system, restricted to the roots that the operator allows.
//!
//! Every path is canonicalized (following symbolic links) before use and must be under an allowed root. The opened file is then
//! checked again. Listings skip links that point outside the roots, and use object store order. Files are written under a
//! hidden name, synced, and renamed. No blocking system call runs on tokio's core threads.

mod conditional_delete;
mod listing;
mod moves;
mod opened_path;
pub(super) mod protected;

use std::fs::{File, Metadata, OpenOptions};
use std::io::{ErrorKind as IoKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use rustix::fs::{Mode, OFlags, open, openat};
use stevedore_types::diagnostic::Code;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use uuid::Uuid;

use self::conditional_delete::Fate;
use super::backend::{Backend, BackendFile, BackendWriter};
use super::cached::CachedRange;
use super::failure::changed;
use super::list::UNFINISHED;
use crate::buffers::BufferPool;
use crate::destination::Destination;
use crate::directory::{DirectoryPage, PageRequest};
use crate::early_sync::EarlySync;
use crate::table_scope::{Access, TableScope};

const STREAM_CHUNK: u64 = 1 << 20;
/// Text files are read in 1 MiB chunks, row groups in larger ones. All stores share the pool, so that retained memory is
/// bounded.
static READ_BUFFERS: LazyLock<BufferPool> = LazyLock::new(|| BufferPool::of_sizes(1 << 20, 7, 64 << 20));

#[derive(Debug, Clone)]
pub(crate) struct FsBackend {
    roots: Arc<[PathBuf]>,
    scope: Option<Arc<TableScope>>,
}

impl FsBackend {
    pub(crate) fn new(allowed: &[PathBuf]) -> Result<Self> {
        let hint = "an operator can allow directories with --allow-fs";
        if allowed.is_empty() {
            return Err(Error::denied("local files are not allowed on this cluster").hint(hint));
        }
        // Ignore roots that do not exist on this machine; the others still apply.
        let roots: Vec<PathBuf> = allowed.iter().filter_map(|root| root.canonicalize().ok()).collect();
        if roots.is_empty() {
            let names: Vec<String> = allowed.iter().map(|root| format!("'{}'", root.display())).collect();
            return Err(Error::denied(format!(
                "none of the allowed local directories exists on this machine: {}",
                names.join(", ")
            ))
            .hint(hint));
        }
        Ok(Self { roots: roots.into(), scope: None })
    }

    fn allowed(&self, resolved: &Path) -> bool {
        self.is_under_root(resolved)
            && self.scope.as_ref().is_none_or(|scope| scope.allows_resolved(resolved, Access::ReadUnowned))
    }

    /// Checks the scope for a file that need not exist. The file itself may be a link, which writes and deletes do not follow.
    fn check_scope(&self, path: &str, needed: Access) -> Result<()> {
        let Some(scope) = &self.scope else { return Ok(()) };
        if resolve_directories(path).is_some_and(|real| scope.allows_resolved(&real, needed)) {
            Ok(())
        } else {
            Err(scope.refusal(path))
        }
    }

    fn is_under_root(&self, resolved: &Path) -> bool {
        self.roots.iter().any(|root| protected::reaches(root, resolved))
    }

    fn refused(&self, path: &str) -> Error {
        Error::denied(format!("the local path '/{path}' is outside the allowed directories")).hint(
            "an operator can allow directories with --allow-fs; the server's own files and its warehouse \
                 must be allowed by their own path, not through a parent directory",
        )
    }

    /// Returns the canonical path of an existing file or directory.
    fn resolve(&self, path: &str) -> Result<PathBuf> {
        match opened_path::canonicalize(&Path::new("/").join(path)) {
            Ok(real) if self.allowed(&real) => Ok(real),
            Ok(real) => match &self.scope {
                Some(scope) if self.is_under_root(&real) => Err(scope.refusal(path)),
                _ => Err(self.refused(path)),
            },
            Err(e) => {
                // Do not reveal whether a file outside the roots exists.
                self.resolve_ancestor(path)?;
                Err(explain(e, path))
            }
        }
    }

    /// Returns the canonical path of the nearest existing ancestor of `path`.
    fn resolve_ancestor(&self, path: &str) -> Result<PathBuf> {
        let named = Path::new("/").join(path);
        let real = named.ancestors().skip(1).find_map(|folder| folder.canonicalize().ok());
        self.check_scope(path, Access::ReadUnowned)?;
        real.filter(|real| self.is_under_root(real)).ok_or_else(|| self.refused(path))
    }

    /// Creates the parent directories of a new file and returns its resolved path.
    fn prepare(&self, path: &str) -> Result<PathBuf> {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        self.check_writable(path)?;
        self.resolve_ancestor(path)?;
        // A new directory must not take the name of a protected file that does not exist yet.
        if !resolve_directories(path).is_some_and(|real| self.is_under_root(&real)) {
            return Err(self.refused(path));
        }
        let named = Path::new("/").join(folder);
        std::fs::create_dir_all(&named).map_err(|e| explain(e, folder))?;
        let real = named.canonicalize().map_err(|e| explain(e, folder))?;
        if !self.allowed(&real.join(name)) {
            return Err(self.refused(path));
        }
        Ok(real.join(name))
    }

    /// Resolves only the directory, so that a link itself is deleted, never its target. `None` if the directory is missing.
    fn to_delete(&self, path: &str) -> Result<Option<PathBuf>> {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        self.check_writable(path)?;
        // A scope may have a file without its directory.
        let resolved = Self { scope: None, ..self.clone() }.resolve(folder);
        let file = match resolved {
            Err(e) if e.kind() == stevedore_types::ErrorKind::NotFound => return Ok(None),
            folder => folder?.join(name),
        };
        if self.is_under_root(&file) { Ok(Some(file)) } else { Err(self.refused(path)) }
    }

    /// Creates the directory of a destination.
    fn fate(&self, to: Option<&Destination>) -> Result<Fate> {
        let Some([first, second]) = to.map(Destination::candidates) else { return Ok(Fate::Delete) };
        Ok(Fate::MoveTo([self.prepare(first)?, self.prepare(second)?]))
    }

    fn open_now(&self, path: String, version: FileVersion) -> Result<FsFile> {
        let real = self.resolve(&path)?;
        // Opening a pipe would block until its other end is opened.
        if !std::fs::metadata(&real).map_err(|e| explain(e, &path))?.is_file() {
            return Err(Error::invalid(format!("'/{path}' is not a regular file")));
        }
        let file = File::open(&real).map_err(|e| explain(e, &path))?;
        if !self.is_within_roots(&file, &real) {
            return Err(self.refused(&path));
        }
        check_version(&file, &path, &version)?;
        Ok(FsFile { file: Arc::new(file), path, version })
    }

    /// Checks an opened file again: a directory may have been replaced by a link between checking the path and opening it.
    fn is_within_roots(&self, file: &File, opened_as: &Path) -> bool {
        opened_path::find(file, opened_as).is_some_and(|real| self.allowed(&real))
    }

    /// `None` unless all files of the directory are allowed.
    fn open_folder(&self, path: &str) -> Option<File> {
        let real = self.resolve(path).ok().filter(|real| !protected::is_parent(real))?;
        let folder = open(&real, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()).ok()?;
        Some(File::from(folder)).filter(|folder| self.is_within_roots(folder, &real))
    }

    /// Reads whole files. Resolving a path costs more than reading a small file, so consecutive files in one directory resolve
    /// it only once.
    fn read_whole(&self, files: &[(String, FileVersion)]) -> Vec<Result<Bytes>> {
        let mut last: Option<(&str, Option<File>)> = None;
        let mut read = Vec::with_capacity(files.len());
        for (path, version) in files {
            let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
            last.take_if(|(last, _)| *last != folder);
            let (_, opened) = last.get_or_insert_with(|| (folder, self.open_folder(folder)));
            read.push(match opened.as_ref().and_then(|folder| read_in(folder, name, version)) {
                Some(bytes) => Ok(bytes),
                // The slow path follows links and reports errors.
                None => self
                    .open_now(path.clone(), version.clone())
                    .and_then(|file| file.read_now(0..version.size)),
            });
        }
        read
    }
}

/// Resolves the directories of a path as far as they exist.
fn resolve_directories(path: &str) -> Option<PathBuf> {
    let named = Path::new("/").join(path);
    let resolve = |folder: &Path| Some(folder.canonicalize().ok()?.join(named.strip_prefix(folder).ok()?));
    named.ancestors().skip(usize::from(!path.ends_with('/'))).find_map(resolve)
}

/// Reads the given version of a regular file directly in `folder`.
fn read_in(folder: &File, name: &str, version: &FileVersion) -> Option<Bytes> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let file = File::from(openat(folder, name, flags, Mode::empty()).ok()?);
    let bytes = read_exact_at(&file, 0, usize::try_from(version.size).ok()?).ok()?;
    let meta = file.metadata().ok()?;
    (meta.is_file() && version_of(&meta).same_content(version)).then_some(bytes)
}

fn explain(e: std::io::Error, path: &str) -> Error {
    match e.kind() {
        IoKind::NotFound if is_lossy(path) => {
            Error::not_supported(format!("the file name '/{path}', which is not UTF-8")).hint("rename it")
        }
        IoKind::NotFound | IoKind::NotADirectory => {
            Error::not_found(format!("file '/{path}' does not exist")).diagnosed(Code::MISSING_FILE)
        }
        IoKind::PermissionDenied => Error::denied(format!("the operating system denied access to '/{path}'"))
            .hint(
                "check that the user running this process has permission to access the file and its \
                     directories",
            ),
        IoKind::StorageFull => Error::exhausted(format!("no space left for '/{path}'")),
        _ => Error::storage(format!("'/{path}': {e}")).retryable(true),
    }
}

fn explain_removal(e: std::io::Error, path: &str, to: Option<Destination>) -> Error {
    match to {
        Some(to) if e.kind() == IoKind::AlreadyExists => to.taken_error(),
        Some(to) => explain(e, path).context(format!("moving to '/{}'", to.path)),
        None => explain(e, path),
    }
}

/// Whether the path is how a listing shows an existing one that is not UTF-8.
fn is_lossy(path: &str) -> bool {
    let Some((start, _)) = path.split_once(char::REPLACEMENT_CHARACTER) else { return false };
    let (folder, rest) = path.split_at(start.rfind('/').map_or(0, |slash| slash + 1));
    let entries = std::fs::read_dir(format!("/{folder}")).into_iter().flatten().flatten();
    let mut names = entries.filter_map(|entry| entry.file_name().into_string().err());
    names.any(|name| rest.split('/').next() == Some(&*name.to_string_lossy()))
}

fn version_of(meta: &Metadata) -> FileVersion {
    let nanos = i128::from(meta.mtime()) * 1_000_000_000 + i128::from(meta.mtime_nsec());
    FileVersion {
        size: meta.len(),
        etag: Some(format!("{nanos:x}-{:x}", meta.len())),
        version: None,
        last_modified_ms: i64::try_from(nanos / 1_000_000).unwrap_or(i64::MAX),
    }
}

fn check_version(file: &File, path: &str, version: &FileVersion) -> Result<()> {
    let now = version_of(&file.metadata().map_err(|e| explain(e, path))?);
    if now.same_content(version) { Ok(()) } else { Err(changed(path)) }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(e) if e.is_cancelled() => Err(Error::cancelled("the process is shutting down")),
        Err(e) => Err(Error::internal(format!("a file operation failed: {e}"))),
    }
}

#[async_trait]
impl Backend for FsBackend {
    fn check_allowed(&self, path: &str) -> Result<()> {
        match Path::new("/").join(path).canonicalize() {
            Ok(real) if self.allowed(&real) => Ok(()),
            Ok(_) => Err(self.refused(path)),
            // The path does not exist (yet), so check its nearest ancestor.
            Err(_) => self.resolve_ancestor(path).map(|_| ()),
        }
    }

    fn confined(&self, scope: &Arc<TableScope>) -> Option<Arc<dyn Backend>> {
        Some(Arc::new(Self { scope: Some(Arc::clone(scope)), ..self.clone() }))
    }

    fn check_writable(&self, path: &str) -> Result<()> {
        self.check_scope(path, Access::Write)
    }

    async fn follow_links(&self, path: &str) -> Result<String> {
        let (this, path) = (self.clone(), path.to_owned());
        blocking(move || Ok(this.resolve(&path)?.to_string_lossy().trim_start_matches('/').to_owned())).await
    }

    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
        listing::list(self.clone(), prefix)
    }

    async fn list_directory(&self, request: PageRequest) -> Result<DirectoryPage> {
        let this = self.clone();
        blocking(move || listing::page(&this, &request)).await
    }

    async fn head(&self, path: &str) -> Result<FileEntry> {
        let (this, path) = (self.clone(), path.to_owned());
        blocking(move || {
            let meta = std::fs::metadata(this.resolve(&path)?).map_err(|e| explain(e, &path))?;
            if !meta.is_file() {
                return Err(Error::not_found(format!("'/{path}' is not a file")));
            }
            Ok(FileEntry { version: version_of(&meta), path })
        })
        .await
    }

    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>> {
        let (this, path, version) = (self.clone(), path.to_owned(), version.clone());
        blocking(move || Ok(Arc::new(this.open_now(path, version)?) as Arc<dyn BackendFile>)).await
    }

    async fn read_at_once(&self, files: Vec<(String, FileVersion)>) -> Option<Vec<Result<Bytes>>> {
        let this = self.clone();
        blocking(move || Ok(this.read_whole(&files))).await.ok()
    }

    async fn put(&self, path: &str, bytes: Bytes, new: bool) -> Result<()> {
        let (this, path) = (self.clone(), path.to_owned());
        blocking(move || {
            let mut unfinished = Unfinished::create(this.prepare(&path)?, path)?;
            unfinished.write(&bytes)?;
            unfinished.finish(new)
        })
        .await
    }

    async fn writer(&self, path: &str) -> Result<Box<dyn BackendWriter>> {
        let (this, path) = (self.clone(), path.to_owned());
        blocking(move || {
            let unfinished = Unfinished::create(this.prepare(&path)?, path)?;
            Ok(Box::new(FsWriter(Some(unfinished))) as Box<dyn BackendWriter>)
        })
        .await
    }

    async fn rename(&self, from: &str, to: &str) -> Result<()> {
        let (this, from, to) = (self.clone(), from.to_owned(), to.to_owned());
        blocking(move || {
            let source = this.resolve(&from)?;
            let target = this.prepare(&to)?;
            std::fs::rename(&source, &target).map_err(|e| explain(e, &to))?;
            match target.parent() {
                Some(folder) => File::open(folder).and_then(|f| f.sync_all()).map_err(|e| explain(e, &to)),
                None => Ok(()),
            }
        })
        .await
    }

    async fn remove_version(
        &self,
        path: &str,
        version: &FileVersion,
        to: Option<&Destination>,
    ) -> Result<bool> {
        let (this, path, version, to) = (self.clone(), path.to_owned(), version.clone(), to.cloned());
        blocking(move || {
            let Some(file) = this.to_delete(&path)? else { return Ok(true) };
            let fate = this.fate(to.as_ref())?;
            conditional_delete::remove(&file, &version, &fate).map_err(|e| explain_removal(e, &path, to))
        })
        .await
    }

    async fn resume_removal(
        &self,
        path: &str,
        version: &FileVersion,
        to: Option<&Destination>,
    ) -> Result<()> {
        let (this, path, version, to) = (self.clone(), path.to_owned(), version.clone(), to.cloned());
        blocking(move || {
            let Some(file) = this.to_delete(&path)? else { return Ok(()) };
            let fate = this.fate(to.as_ref())?;
            conditional_delete::resume(&file, &version, &fate).map_err(|e| explain_removal(e, &path, to))
        })
        .await
    }

    async fn delete(&self, path: &str) -> Result<()> {
        let (this, path) = (self.clone(), path.to_owned());
        blocking(move || {
            let Some(file) = this.to_delete(&path)? else { return Ok(()) };
            match std::fs::remove_file(file) {
                Err(e) if e.kind() != IoKind::NotFound => Err(explain(e, &path)),
                _ => Ok(()),
            }
        })
        .await
    }
}

#[derive(Debug, Clone)]
pub(super) struct FsFile {
    pub(super) file: Arc<File>,
    path: String,
    version: FileVersion,
}

impl FsFile {
    pub(super) fn read_now(&self, range: Range<u64>) -> Result<Bytes> {
        let Self { file, path, version } = self;
        let len = usize::try_from(range.end.saturating_sub(range.start))
            .map_err(|_| Error::exhausted(format!("'/{path}': the range is too large")))?;
        let bytes = match read_exact_at(file, range.start, len) {
            Err(e) if e.kind() == IoKind::UnexpectedEof => return Err(changed(path)),
            other => other.map_err(|e| explain(e, path))?,
        };
        check_version(file, path, version)?;
        Ok(bytes)
    }
}

fn read_exact_at(file: &File, offset: u64, len: usize) -> std::io::Result<Bytes> {
    let mut pooled = READ_BUFFERS.take_to_overwrite(len);
    file.read_exact_at(pooled.vec(), offset)?;
    Ok(pooled.freeze())
}

#[async_trait]
impl BackendFile for FsFile {
    fn can_split(&self) -> bool {
        true
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let file = self.clone();
        blocking(move || file.read_now(range)).await
    }

    fn cached(&self, range: Range<u64>) -> Option<CachedRange> {
        CachedRange::find(self, range)
    }

    async fn stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let file = self.clone();
        Ok(futures::stream::try_unfold(0, move |at| {
            let file = file.clone();
            async move {
                let end = file.version.size.min(at + STREAM_CHUNK);
                if at >= end {
                    return Ok(None);
                }
                Ok(Some((blocking(move || file.read_now(at..end)).await?, end)))
            }
        })
        .boxed())
    }
}

/// A file being written under a hidden name. It is removed if dropped before it is finished.
#[derive(Debug)]
struct Unfinished {
    file: File,
    sync: EarlySync,
    hidden: PathBuf,
    target: PathBuf,
    path: String,
    done: bool,
}

impl Unfinished {
    fn create(target: PathBuf, path: String) -> Result<Self> {
        let hidden = target.with_file_name(format!("{UNFINISHED}{}", Uuid::new_v4().simple()));
        let file =
            OpenOptions::new().write(true).create_new(true).open(&hidden).map_err(|e| explain(e, &path))?;
        Ok(Self { file, sync: EarlySync::default(), hidden, target, path, done: false })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.file.write_all(bytes).map_err(|e| explain(e, &self.path))
    }

    /// Syncs the file, gives it its final name, then syncs the directory, so that an acknowledged write survives a power
    /// failure.
    fn finish(mut self, new: bool) -> Result<()> {
        let placed = self.sync.finish(&self.file).and_then(|()| {
            if new {
                std::fs::hard_link(&self.hidden, &self.target)
            } else {
                std::fs::rename(&self.hidden, &self.target)
            }
        });
        match placed {
            Err(e) if e.kind() == IoKind::AlreadyExists => {
                return Err(Error::already_exists(format!("file '/{}' already exists", self.path)));
            }
            other => other.map_err(|e| explain(e, &self.path))?,
        }
        self.done = !new;
        if let Some(folder) = self.target.parent() {
            File::open(folder).and_then(|folder| folder.sync_all()).map_err(|e| explain(e, &self.path))?;
        }
        Ok(())
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if !self.done {
            let _ = std::fs::remove_file(&self.hidden);
        }
    }
}

struct FsWriter(Option<Unfinished>);

impl FsWriter {
    fn take(&mut self) -> Result<Unfinished> {
        self.0
            .take()
            .ok_or_else(|| Error::internal("a file was written to after it was finished or had failed"))
    }
}

#[async_trait]
impl BackendWriter for FsWriter {
    async fn write(&mut self, bytes: Bytes) -> Result<()> {
        let mut unfinished = self.take()?;
        let unfinished = blocking(move || {
            unfinished.write(&bytes)?;
            let counted = unfinished.sync.count(&unfinished.file, bytes.len());
            counted.map_err(|e| explain(e, &unfinished.path))?;
            Ok(unfinished)
        })
        .await?;
        self.0 = Some(unfinished);
        Ok(())
    }

    async fn finish(&mut self) -> Result<()> {
        let unfinished = self.take()?;
        blocking(move || unfinished.finish(false)).await
    }

    async fn abort(&mut self) -> Result<()> {
        self.0 = None;
        Ok(())
    }
}
