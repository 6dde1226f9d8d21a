//! Views: validates what their queries read, and expands them in statements.
//!
//! Takes a parsed statement and a function that looks up views. Rewrites the statement to read only tables and stages, so
//! planners and workers never see views. A view becomes `(WITH … SELECT …)`, with one CTE for itself and one for each view it
//! depends on, so nested views do not increase the nesting depth of the text.
//!
//! A user who reads a view does not need privileges on its tables. The user's SQL must therefore never be able to name a
//! relation that a view introduces.

use std::collections::HashMap;

use stevedore_types::quote::worker_name;
use stevedore_types::{Error, Result};

use crate::ast::{
    AnalyzedQuery, InsertSource, LocationRef, ObjectRef, RelationRef, RelationTarget, Statement,
};
use crate::catalog_names::Resolver;
use crate::lexer::{Token, tokenize};
use crate::session::Session;
use crate::variables::{self, Variables};
use crate::{query, statement_text};

/// The prefix of the names that view expansion introduces.
const GENERATED: &str = "__in_view_";
/// The maximum nesting depth of views.
const MAX_LEVELS: usize = 32;
/// The maximum number of view reads in a statement. A worker plans a view again for each reference to it.
const MAX_READS: usize = 1000;
/// The maximum size of a statement after its views are expanded.
const MAX_EXPANDED_BYTES: usize = 8 << 20;

#[derive(Debug, Clone)]
pub struct ViewQuery {
    /// The tables, views and named stages that the view reads.
    pub relations: Vec<RelationRef>,
    sql: String,
    is_repeatable: bool,
}

impl ViewQuery {
    /// Parses the stored text of a view. Unqualified names are resolved in `database`.
    ///
    /// # Errors
    /// Any error that CREATE VIEW would return.
    pub fn parse(text: &str, database: &str, session: &Session<'_>) -> Result<Self> {
        let tokens = tokenize(text).map_err(|failed| failed.error)?;
        let tokens = session.resolve(variables::resolve(&tokens, &Variables::new())?);
        statement_text::with_stack(|| Self::of_tokens(text, &tokens, Some(database)))
    }

    pub(crate) fn of_tokens(text: &str, tokens: &[Token], database: Option<&str>) -> Result<Self> {
        let (AnalyzedQuery { sql, mut relations, parameters, .. }, is_repeatable) =
            query::analyze_view(text, tokens)?;
        if parameters > 0 {
            return Err(Error::not_supported("a parameter in a view").hint("write the value itself"));
        }
        for relation in &mut relations {
            match &mut relation.target {
                RelationTarget::Table(table)
                | RelationTarget::TableAt { table, .. }
                | RelationTarget::Target(table) => {
                    table.database = table.database.take().or_else(|| database.map(str::to_owned));
                    Resolver::default().object(table);
                }
                RelationTarget::Stage(files) => match files.location {
                    LocationRef::Stage { .. } => {}
                    LocationRef::UserStage { .. } => return Err(not_in_a_view("@~")),
                    // Its credentials would be stored in the catalog unencrypted.
                    LocationRef::Uri { .. } => return Err(not_in_a_view("a URL")),
                },
                RelationTarget::Stream { stream, .. } => {
                    return Err(not_in_a_view(&format!("stream '{}'", stream.name)));
                }
                RelationTarget::Function(function) => {
                    return Err(not_in_a_view(&format!("the function {}", function.name)));
                }
            }
        }
        Ok(Self { relations, sql, is_repeatable })
    }

    /// Restricts the view to the given columns. Each pair is a name in the query and its name in the view.
    #[must_use]
    pub fn with_columns<'a>(self, columns: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let items: Vec<String> = columns
            .map(|(source, name)| format!("\"view\".{} AS {}", worker_name(source), worker_name(name)))
            .collect();
        Self { sql: format!("SELECT {} FROM ({}) AS \"view\"", items.join(", "), self.sql), ..self }
    }
}

