//! Certificates for processes under test, made by `stevedore certs`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::server;

/// Creates certificates in `folder`, using the CA there: first for the coordinators, then for the workers.
pub fn make(folder: &Path, coordinators: &[String], workers: &[String]) {
    let named = |flag: &str, names: &[String]| {
        names.iter().flat_map(|name| [flag.to_owned(), name.clone()]).collect::<Vec<String>>()
    };
    let output = Command::new(server::binary())
        .args(["certs", "--cluster-id", "test", "--out"])
        .arg(folder)
        .args(named("--coordinator", coordinators))
        .args(named("--worker", workers))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// The certificate of a process, and its key.
pub fn pair(folder: &Path, process: &str) -> (PathBuf, PathBuf) {
    (folder.join(process).join("tls.crt"), folder.join(process).join("tls.key"))
}

/// The TLS line of a process's configuration file.
pub fn settings(folder: &Path, process: &str, is_optional: bool) -> String {
    let (cert, key) = pair(folder, process);
    let ca = folder.join(process).join("ca.crt");
    format!(
        "tls = {{ cert = '{}', key = '{}', ca = '{}', optional = {is_optional} }}\n",
        cert.display(),
        key.display(),
        ca.display()
    )
}
