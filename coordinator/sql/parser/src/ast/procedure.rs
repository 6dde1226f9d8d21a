//! Stored procedures, and the scripts that procedures, tasks and EXECUTE IMMEDIATE run.

use stevedore_types::error::Position;
use stevedore_types::secret::Secret;
use stevedore_types::sql_type::SqlType;

use super::{CreateMode, IntegrationAccess, IntegrationGrant, Statement};

#[derive(Debug, Clone, PartialEq)]
pub enum ProcedureStatement {
    Create(CreateProcedure),
    Drop { procedure: ProcedureRef, if_exists: bool },
    Describe(ProcedureRef),
    ShowCreate(ProcedureRef),
    Show { like: Option<String> },
    Grant(IntegrationGrant),
    Call(Call),
    ExecuteImmediate { script: Secret<String> },
}

impl ProcedureStatement {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create(_) => "CREATE PROCEDURE",
            Self::Drop { .. } => "DROP PROCEDURE",
            Self::Describe(_) => "DESC PROCEDURE",
            Self::ShowCreate(_) => "SHOW CREATE PROCEDURE",
            Self::Show { .. } => "SHOW PROCEDURES",
            Self::Grant(grant) if grant.access == IntegrationAccess::RevokeUsage => "REVOKE",
            Self::Grant(_) => "GRANT",
            Self::Call(_) => "CALL PROCEDURE",
            Self::ExecuteImmediate { .. } => "EXECUTE IMMEDIATE",
        }
    }
}

impl Statement {
    /// Whether this is CALL PROCEDURE or EXECUTE IMMEDIATE, whose columns are known only once it has run.
    pub fn runs_script(&self) -> bool {
        match self {
            Self::WithSettings { statement, .. } => statement.runs_script(),
            Self::Procedure(ProcedureStatement::Call(_) | ProcedureStatement::ExecuteImmediate { .. }) => {
                true
            }
            _ => false,
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreateProcedure {
    pub name: String,
    pub mode: CreateMode,
    pub parameters: Vec<(String, SqlType)>,
    /// `None` for RETURNS TABLE.
    pub returns: Option<SqlType>,
    pub is_nullable: bool,
    /// The columns of RETURNS TABLE. Empty allows any.
    pub columns: Vec<(String, SqlType)>,
    pub comment: String,
    pub body: String,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ProcedureRef {
    pub name: String,
    /// The types that select an overload.
    pub types: Option<Vec<SqlType>>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Call {
    pub name: String,
    /// Expressions, as written.
    pub arguments: Vec<String>,
    /// The number of `?` in them.
    pub parameters: usize,
}

/// A script whose control flow is compiled to jumps, so that running it needs no recursion.
#[derive(Default)]
pub struct Script {
    /// Each with its line.
    pub instructions: Vec<(u32, Instruction)>,
    /// Those of its statements and expressions that use no variable, and can be checked before it runs. A SELECT INTO
    /// a variable is listed as an unsupported statement.
    pub constant_statements: Vec<(Position, Statement)>,
    /// Whether it is more than a list of ordinary statements.
    pub is_procedural: bool,
    /// The lines and names of columns that were probably meant to be variables.
    pub missing_colons: Vec<(u32, String)>,
}

/// The number of a variable. Parameters come first.
pub type Slot = usize;

/// A statement or an expression in which the script's variables are written as session variables.
#[derive(Default)]
pub struct Fragment {
    pub text: String,
    pub bindings: Vec<Binding>,
}

/// The source of a session variable's value.
pub struct Binding {
    pub name: String,
    pub slot: Slot,
    /// For the row of a FOR loop.
    pub column: Option<String>,
}

/// What becomes of a statement's rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RowsTarget {
    Discard,
    Variable(Slot),
    Return,
}

/// `to` is the index of an instruction.
pub enum Instruction {
    Run {
        statement: Fragment,
        target: RowsTarget,
    },
    Assign {
        slot: Slot,
        value: Fragment,
    },
    Jump {
        to: usize,
    },
    JumpUnless {
        condition: Fragment,
        to: usize,
    },
    OpenRange {
        cursor: Slot,
        low: Fragment,
        high: Fragment,
        is_reverse: bool,
    },
    OpenRows {
        cursor: Slot,
        rows: Slot,
    },
    /// Moves the cursor's next item into `slot`, or jumps if there is none.
    Next {
        cursor: Slot,
        slot: Slot,
        to: usize,
    },
    Return(Option<Fragment>),
    ReturnRows(Slot),
    Throw(Fragment),
}
