//! `stevedore certs`: creates a CA and certificates for users who have no CA.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PublicKeyData, SanType,
};
use sha2::{Digest, Sha256};
use stevedore_server::tls::{REVOKED_FILE, Role, fingerprint};
use stevedore_types::local_file::{NewFile, write};
use stevedore_types::{Error, Result};

const CA_CERTIFICATE: &str = "ca.crt";
pub(super) const CA_KEY: &str = "ca.key";
/// Lists every key that was issued a certificate here, with its process name. Renewal leaves older certificates valid.
const ISSUED_FILE: &str = "issued.txt";
const CA_DAYS: u32 = 3650;
/// Certificates are backdated by this much, for machines whose clocks are behind.
const SINCE: Duration = Duration::from_secs(3600);
/// Hosts that every certificate includes, for clients on the same machine.
const OWN_HOST: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

#[derive(Debug, Args)]
pub(super) struct CertsArgs {
    /// The output directory, which holds the CA and one subdirectory per process. A CA is created if there is none.
    #[arg(long, default_value = "./stevedore-certs")]
    out: PathBuf,
    /// The cluster name, as in the coordinators' configuration.
    #[arg(long, env = "STEVEDORE_CLUSTER_ID", default_value = "stevedore")]
    cluster_id: String,
    /// Create a certificate for a coordinator or `stevedore local`. NAME is its subdirectory, followed by the hosts and
    /// addresses that clients connect to, as in coordinator-1=db1.example.com,10.0.0.1. May be repeated.
    #[arg(long = "coordinator", value_name = "NAME=HOST,…")]
    coordinators: Vec<String>,
    /// Create a certificate for a worker; hosts are optional. A name that is also passed to --coordinator gets one certificate
    /// for both roles. May be repeated.
    #[arg(long = "worker", value_name = "NAME")]
    workers: Vec<String>,
    /// Revoke all certificates issued to this name so far. Afterwards, copy the new revoked.txt to every process.
    #[arg(long, value_name = "NAME")]
    revoke: Vec<String>,
    /// How long the certificates are valid, in days.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

pub(super) fn run(args: CertsArgs) -> Result<()> {
    if args.coordinators.is_empty() && args.workers.is_empty() && args.revoke.is_empty() {
        return Err(Error::invalid("no coordinator or worker specified")
            .hint("use --coordinator NAME=HOST for each coordinator and --worker NAME for each worker"));
    }
    let coordinators = args.coordinators.iter().map(|text| (text, Role::Coordinator));
    let workers = args.workers.iter().map(|text| (text, Role::Worker));
    let mut processes: Vec<Process<'_>> = Vec::new();
    for (text, role) in coordinators.chain(workers) {
        let process = Process::parse(text, role)?;
        match processes.iter_mut().find(|other| other.name == process.name) {
            Some(other) => {
                other.hosts.extend(process.hosts);
                other.roles.extend(process.roles);
            }
            None => processes.push(process),
        }
    }
    if !args.revoke.is_empty() {
        revoke(&args.out, &args.revoke)?;
    }
    if !processes.is_empty() {
        issue(&args, &processes)?;
    }
    hand_out_revoked(&args.out)
}

fn issue(args: &CertsArgs, processes: &[Process<'_>]) -> Result<()> {
    std::fs::create_dir_all(&args.out)
        .map_err(|e| Error::from(e).context(format!("directory '{}'", args.out.display())))?;
    let (issuer, ca) = authority(&args.out)?;
    let mut issued = read_list(&args.out.join(ISSUED_FILE))?;
    for process in processes {
        let folder = args.out.join(process.name);
        std::fs::create_dir_all(&folder)
            .map_err(|e| Error::from(e).context(format!("directory '{}'", folder.display())))?;
        let (certificate, key) = process.certificate(&args.cluster_id, args.days, &issuer)?;
        issued.push(format!("{} {}", fingerprint(&key.subject_public_key_info()), process.name));
        write_list(&args.out.join(ISSUED_FILE), &issued)?;
        NewFile::create_private(&folder.join("tls.key"))?.finish_with(key.serialize_pem())?;
        write(&folder.join("tls.crt"), &certificate)?;
        write(&folder.join(CA_CERTIFICATE), &ca)?;
        println!("{}", folder.display());
    }
    Ok(())
}

/// Adds all keys of these processes to the revocation list next to the CA.
fn revoke(folder: &Path, names: &[String]) -> Result<()> {
    let issued = read_list(&folder.join(ISSUED_FILE))?;
    let path = folder.join(REVOKED_FILE);
    let mut revoked = read_list(&path)?;
    for name in names {
        let keys: Vec<String> =
            issued.iter().filter(|line| name_in(line) == Some(name.as_str())).cloned().collect();
        if keys.is_empty() {
            let message = format!("no certificate was issued for '{name}' in '{}'", folder.display());
            return Err(
                Error::not_found(message).hint(format!("{ISSUED_FILE} in that directory lists the names"))
            );
        }
        revoked.retain(|line| !keys.contains(line));
        revoked.extend(keys);
    }
    write_list(&path, &revoked)?;
    println!("Copy {} to every process, next to its {CA_CERTIFICATE}.", path.display());
    Ok(())
}

/// Copies the revocation list into each process's directory.
fn hand_out_revoked(folder: &Path) -> Result<()> {
    let revoked = read_list(&folder.join(REVOKED_FILE))?;
    if revoked.is_empty() {
        return Ok(());
    }
    let issued = read_list(&folder.join(ISSUED_FILE))?;
    for line in &issued {
        if let Some(own) = name_in(line).map(|name| folder.join(name)).filter(|own| own.is_dir()) {
            write_list(&own.join(REVOKED_FILE), &revoked)?;
        }
    }
    Ok(())
}

fn name_in(line: &str) -> Option<&str> {
    line.split_once(' ').map(|(_, name)| name)
}

/// Returns the lines of a file, or none if it is missing.
fn read_list(path: &Path) -> Result<Vec<String>> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(text.lines().map(str::to_owned).collect()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(Error::from(error).context(format!("'{}'", path.display()))),
    }
}

fn write_list(path: &Path, lines: &[String]) -> Result<()> {
    write(path, format!("{}\n", lines.join("\n")))
}

/// A process that gets a certificate.
struct Process<'a> {
    name: &'a str,
    hosts: Vec<&'a str>,
    roles: Vec<Role>,
}

