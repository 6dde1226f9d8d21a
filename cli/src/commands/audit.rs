//! Audit log options.

use clap::Args;
use stevedore_cluster::config::{AuditConfig, AuditTarget};
use stevedore_types::clock::DAY_MS;

use crate::config::{AuditFile, CoordinatorFile};

#[derive(Debug, Args)]
pub(super) struct AuditArgs {
    /// Where to write the audit log [default: file]
    #[arg(long, env = "STEVEDORE_AUDIT")]
    audit: Option<AuditFile>,
    /// Maximum total size of the audit log files, in MiB [default: 512]
    #[arg(long, env = "STEVEDORE_AUDIT_KEEP_MIB", value_parser = clap::value_parser!(u32).range(1..))]
    audit_keep_mib: Option<u32>,
    /// Maximum age of the audit log files, in days [default: 90]
    #[arg(long, env = "STEVEDORE_AUDIT_KEEP_DAYS")]
    audit_keep_days: Option<u32>,
}

impl AuditArgs {
    /// Takes each setting from the flags, then the configuration file, then the defaults.
    pub(super) fn or(&self, file: &CoordinatorFile) -> AuditConfig {
        let defaults = AuditConfig::default();
        AuditConfig {
            target: match self.audit.or(file.audit) {
                Some(AuditFile::Off) => AuditTarget::Off,
                Some(AuditFile::File) => AuditTarget::File,
                Some(AuditFile::Stdout) => AuditTarget::Stdout,
                None => defaults.target,
            },
            keep_bytes: self
                .audit_keep_mib
                .or(file.audit_keep_mib)
                .map_or(defaults.keep_bytes, |mib| u64::from(mib.max(1)) << 20),
            keep_ms: self
                .audit_keep_days
                .or(file.audit_keep_days)
                .map_or(defaults.keep_ms, |days| i64::from(days) * DAY_MS),
        }
    }
}
