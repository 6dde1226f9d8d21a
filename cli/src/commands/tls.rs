//! A server's TLS options, from flags, environment variables or the configuration file.

use std::path::PathBuf;

use clap::Args;
use stevedore_server::tls::{CertificateFiles, Certificates, ClusterTls, REVOKED_FILE, Role, ServerTls};
use stevedore_storage::protect_local_path;
use stevedore_types::{Error, Result};

use super::certs::CA_KEY;
use crate::config::TlsFile;

#[derive(Debug, Args)]
pub(super) struct TlsArgs {
    /// This process's certificate chain (PEM). Enables TLS on all ports.
    #[arg(long, env = "STEVEDORE_TLS_CERT")]
    tls_cert: Option<PathBuf>,
    /// The certificate's private key (PEM).
    #[arg(long, env = "STEVEDORE_TLS_KEY")]
    tls_key: Option<PathBuf>,
    /// Also accept plaintext connections, for example until all clients use TLS.
    #[arg(long, env = "STEVEDORE_TLS_OPTIONAL")]
    tls_optional: bool,
}

/// TLS options of a cluster member.
#[derive(Debug, Args)]
pub(super) struct ClusterTlsArgs {
    #[command(flatten)]
    own: TlsArgs,
    /// The CAs that sign the certificates of the other cluster processes (PEM).
    #[arg(long, env = "STEVEDORE_TLS_CA")]
    tls_ca: Option<PathBuf>,
    /// A separate certificate for the client and HTTP ports (PEM).
    #[arg(long, env = "STEVEDORE_TLS_CLIENT_CERT")]
    tls_client_cert: Option<PathBuf>,
    /// The private key for --tls-client-cert (PEM).
    #[arg(long, env = "STEVEDORE_TLS_CLIENT_KEY")]
    tls_client_key: Option<PathBuf>,
}

impl TlsArgs {
    /// Returns the TLS configuration of the client ports, or `None` without a certificate.
    pub(super) fn load(self) -> Result<Option<ServerTls>> {
        let certificates = load("tls", self.tls_cert, self.tls_key, None)?;
        if certificates.is_none() && self.tls_optional {
            return Err(optional_without_certificate());
        }
        Ok(certificates.map(|certificates| ServerTls::new(certificates, self.tls_optional)))
    }
}

impl ClusterTlsArgs {
    /// Returns the TLS configuration of the client ports and of connections within the cluster, each `None` without a
    /// certificate.
    pub(super) fn load(self, file: TlsFile, role: Role) -> Result<(Option<ServerTls>, Option<ClusterTls>)> {
        let own = self.own;
        let is_optional = own.tls_optional || file.optional.unwrap_or(false);
        let authorities = self.tls_ca.or(file.ca);
        let of_clients = load(
            "tls_client",
            self.tls_client_cert.or(file.client_cert),
            self.tls_client_key.or(file.client_key),
            None,
        )?;
        let Some(certificates) =
            load("tls", own.tls_cert.or(file.cert), own.tls_key.or(file.key), authorities)?
        else {
            return match of_clients {
                Some(_) => Err(Error::invalid("tls_client_cert is set, but tls_cert is not")
                    .hint("connections within the cluster also need a certificate")),
                None if is_optional => Err(optional_without_certificate()),
                None => Ok((None, None)),
            };
        };
        let cluster = ClusterTls::new(certificates.clone(), role, is_optional)?;
        let clients = ServerTls::new(of_clients.unwrap_or(certificates), is_optional);
        Ok((Some(clients), Some(cluster)))
    }
}

/// Loads a certificate and its key, and watches the files for changes while the process runs.
fn load(
    option: &str,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    authorities: Option<PathBuf>,
) -> Result<Option<std::sync::Arc<Certificates>>> {
    let files = match (certificate, key) {
        (Some(certificate), Some(key)) => CertificateFiles { certificate, key, authorities },
        (None, None) => return Ok(None),
        (Some(_), None) => {
            return Err(Error::invalid(format!("{option}_cert is set, but {option}_key is not")));
        }
        (None, Some(_)) => {
            return Err(Error::invalid(format!("{option}_key is set, but {option}_cert is not")));
        }
    };
    protect(&files);
    let certificates = Certificates::load(files)?;
    tokio::spawn(certificates.clone().keep_fresh());
    Ok(Some(certificates))
}

