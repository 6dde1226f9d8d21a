//! Lists what a script and its procedures do with streams, in the order of their text, without running them.

use stevedore_parser::ast::{
    Call, Fragment, Instruction, KeyedAction, ObjectRef, ProcedureStatement, RelationRef, RelationTarget,
    Script, Statement, StreamOptions, TransactionControl,
};
use stevedore_parser::variables::{Variables, inline};
use stevedore_parser::{scripting, task};
use stevedore_state::procedures::overloads;
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, streams};
use stevedore_types::Result;
use stevedore_types::ids::TableId;

use crate::definition::script_of;

/// Recursive calls and nested loops would make a trace arbitrarily long.
const MAX_INSTRUCTIONS: usize = 1_000;
const MAX_CALL_DEPTH: usize = 8;
/// What `IDENTIFIER(:x)` names.
const UNKNOWN_NAME: &str = "?";

/// Names of streams include their database.
#[derive(Clone, PartialEq)]
pub(super) enum Event {
    Read(ObjectRef),
    Consume {
        stream: ObjectRef,
        table: TableId,
        /// With MAX_BATCH_SIZE.
        is_partial: bool,
    },
    /// `None` for files, or if the table is unknown.
    Write(Option<TableId>),
    Begin,
    /// COMMIT or ROLLBACK.
    End,
    /// RETURN or THROW.
    Exit,
    /// A statement whose effect on streams is known only when it runs.
    Unknown,
}

#[derive(Clone)]
pub(super) struct Step {
    pub(super) event: Event,
    /// The numbers of the branches that must be taken to reach it.
    pub(super) branches: Vec<usize>,
}

impl Step {
    /// Whether every run that reaches this step also reaches `other`.
    pub(super) fn implies(&self, other: &Self) -> bool {
        other.branches.iter().all(|branch| self.branches.contains(branch))
    }
}

pub(super) struct Trace<'a> {
    view: &'a dyn ReadView,
    pub(super) steps: Vec<Step>,
    /// Whether the script may consume streams that the steps lack.
    pub(super) is_incomplete: bool,
    visited_instructions: usize,
}

/// The surroundings of a statement.
#[derive(Clone)]
struct Scope {
    database: String,
    branches: Vec<usize>,
    call_depth: usize,
}

pub(super) fn qualified(name: &ObjectRef, database: &str) -> ObjectRef {
    ObjectRef {
        database: Some(name.database.as_deref().unwrap_or(database).to_owned()),
        name: name.name.clone(),
    }
}

impl<'a> Trace<'a> {
    pub(super) fn from_body(view: &'a dyn ReadView, body: &str, database: &str) -> Result<Self> {
        let mut trace = Self { view, steps: Vec::new(), is_incomplete: false, visited_instructions: 0 };
        let scope = Scope { database: database.to_owned(), branches: Vec::new(), call_depth: 0 };
        trace.add_script(scripting::compile(body, &[]), &scope)?;
        Ok(trace)
    }

    pub(super) fn consumes(&self, name: &ObjectRef) -> bool {
        self.steps.iter().any(|step| matches!(&step.event, Event::Consume { stream, .. } if stream == name))
    }

    fn add_script(&mut self, script: Result<Script>, caller: &Scope) -> Result<()> {
        let is_within_limits =
            caller.call_depth < MAX_CALL_DEPTH && self.visited_instructions < MAX_INSTRUCTIONS;
        let Some(script) = script.ok().filter(|_| is_within_limits) else {
            self.add_unknown(caller);
            return Ok(());
        };
        let mut scope = Scope { call_depth: caller.call_depth + 1, ..caller.clone() };
        // The number and the target of each forward jump that can skip the current instruction.
        let mut jumps: Vec<(usize, usize)> = Vec::new();
        let mut first_steps = Vec::new();
        for (index, (_, instruction)) in script.instructions.iter().enumerate() {
            self.visited_instructions += 1;
            first_steps.push(self.steps.len());
            jumps.retain(|(_, target)| *target > index);
            scope.branches.truncate(caller.branches.len());
            scope.branches.extend(jumps.iter().map(|(number, _)| *number));
            match instruction {
                Instruction::Run { statement, .. } => self.add_fragment("", statement, &mut scope)?,
                Instruction::Assign { value: expression, .. }
                | Instruction::JumpUnless { condition: expression, .. } => {
                    self.add_fragment("SELECT ", expression, &mut scope)?;
                }
                _ => {}
            }
            match instruction {
                Instruction::Jump { to } | Instruction::JumpUnless { to, .. } if *to > index => {
                    jumps.push((self.visited_instructions, *to));
                }
                // Other loops usually test the stream, and repeat only while it has new rows.
                Instruction::Jump { to }
                    if matches!(script.instructions[*to].1, Instruction::Next { .. }) =>
                {
                    self.add_second_round(first_steps[*to], &scope);
                }
                _ => {}
            }
            let is_exit = matches!(
                instruction,
                Instruction::Return(_) | Instruction::ReturnRows(_) | Instruction::Throw(_)
            );
            if is_exit && !jumps.is_empty() {
                self.add(Event::Exit, &scope);
            }
        }
        Ok(())
    }

    /// Repeats the body of a FOR loop. A consumer in one of its branches may run in one round only.
    fn add_second_round(&mut self, first_step: usize, scope: &Scope) {
        if self.steps.len() < MAX_INSTRUCTIONS {
            let mut round = self.steps[first_step..].to_vec();
            round.retain(|step| {
                step.branches == scope.branches || !matches!(step.event, Event::Consume { .. })
            });
            self.steps.extend(round);
        }
    }