impl<'a> Process<'a> {
    fn parse(text: &'a str, role: Role) -> Result<Self> {
        let (name, hosts) = text.split_once('=').unwrap_or((text, ""));
        if name.is_empty() || name.starts_with('.') || name.contains(['/', '\\', '\n']) {
            return Err(Error::invalid(format!("'{name}' is not a valid name for a certificate directory"))
                .hint(format!("use --{role} NAME=HOST,HOST")));
        }
        let hosts = hosts.split(',').filter(|host| !host.is_empty()).collect();
        Ok(Self { name, hosts, roles: vec![role] })
    }

    /// Creates the process's certificate (as PEM) and key.
    fn certificate(
        &self,
        cluster_id: &str,
        days: u32,
        issuer: &Issuer<'_, KeyPair>,
    ) -> Result<(String, KeyPair)> {
        let hosts: Vec<String> = self.hosts.iter().chain(&OWN_HOST).map(|host| (*host).to_owned()).collect();
        let failed = |e| Error::invalid(format!("cannot create a certificate for '{}': {e}", self.name));
        let mut params = CertificateParams::new(hosts).map_err(failed)?;
        for role in &self.roles {
            let uri = Ia5String::try_from(role.uri(cluster_id)).map_err(failed)?;
            params.subject_alt_names.push(SanType::URI(uri));
        }
        params.distinguished_name = named(self.name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        valid_for(&mut params, days);
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, issuer).map_err(failed)?;
        Ok((certificate.pem(), key))
    }
}

/// Returns the directory's CA and its certificate as PEM. Creates the CA if there is none.
fn authority(folder: &Path) -> Result<(Issuer<'static, KeyPair>, String)> {
    let (certificate_path, key_path) = (folder.join(CA_CERTIFICATE), folder.join(CA_KEY));
    if !key_path.exists() && certificate_path.exists() {
        return Err(Error::invalid(format!(
            "'{}' contains a CA certificate but not its key, {CA_KEY}",
            folder.display()
        ))
        .hint("create certificates in the directory that has the key"));
    }
    let failed = |e| Error::invalid(format!("CA key '{}': {e}", key_path.display()));
    if !key_path.exists() {
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = ca_params(&key).self_signed(&key).map_err(failed)?;
        NewFile::create_private(&key_path)?.finish_with(key.serialize_pem())?;
        write(&certificate_path, certificate.pem())?;
    }
    let read = |path: &Path| {
        std::fs::read_to_string(path).map_err(|e| Error::from(e).context(format!("'{}'", path.display())))
    };
    let key = KeyPair::from_pem(&read(&key_path)?).map_err(failed)?;
    Ok((Issuer::new(ca_params(&key), key), read(&certificate_path)?))
}

fn ca_params(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    // The name is derived from the key, so the old and the new CA differ while one replaces the other.
    let id = hex::encode(Sha256::digest(key.der_bytes()));
    params.distinguished_name = named(&format!("Stevedore CA {}", &id[..8]));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    valid_for(&mut params, CA_DAYS);
    params
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn valid_for(params: &mut CertificateParams, days: u32) {
    let now = SystemTime::now();
    params.not_before = (now - SINCE).into();
    params.not_after = (now + Duration::from_secs(u64::from(days) * 24 * 3600)).into();
}