/// Certificates are no secret, but whoever overwrites one decides whom the server trusts.
fn protect(files: &CertificateFiles) {
    protect_local_path(&files.certificate);
    protect_local_path(&files.key);
    if let Some(authorities) = &files.authorities {
        protect_local_path(authorities);
        protect_local_path(&authorities.with_file_name(REVOKED_FILE));
        // `stevedore certs` keeps it there, or beside the directory that it makes for each process.
        for folder in authorities.ancestors().skip(1).take(2) {
            protect_local_path(&folder.join(CA_KEY));
        }
    }
}

fn optional_without_certificate() -> Error {
    Error::invalid("TLS is set to optional, but there is no certificate").hint("set tls_cert and tls_key")
}

/// The URL scheme of the client port.
pub(super) fn scheme(tls: Option<&ServerTls>) -> &'static str {
    if tls.is_some() { "grpc+tls" } else { "grpc" }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;

    use clap::{CommandFactory, FromArgMatches, Parser};

    use super::super::certs;
    use super::*;

    #[derive(Parser)]
    struct Certs {
        #[command(flatten)]
        args: certs::CertsArgs,
    }

    fn load(arguments: &[String], role: Role) -> Result<(Option<ServerTls>, Option<ClusterTls>)> {
        let command = ClusterTlsArgs::augment_args(clap::Command::new("server"));
        let matches = command.get_matches_from([&["server".to_owned()], arguments].concat());
        ClusterTlsArgs::from_arg_matches(&matches).unwrap().load(TlsFile::default(), role)
    }

    fn files(folder: &Path, kinds: &[(&str, &str)]) -> Vec<String> {
        kinds.iter().map(|(option, file)| format!("--tls-{option}={}", folder.join(file).display())).collect()
    }

    #[tokio::test]
    async fn a_process_of_a_cluster_needs_a_certificate_for_its_role_its_key_and_a_ca() {
        let folder = tempfile::tempdir().unwrap();
        let out = format!("--out={}", folder.path().display());
        let arguments = ["certs", &out, "--cluster-id=one", "--coordinator=c", "--worker=w", "--worker=c"];
        let matches = Certs::command().get_matches_from(arguments);
        certs::run(Certs::from_arg_matches(&matches).unwrap().args).unwrap();
        let refusal = |kinds: &[(&str, &str)], role| {
            load(&files(folder.path(), kinds), role).map(|_| ()).unwrap_err().to_string()
        };
        let of_worker = [("cert", "w/tls.crt"), ("key", "w/tls.key"), ("ca", "ca.crt")];
        for (kinds, role, expected) in [
            (&of_worker[..1], Role::Worker, "tls_key is not"),
            (&of_worker[1..], Role::Worker, "tls_cert is not"),
            (&of_worker[..2], Role::Worker, "tls_ca is not"),
            (&of_worker[..], Role::Coordinator, "stevedore://CLUSTER_ID/coordinator"),
            (&[("client-cert", "w/tls.crt"), ("client-key", "w/tls.key")], Role::Worker, "tls_cert is not"),
        ] {
            let error = refusal(kinds, role);
            assert!(error.contains(expected), "{error}");
        }
        assert!(load(&["--tls-optional".to_owned()], Role::Worker).is_err());
        assert!(load(&[], Role::Worker).unwrap().1.is_none());
        let both = [("cert", "c/tls.crt"), ("key", "c/tls.key"), ("ca", "c/ca.crt")];
        for role in [Role::Coordinator, Role::Worker] {
            let (_, cluster) = load(&files(folder.path(), &both), role).unwrap();
            assert_eq!(cluster.unwrap().cluster(), "one");
        }
    }
}
