//! Whether the Iceberg REST catalog gives clients temporary credentials for the files of a table.

use clap::Args;
use stevedore_coordinator::node::StartOptions;
use stevedore_types::{Error, Result};

use crate::config::CoordinatorFile;

#[derive(Debug, Clone, Args)]
pub(super) struct VendingArgs {
    /// Give clients of the Iceberg REST catalog temporary credentials for the tables that they may use.
    #[arg(long, env = "STEVEDORE_VEND_CREDENTIALS")]
    vend_credentials: bool,
    /// The role to assume for those credentials. Required for a warehouse on AWS.
    #[arg(long, env = "STEVEDORE_VENDING_ROLE_ARN", value_name = "ARN")]
    vending_role_arn: Option<String>,
}

impl VendingArgs {
    pub(super) fn apply(self, file: &CoordinatorFile, options: &mut StartOptions) -> Result<()> {
        options.vends_credentials = self.vend_credentials || file.vend_credentials.unwrap_or(false);
        options.vending_role_arn = self.vending_role_arn.or_else(|| file.vending_role_arn.clone());
        if options.vending_role_arn.is_some() && !options.vends_credentials {
            return Err(Error::invalid("vending_role_arn needs vend_credentials"));
        }
        Ok(())
    }
}