/// The error for something that a view cannot read.
pub fn not_in_a_view(what: &str) -> Error {
    Error::not_supported(format!("{what} in a view"))
        .hint("a view can read only tables, other views and named stages")
}

/// Returns the query of a view, or `None` if the name is not a view.
pub type Lookup<'a> = &'a dyn Fn(&ObjectRef) -> Result<Option<ViewQuery>>;

/// Replaces view names with their queries.
///
/// # Errors
/// Any error from the lookup; invalid input for cyclic views; resource exhausted for too many views.
pub fn expand(statement: &mut Statement, lookup: Lookup<'_>) -> Result<()> {
    match statement {
        Statement::Query(query)
        | Statement::Explain { query, .. }
        | Statement::SetVariables { query, .. } => expand_query(query, lookup),
        Statement::Unload(unload) => expand_query(&mut unload.query, lookup),
        Statement::CreateTable(create) => {
            create.as_query.iter_mut().try_for_each(|query| expand_query(query, lookup))
        }
        Statement::Insert(insert) => {
            let (InsertSource::Values { query, .. } | InsertSource::Select(query)) = &mut insert.source;
            expand_query(query, lookup)
        }
        Statement::Replace(replace) => {
            let (InsertSource::Values { query, .. } | InsertSource::Select(query)) =
                &mut replace.insert.source;
            let expansion =
                Expansion::of(vec![&mut query.sql], std::mem::take(&mut query.relations), lookup)?;
            query.relations = expansion.relations;
            replace.repeatable &= expansion.is_repeatable;
            Ok(())
        }
        Statement::Mutation(mutation) | Statement::ExplainMutation { mutation, .. } => {
            let relations = std::mem::take(&mut mutation.relations);
            let expansion = Expansion::of(mutation.pieces_mut(), relations, lookup)?;
            mutation.relations = expansion.relations;
            mutation.repeatable &= expansion.is_repeatable;
            Ok(())
        }
        _ => Ok(()),
    }
}

fn expand_query(query: &mut AnalyzedQuery, lookup: Lookup<'_>) -> Result<()> {
    let expansion = Expansion::of(vec![&mut query.sql], std::mem::take(&mut query.relations), lookup)?;
    query.is_row_by_row &= expansion.names == 0;
    query.relations = expansion.relations;
    Ok(())
}

/// `SELECT * FROM view`, expanded.
///
/// # Errors
/// As [`expand`].
pub fn select_all(view: ObjectRef, lookup: Lookup<'_>) -> Result<AnalyzedQuery> {
    let mut query = AnalyzedQuery {
        sql: "SELECT * FROM \"__rel_0\" AS \"view\"".to_owned(),
        relations: vec![RelationRef { name: "__rel_0".to_owned(), target: RelationTarget::Table(view) }],
        parameters: 0,
        is_constant: false,
        is_row_by_row: false,
    };
    expand_query(&mut query, lookup)?;
    Ok(query)
}

/// The replacement for a relation's name.
struct Replacement {
    sql: String,
    /// The number of view reads that it contains.
    reads: usize,
}

struct Expansion<'a> {
    lookup: Lookup<'a>,
    /// The relations that the expanded statement reads.
    relations: Vec<RelationRef>,
    is_repeatable: bool,
    /// How many names were generated.
    names: usize,
    /// The views that are being expanded, the outermost first.
    path: Vec<ObjectRef>,
    /// The CTEs of the WITH clause under construction.
    queries: Vec<String>,
}