    fn add_fragment(&mut self, prefix: &str, fragment: &Fragment, scope: &mut Scope) -> Result<()> {
        let sql = format!("{prefix}{}", fragment.text);
        let parse_with = |value: String| {
            let values: Variables =
                fragment.bindings.iter().map(|binding| (binding.name.clone(), value.clone())).collect();
            task::parse(inline(&sql, &values).as_deref().unwrap_or(&sql))
        };
        match parse_with(format!("'\"{UNKNOWN_NAME}\"'")).or_else(|_| parse_with("1".to_owned())) {
            Ok(statement) => self.add_statement(&statement, scope)?,
            Err(_) => self.add_unknown(scope),
        }
        Ok(())
    }

    fn add_statement(&mut self, statement: &Statement, scope: &mut Scope) -> Result<()> {
        match statement {
            Statement::WithSettings { statement, .. } => self.add_statement(statement, scope)?,
            Statement::Use { database } => scope.database.clone_from(database),
            Statement::Transaction(TransactionControl::Begin) => self.add(Event::Begin, scope),
            Statement::Transaction(_) => self.add(Event::End, scope),
            Statement::Procedure(ProcedureStatement::Call(call)) => self.add_call(call, scope)?,
            Statement::Procedure(ProcedureStatement::ExecuteImmediate { script }) => {
                self.add_script(scripting::compile(script.expose(), &[]), scope)?;
            }
            Statement::Query(query) => self.add_relations(&query.relations, false, scope)?,
            Statement::Unload(unload) => {
                self.add_relations(&unload.query.relations, true, scope)?;
                self.add(Event::Write(None), scope);
            }
            Statement::ConsumeStream { stream } => {
                self.add_relation(stream, StreamOptions { consume: true, max_batch_size: None }, scope)?;
            }
            Statement::Insert(insert) => {
                self.add_write(&insert.table, &insert.source.query().relations, scope)?
            }
            Statement::Replace(replace) => {
                self.add_write(&replace.insert.table, &replace.insert.source.query().relations, scope)?;
            }
            Statement::Mutation(mutation) => self.add_write(&mutation.table, &mutation.relations, scope)?,
            Statement::CreateTable(create) if let Some(query) = &create.as_query => {
                self.add_write(&create.table, &query.relations, scope)?;
            }
            Statement::CopyIntoTable(copy) => self.add_write(&copy.table, &[], scope)?,
            Statement::Keyed(keyed) if matches!(keyed.action, KeyedAction::Refresh { .. }) => {
                self.add_write(&keyed.table, &[], scope)?;
            }
            // These can move an offset too.
            Statement::CreateStream(_) | Statement::ExecuteTask { .. } => self.add_unknown(scope),
            _ => {}
        }
        Ok(())
    }

    fn add_call(&mut self, call: &Call, scope: &Scope) -> Result<()> {
        for argument in &call.arguments {
            if let Ok(Statement::Query(query)) = task::parse(&format!("SELECT {argument}")) {
                self.add_relations(&query.relations, false, scope)?;
            }
        }
        let mut candidates = overloads(self.view, &call.name)?;
        candidates.retain(|known| known.definition.parameters.len() == call.arguments.len());
        match candidates.as_slice() {
            [only] => self.add_script(script_of(&only.definition), scope)?,
            _ => self.add_unknown(scope),
        }
        Ok(())
    }

    fn add_write(&mut self, table: &ObjectRef, sources: &[RelationRef], scope: &Scope) -> Result<()> {
        self.add_relations(sources, true, scope)?;
        let found =
            catalog::table(self.view, table.database.as_deref().unwrap_or(&scope.database), &table.name)?;
        self.add(Event::Write(found.map(|found| found.id)), scope);
        Ok(())
    }

    fn add_relations(&mut self, relations: &[RelationRef], is_write: bool, scope: &Scope) -> Result<()> {
        let mut added = Vec::new();
        for relation in relations {
            let (name, mut options) = match &relation.target {
                RelationTarget::Table(name) => (name, StreamOptions::default()),
                RelationTarget::Stream { stream, options } => (stream, *options),
                _ => continue,
            };
            options.consume |= is_write;
            // One statement consumes a stream once, however often it names it.
            let key = (qualified(name, &scope.database), options.consume);
            if !added.contains(&key) {
                added.push(key);
                self.add_relation(name, options, scope)?;
            }
        }
        Ok(())
    }

    fn add_relation(&mut self, name: &ObjectRef, options: StreamOptions, scope: &Scope) -> Result<()> {
        let database = name.database.as_deref().unwrap_or(&scope.database);
        self.is_incomplete |= options.consume && [database, name.name.as_str()].contains(&UNKNOWN_NAME);
        let Some(found) = streams::stream(self.view, database, &name.name)? else { return Ok(()) };
        let stream = qualified(name, database);
        let event = if options.consume {
            Event::Consume { stream, table: found.table, is_partial: options.max_batch_size.is_some() }
        } else {
            Event::Read(stream)
        };
        self.add(event, scope);
        Ok(())
    }

    fn add_unknown(&mut self, scope: &Scope) {
        self.is_incomplete = true;
        self.add(Event::Unknown, scope);
    }

    fn add(&mut self, event: Event, scope: &Scope) {
        self.steps.push(Step { event, branches: scope.branches.clone() });
    }
}
