//! Pipes.

use super::{CopyInto, CreateMode, GivenName};

#[derive(Debug, Clone, PartialEq)]
pub enum PipeStatement {
    Create(CreatePipe),
    /// ALTER PIPE … SET or UNSET.
    Alter {
        name: String,
        if_exists: bool,
        options: Vec<PipeOption>,
    },
    /// ALTER PIPE … REFRESH or RETRY.
    Queue {
        name: String,
        if_exists: bool,
        files: PipeFiles,
    },
    Drop {
        name: String,
        if_exists: bool,
    },
    Describe {
        name: String,
    },
    Show {
        like: Option<String>,
    },
}

impl PipeStatement {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Create(_) => "CREATE PIPE",
            Self::Alter { .. } | Self::Queue { .. } => "ALTER PIPE",
            Self::Drop { .. } => "DROP PIPE",
            Self::Describe { .. } => "DESC PIPE",
            Self::Show { .. } => "SHOW PIPES",
        }
    }

    pub fn options(&self) -> &[PipeOption] {
        match self {
            Self::Create(CreatePipe { options, .. }) | Self::Alter { options, .. } => options,
            _ => &[],
        }
    }

    /// The warehouse that the statement names.
    pub fn warehouse(&self) -> Option<&str> {
        self.options().iter().find_map(|option| match option {
            PipeOption::Warehouse(name) => Some(name.as_str()),
            _ => None,
        })
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreatePipe {
    pub name: String,
    pub mode: CreateMode,
    pub options: Vec<PipeOption>,
    pub copy: Box<CopyInto>,
    /// The COPY as written.
    pub text: String,
}

/// An option and its new value. UNSET yields the default value. Durations are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PipeOption {
    AutoIngest(bool),
    Integration(Option<GivenName>),
    ErrorIntegration(Option<GivenName>),
    Warehouse(String),
    StartWith { only_new_files: bool },
    MaxDelay(Option<u64>),
    BatchSize(Option<u32>),
    ListInterval(Option<u64>),
    IdleAlertAfter(Option<u64>),
    Paused(bool),
    Comment(String),
}

/// The files that ALTER PIPE queues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PipeFiles {
    Refresh {
        prefix: String,
        modified_after: Option<String>,
    },
    /// `None` selects all failed files.
    Retry(Option<Vec<String>>),
}

/// ALTER PIPE … MODIFY COPY.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModifyCopy {
    pub pipe: String,
    pub if_exists: bool,
    /// The options, as written.
    pub clauses: String,
}

/// ALTER PIPE … DISMISS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DismissFiles {
    pub pipe: String,
    pub if_exists: bool,
    /// `None` selects all failed and skipped files.
    pub files: Option<Vec<String>>,
}

/// ALTER PIPE … ACCEPT FILES.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcceptFiles {
    pub pipe: String,
    pub if_exists: bool,
    pub files: Vec<String>,
    pub acceptance: stevedore_types::drift::Acceptance,
}

/// ALTER PIPE … RELOAD.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReloadFiles {
    pub pipe: String,
    pub if_exists: bool,
    pub pattern: Option<String>,
    pub dry_run: bool,
}

/// ALTER PIPE … REPLACE FILES.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplaceFiles {
    pub pipe: String,
    pub if_exists: bool,
    /// Files that the table has loaded.
    pub loaded: Vec<String>,
    /// Files that the pipe holds.
    pub corrections: Vec<String>,
}

/// ALTER PIPE … ADOPT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptFiles {
    pub pipe: String,
    pub if_exists: bool,
    pub adopted: Adopted,
    /// BEFORE: a timestamp.
    pub before: Option<String>,
}

/// Which of a pipe's files its table already has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Adopted {
    /// Those that were loaded into an earlier table, or from an earlier address.
    History,
    /// Those that exist.
    Files,
    Nothing,
}