impl<'a> Expansion<'a> {
    fn of(pieces: Vec<&mut String>, relations: Vec<RelationRef>, lookup: Lookup<'a>) -> Result<Self> {
        let (path, queries) = Default::default();
        let mut expansion =
            Self { lookup, relations: Vec::new(), is_repeatable: true, names: 0, path, queries };
        let mut replacements = HashMap::new();
        for relation in relations {
            match expansion.view(&relation.target)? {
                Some(Replacement { sql, reads }) => {
                    let queries = std::mem::take(&mut expansion.queries).join(", ");
                    let sql = format!("(WITH {queries} SELECT * FROM {sql})");
                    replacements.insert(relation.name, Replacement { sql, reads });
                }
                None => expansion.relations.push(relation),
            }
        }
        if !replacements.is_empty() {
            let mut reads = 0;
            for piece in pieces {
                *piece = replaced(piece, &replacements, &mut reads)?;
            }
        }
        Ok(expansion)
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("{GENERATED}{}", self.names)
    }

    /// Adds a view's query to the WITH clause, after the views that it reads. Returns `None` if the target is not a view.
    fn view(&mut self, target: &RelationTarget) -> Result<Option<Replacement>> {
        let RelationTarget::Table(view) = target else { return Ok(None) };
        let Some(query) = (self.lookup)(view)? else { return Ok(None) };
        self.enter(view)?;
        self.is_repeatable &= query.is_repeatable;
        let mut replacements = HashMap::new();
        for RelationRef { name, target } in query.relations {
            let replacement = self.view(&target)?.unwrap_or_else(|| self.relation(target));
            replacements.insert(name, replacement);
        }
        self.path.pop();
        let (name, mut reads) = (self.new_name(), 1);
        self.queries.push(format!("\"{name}\" AS ({})", replaced(&query.sql, &replacements, &mut reads)?));
        Ok(Some(Replacement { sql: format!("\"{name}\""), reads }))
    }

    fn relation(&mut self, target: RelationTarget) -> Replacement {
        let known =
            self.relations.iter().find(|known| known.target == target && known.name.starts_with(GENERATED));
        let name = known.map(|known| known.name.clone()).unwrap_or_else(|| {
            let name = self.new_name();
            self.relations.push(RelationRef { name: name.clone(), target });
            name
        });
        Replacement { sql: format!("\"{name}\""), reads: 0 }
    }

    fn enter(&mut self, view: &ObjectRef) -> Result<()> {
        if self.path.contains(view) {
            let circle = self.path.iter().skip_while(|other| *other != view).chain([view]);
            let circle: Vec<String> = circle.map(ToString::to_string).collect();
            return Err(Error::invalid(format!(
                "view '{view}' depends on itself: {}",
                circle.join(" reads ")
            ))
            .about(&view.name)
            .hint("change the query of one of these views"));
        }
        if self.path.len() >= MAX_LEVELS {
            return Err(too_many(format!(
                "views are nested more than {MAX_LEVELS} levels deep, down to '{view}'"
            )));
        }
        if self.names > 10 * MAX_READS {
            return Err(too_many_reads());
        }
        self.path.push(view.clone());
        Ok(())
    }
}

fn too_many(what: String) -> Error {
    Error::exhausted(what).hint("materialize one of the views as a table: CREATE TABLE … AS SELECT")
}

fn too_many_reads() -> Error {
    too_many(format!("the statement reads views more than {MAX_READS} times"))
}

/// Replaces names in rendered SQL, and adds the resulting view reads to `reads`.
fn replaced(sql: &str, replacements: &HashMap<String, Replacement>, reads: &mut usize) -> Result<String> {
    if sql.to_lowercase().contains(GENERATED) {
        return Err(Error::invalid(format!("'{GENERATED}' is reserved in statements that read views"))
            .hint("choose another name"));
    }
    let mut out = String::with_capacity(sql.len());
    let mut rest = sql;
    while let Some(start) = rest.find(['\'', '"']) {
        let (before, from_quote) = rest.split_at(start);
        let (quoted, after) = from_quote.split_at(quoted_length(from_quote));
        let name = quoted.strip_circumfix('"', '"');
        let replacement = name.and_then(|name| replacements.get(name));
        *reads += replacement.map_or(0, |replacement| replacement.reads);
        if *reads > MAX_READS {
            return Err(too_many_reads());
        }
        out.push_str(before);
        out.push_str(replacement.map_or(quoted, |replacement| &replacement.sql));
        if out.len() > MAX_EXPANDED_BYTES {
            return Err(too_many(format!(
                "the views of the statement expand to more than {} MiB",
                MAX_EXPANDED_BYTES >> 20
            )));
        }
        rest = after;
    }
    out.push_str(rest);
    Ok(out)
}

