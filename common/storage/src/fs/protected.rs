//! Protects the server's own files: allowing a parent directory does not make them accessible through `fs://`. Everything here
//! blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use stevedore_types::local_file::finished_path;

use crate::object::identity::variable;

/// Linux follows no more in one path.
const MAX_LINKS: usize = 40;
/// The variables that name files with the credentials of the machine.
const CREDENTIAL_VARIABLES: [&str; 4] = [
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AZURE_FEDERATED_TOKEN_FILE",
    "GOOGLE_APPLICATION_CREDENTIALS",
];
/// Relative to the home directory.
const GOOGLE_DEFAULT_CREDENTIALS: &str = ".config/gcloud/application_default_credentials.json";

/// Shared by all stores in the process.
static PROTECTED: RwLock<Protected> =
    RwLock::new(Protected { targets: BTreeSet::new(), links: BTreeSet::new(), linked: BTreeMap::new() });

struct Protected {
    /// Canonical paths.
    targets: BTreeSet<PathBuf>,
    /// The links that lead to them. Whoever replaces one decides what the server reads.
    links: BTreeSet<PathBuf>,
    /// The paths that were given with links in them. Kubernetes and certbot renew a key by pointing a link to a new file.
    linked: BTreeMap<PathBuf, Route>,
}

fn protected() -> RwLockReadGuard<'static, Protected> {
    PROTECTED.read().unwrap_or_else(PoisonError::into_inner)
}

/// Where a path leads, and through which links. Their directories are canonical.
#[derive(PartialEq)]
struct Route {
    links: Vec<PathBuf>,
    target: PathBuf,
}

impl Route {
    fn trace(absolute: &Path) -> Option<Self> {
        let mut links = Vec::new();
        let target = follow(absolute, &mut links)?;
        Some(Self { links, target })
    }

    fn enters(&self, root: &Path) -> bool {
        self.target.starts_with(root) || self.links.iter().any(|link| link.starts_with(root))
    }
}

/// Like `canonicalize`, but the path need not exist.
fn follow(path: &Path, links: &mut Vec<PathBuf>) -> Option<PathBuf> {
    let Some(name) = path.file_name() else { return path.canonicalize().ok() };
    let folder = follow(path.parent()?, links)?;
    let entry = folder.join(name);
    match entry.read_link() {
        Ok(target) if links.len() < MAX_LINKS => {
            links.push(entry);
            follow(&folder.join(target), links)
        }
        _ => Some(entry),
    }
}

/// Hides a file or directory, which need not exist yet, from the local stores of this process. It remains accessible through an
/// allowed directory that is this path or is inside it.
pub fn protect_local_path(path: &Path) {
    let Ok(path) = std::path::absolute(path) else { return };
    let Some(route) = Route::trace(&path) else { return };
    let mut protected = PROTECTED.write().unwrap_or_else(PoisonError::into_inner);
    protected.targets.insert(route.target.clone());
    if !route.links.is_empty() {
        protected.links.extend(route.links.iter().cloned());
        protected.linked.insert(path, route);
    }
}

/// Hides the files with which this process signs in to the clouds.
pub fn protect_credential_files() {
    for name in CREDENTIAL_VARIABLES {
        if let Some(file) = variable(&[name]) {
            protect_local_path(Path::new(&file));
        }
    }
    if let Some(home) = variable(&["HOME"]) {
        protect_local_path(&Path::new(&home).join(GOOGLE_DEFAULT_CREDENTIALS));
    }
}

/// What another process needs in order to hide the same files.
pub fn protected_local_paths() -> BTreeSet<String> {
    let protected = protected();
    let paths = protected.targets.iter().chain(protected.linked.keys());
    paths.filter_map(|path| path.to_str().map(str::to_owned)).collect()
}

/// Whether an absolute path leads into or through one of the allowed directories.
pub fn enters_allowed_directory(path: &Path, allowed: &[PathBuf]) -> bool {
    let mut roots = allowed.iter().filter_map(|root| root.canonicalize().ok());
    Route::trace(path).is_some_and(|route| roots.any(|root| route.enters(&root)))
}

/// Whether the allowed directory `root` grants access to `real`, whose directory is canonical.
pub(super) fn reaches(root: &Path, real: &Path) -> bool {
    if !real.starts_with(root) {
        return false;
    }
    follow_changed_links(root);
    let protected = protected();
    if protected.links.contains(real) && real.is_symlink() {
        return false;
    }
    let mut between = real.ancestors().take_while(|path| *path != root);
    !between.any(|path| protected.targets.contains(path))
        && finished_path(real).is_none_or(|path| !protected.targets.contains(&path))
}

/// Makes no system call unless an allowed directory contains the server's files, and links lead to them.
fn follow_changed_links(root: &Path) {
    let mut changed = Vec::new();
    for (path, route) in &protected().linked {
        if route.enters(root) && Route::trace(path).is_some_and(|now| now != *route) {
            changed.push(path.clone());
        }
    }
    for path in changed {
        protect_local_path(&path);
    }
}

/// Whether a directory directly contains a protected file.
pub(super) fn is_parent(folder: &Path) -> bool {
    protected().targets.iter().any(|path| path.parent() == Some(folder))
}
