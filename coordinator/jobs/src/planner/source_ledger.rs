//! Opens a table's ledger for a location, under all the names that its store has.

use stevedore_state::catalog::Table;
use stevedore_state::ledger::{StoreLedger, Verdicts, known_stores};
use stevedore_state::pipes::{first_query, replaced_tables};
use stevedore_state::rebuilds::origins;
use stevedore_state::view::ReadView;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::location::aliases::{is_same_bucket, is_same_store, kinds_like};

pub struct SourceLedger {
    pub verdicts: Verdicts,
    /// Other names of the store, known or declared.
    pub aliases: Vec<StoreIdentity>,
    /// Buckets of the same name at other endpoints or revisions, from which the table has loaded files.
    pub namesakes: Vec<(StoreIdentity, Verdicts)>,
}

impl SourceLedger {
    pub fn open(view: &dyn ReadView, table: &Table, source: &ResolvedSource) -> Result<Self> {
        let (aliases, others) = stores_of_the_same_bucket(view, source)?;
        let names: Vec<StoreIdentity> = aliases.iter().chain([&source.identity]).cloned().collect();
        let verdicts = Verdicts::open(view, StoreLedger::open(view, table, &names)?)?;
        let mut namesakes: Vec<(StoreIdentity, Verdicts)> = Vec::new();
        for store in others {
            let theirs = Verdicts::open(view, StoreLedger::open(view, table, std::slice::from_ref(&store))?)?;
            let mut is_covered = verdicts.ledger().covers(view, &store)?;
            for (_, known) in &namesakes {
                is_covered |= known.ledger().covers(view, &store)?;
            }
            if !is_covered && !theirs.is_empty() {
                namesakes.push((store, theirs));
            }
        }
        Ok(Self { verdicts, aliases, namesakes })
    }

    /// The ledger of the last dropped table of this name, if a query has since filled the new one.
    pub(super) fn of_replaced_table(
        view: &dyn ReadView,
        table: &Table,
        source: &ResolvedSource,
    ) -> Result<Option<Verdicts>> {
        if table.num_rows == 0 || first_query(view, table)?.is_none() || origins(view, table)?.is_decided {
            return Ok(None);
        }
        replaced_tables(view, table)?
            .first()
            .map(|old| Ok(Self::open(view, old, source)?.verdicts))
            .transpose()
    }
}

/// Other store identities with the source's bucket name, split into aliases of the same store and the rest.
fn stores_of_the_same_bucket(
    view: &dyn ReadView,
    source: &ResolvedSource,
) -> Result<(Vec<StoreIdentity>, Vec<StoreIdentity>)> {
    let own = &source.identity;
    let (mut aliases, mut others) = (source.declared_aliases().to_vec(), Vec::new());
    if source.is_internal() {
        return Ok((aliases, others));
    }
    for kind in kinds_like(&own.kind) {
        for store in known_stores(view, kind)? {
            if !is_same_bucket(&store, own) || store == *own || aliases.contains(&store) {
                continue;
            }
            match std::iter::once(own)
                .chain(source.declared_aliases())
                .any(|name| is_same_store(name, &store))
            {
                true => aliases.push(store),
                false => others.push(store),
            }
        }
    }
    Ok((aliases, others))
}
