//! The commands that coordinators of the previous release cannot apply.

use stevedore_types::feature_level::KNOWN_LEVEL;

use super::Command;
use crate::sealing::{SealingCommand, SecretLocation};
use crate::statements::StatementCommand;
use crate::tasks::TaskCommand;

impl Command {
    /// The feature level that the state needs before this command is proposed. 0 if the previous release knows it.
    pub fn level(&self) -> u32 {
        if self.is_unreleased() { KNOWN_LEVEL } else { 0 }
    }

    fn is_unreleased(&self) -> bool {
        match self {
            Self::Owned { command, .. }
            | Self::Sponsored { command, .. }
            | Self::Diagnosed { command, .. }
            | Self::Statement(StatementCommand::Run { command, .. }) => command.is_unreleased(),
            Self::Task(command) => match command.without_alert_options() {
                TaskCommand::Create { definition, .. }
                | TaskCommand::Alter { definition, .. }
                | TaskCommand::AlterAs { definition, .. } => !definition.sealed.is_empty(),
                _ => false,
            },
            Self::Sealing(SealingCommand::Reseal { place: SecretLocation::Task { .. }, .. }) => true,
            _ => false,
        }
    }
}