/// Returns the byte length of the string or quoted name at the start of a text. In rendered SQL, a quote is escaped only by
/// doubling it.
fn quoted_length(text: &str) -> usize {
    let quote = text.bytes().next();
    let mut is_open = false;
    let is_behind = |byte| {
        let is_quote = Some(byte) == quote;
        is_open ^= is_quote;
        !is_quote && !is_open
    };
    text.bytes().position(is_behind).unwrap_or(text.len())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    /// `twice_n` reads the view below it twice.
    fn expanded(sql: &str) -> Result<Statement> {
        let session = Session { user: "ada", database: "d", catalog: "c", version: None };
        let mut statement = crate::parse(sql)?;
        expand(&mut statement, &|view| {
            let text = match (view.name.as_str(), view.name.strip_prefix("twice_")) {
                ("plain" | "twice_0", _) => "SELECT a FROM t".to_owned(),
                ("few", _) => "SELECT a FROM plain LIMIT 3".to_owned(),
                (_, Some(n)) => {
                    format!("SELECT x.a FROM twice_{0} x, twice_{0} y", n.parse::<u8>().unwrap() - 1)
                }
                _ => return Ok(None),
            };
            ViewQuery::parse(&text, "d", &session).map(Some)
        })?;
        Ok(statement)
    }

    #[test]
    fn a_view_that_picks_rows_is_not_read_in_shares() {
        for (view, is_repeatable) in [("plain", true), ("few", false)] {
            let sql = format!("DELETE FROM t WHERE a IN (SELECT a FROM {view})");
            let Statement::Mutation(delete) = expanded(&sql).unwrap() else { panic!("{sql}") };
            assert_eq!(delete.repeatable, is_repeatable, "{sql}");
        }
        for (name, is_row_by_row) in [("t", true), ("few", false)] {
            let Statement::Query(query) = expanded(&format!("SELECT a FROM {name}")).unwrap() else {
                panic!("{name}")
            };
            assert_eq!(query.is_row_by_row, is_row_by_row, "{name}");
        }
    }

    #[test]
    fn a_plan_that_doubles_with_each_view_is_refused() {
        assert!(expanded("SELECT * FROM twice_8").is_ok());
        assert_eq!(expanded("SELECT * FROM twice_30").unwrap_err(), too_many_reads());
    }

    #[test]
    fn a_statement_cannot_name_what_a_view_reads() {
        for (sql, why) in [
            ("WITH __IN_VIEW_1 AS (SELECT 1 AS a) SELECT * FROM plain", "is reserved"),
            ("SELECT \"1 + abs\"(a) FROM plain", "a function name can contain only"),
        ] {
            let error = expanded(sql).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn the_expanded_text_is_limited() {
        let replacements = [("r".to_owned(), Replacement { sql: "v".repeat(60 << 10), reads: 1 })].into();
        let expand = |reads| replaced(&"\"r\",".repeat(reads), &replacements, &mut 0);
        assert!(expand(100).is_ok());
        assert!(expand(200).unwrap_err().to_string().contains("more than 8 MiB"));
    }

    #[test]
    fn only_whole_names_are_replaced() {
        let replacements = [("r".to_owned(), Replacement { sql: "(v)".to_owned(), reads: 1 })].into();
        let sql = r#"'"r"' 'é''"r"' "x""r" "'" "r""#;
        assert_eq!(replaced(sql, &replacements, &mut 0).unwrap(), r#"'"r"' 'é''"r"' "x""r" "'" (v)"#);
    }
}
