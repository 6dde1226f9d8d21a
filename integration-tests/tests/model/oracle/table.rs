//! Explains every difference between two readings of the table.

use std::collections::BTreeMap;

use stevedore_integration_tests::site::Row;

use super::delivery::{Delivery, Dismissal, Load, Loader, State};
use super::{Check, Intent, Oracle, Rule, Setting};
use crate::model::content::{self, Content, delivery_of};
use crate::model::operations::{Dml, Op, Opt, rescues};

pub fn id_of(row: &Row) -> u32 {
    row["id"].parse().unwrap_or_else(|_| panic!("no file has the row {row:?}"))
}

/// Each value of a wide file is either in its own column or rescued.
fn check_rescued(row: &Row, delivery: &Delivery) -> Check {
    let rest = &row["rest"];
    let is_right = match delivery.content {
        Content::Wide => {
            rest.contains(r#""extra":"e""#) != row.get("extra").is_some_and(|value| value == "e")
                && rest.contains("nested") != row["p"].contains("nested")
        }
        _ => rest == "NULL",
    };
    if is_right { Ok(()) } else { Rule::WrongValue.broken(format!("{delivery} was rescued as {row:?}")) }
}

fn updates(intent: &Intent) -> bool {
    matches!(intent.op, Op::Change(Dml::Update, _))
}

fn copies_rows(intent: &Intent) -> bool {
    matches!(
        intent.op,
        Op::Deduplicate | Op::Change(Dml::Overwrite, _) | Op::Rebuild | Op::Swap | Op::SwapWith
    )
}

impl Oracle {
    pub fn see_purges(&mut self, was_deleted: impl Fn(usize) -> bool, has_copy: impl Fn(usize) -> bool) {
        for delivery in &mut self.deliveries {
            delivery.is_purged = delivery.version.is_some_and(&was_deleted);
            delivery.is_archived = delivery.version.is_some_and(&has_copy);
        }
    }

    pub fn see_table(&mut self, rows: Vec<Row>) -> Check {
        let before = std::mem::take(&mut self.rows);
        let mut loads: BTreeMap<(usize, String), Vec<Row>> = BTreeMap::new();
        for row in rows {
            self.check_value(&row, before.get(&row["token"]))?;
            self.check_note(&row, before.get(&row["token"]))?;
            if let Some(old) = before.get(&row["token"]) {
                self.check_source(&row, old)?;
            } else {
                loads.entry((delivery_of(id_of(&row)), row["job"].clone())).or_default().push(row.clone());
            }
            if let Some(row) = self.rows.insert(row["token"].clone(), row) {
                return Rule::RowsDoubled.broken(format!("the table has two copies of {row:?}"));
            }
        }
        let is_changed = |old: &Row| {
            self.rows
                .get(&old["token"])
                .is_none_or(|row| ["v", "n", "note", "job"].iter().any(|column| row[*column] != old[*column]))
        };
        // A row may also come and go between two readings.
        self.may_have_stream_removals |=
            self.step.setting != Setting::Calm || before.values().any(is_changed);
        let mut removed: Vec<&Row> =
            before.values().filter(|row| !self.rows.contains_key(&row["token"])).collect();
        if removed.len() == before.len() {
            // A pipe reloads into an empty table without asking.
            let forgotten = self.deliveries.iter_mut().filter(|delivery| delivery.state == State::Forgotten);
            forgotten.for_each(|delivery| delivery.state = State::Undecided);
        }
        let mut loaded = Vec::new();
        for ((number, _), rows) in &loads {
            if self.is_reloaded(*number, &removed) {
                self.see_reload(*number, rows)?;
                removed.retain(|row| delivery_of(id_of(row)) != *number);
            } else {
                self.see_load(*number, rows, self.loaders())?;
                self.see_replacement(*number, &removed)?;
                loaded.push(*number);
            }
        }
        self.check_whole_directories(&loaded)?;
        let superseded = self.see_overwritten_directories(&loaded);
        removed.retain(|row| !superseded.contains(&delivery_of(id_of(row))));
        removed.iter().try_for_each(|row| self.check_removal(row, &loaded))?;
        for intent in self.step.intents.extract_if(.., |intent| intent.is_done) {
            if let Some(row) = intent.tokens.iter().find_map(|token| self.rows.get(token))
                && !updates(&intent)
            {
                return Rule::RowsNotRemoved.broken(format!("{:?} left the id {}", intent.op, row["id"]));
            }
        }
        self.check_purges()
    }

    fn check_value(&self, row: &Row, before: Option<&Row>) -> Check {
        if row.contains_key("junk") || row["p"].contains("junk") {
            return Rule::WrongValue
                .broken(format!("a file that did not load has changed the schema: {row:?}"));
        }
        let old = before.map_or(content::value(id_of(row)), |row| &row["v"]);
        let mut intents = self
            .step
            .intents
            .iter()
            .filter(|intent| updates(intent) && intent.tokens.contains(&row["token"]));
        let is_right = match row["v"].as_str() {
            "updated" => old == "updated" || intents.next().is_some(),
            value => value == old && !intents.any(|intent| intent.is_done),
        };
        if is_right { Ok(()) } else { Rule::WrongValue.broken(format!("{row:?} had the value '{old}'")) }
    }

    fn check_source(&self, row: &Row, before: &Row) -> Check {
        let is_kept = ["job", "file", "record"].iter().all(|column| row[*column] == before[*column]);
        // A copy that ends while the table is being read is seen only by the next reading.
        let may_be_copied = self.step.intents.iter().any(copies_rows)
            || (self.has_unknown_sources && self.step.setting == Setting::Overlap);
        if is_kept || (may_be_copied && row["job"] == "NULL") {
            return Ok(());
        }
        Rule::WrongSource.broken(format!("{before:?} has become {row:?}"))
    }

    fn could_load(&self, loader: &Loader, delivery: &Delivery, ids: &[u32]) -> bool {
        let is_change = self.step.setting == Setting::Calm
            && delivery.state == State::New
            && self.predecessor(delivery).is_some_and(|old| {
                let is_kept = old.content.has_errors() && loader.stops_at_any_warning();
                old.state == State::Loaded && (is_kept || !old.possibly_loaded_with(Opt::Purge))
            });
        loader.selects(delivery)
            && !loader.refuses_header(delivery)
            && !self.must_wait(loader, delivery)
            && (!delivery.content.has_errors() || loader.has(Opt::Continue))
            && (!is_change || loader.loads_changes())
            && loader.ids(delivery) == ids
    }

    /// One of `loaders` must explain the rows.
    pub(super) fn see_load(&mut self, number: usize, rows: &[Row], mut loaders: Vec<Loader>) -> Check {
        let delivery = &self.deliveries[number];
        let mut ids: Vec<u32> = rows.iter().map(id_of).collect();
        ids.sort_unstable();
        loaders.retain(|loader| self.could_load(loader, delivery, &ids));
        let has_extra = rows.iter().all(|row| row.get("extra").is_some_and(|value| value == "e"));
        loaders.retain(|loader| !loader.is_warned_of(delivery, has_extra));
        if loaders.is_empty() {
            return Rule::WrongLoad
                .broken(format!("{ids:?} of {delivery} appeared under {:?}", self.loaders()));
        }
        loaders.retain(|loader| match delivery.state {
            State::New | State::Undecided => true,
            // Only the latest of several lost histories is compared.
            State::Forgotten => {
                loader.route.is_some() && (!loader.stops_at_any_warning() || self.lost_histories > 1)
            }
            State::Loaded | State::Removed => false,
        });
        if loaders.is_empty() {
            return Rule::RowsDoubled.broken(format!("{delivery} was loaded again"));
        }
        loaders.retain(|loader| loader.route.is_some() || delivery.dismissal != Dismissal::Sure);
        if loaders.is_empty() {
            return Rule::WrongDismissal.broken(format!("the pipe has loaded the dismissed {delivery}"));
        }
        let has_select = loaders.iter().any(|loader| loader.has(Opt::FirstDay) || loader.has(Opt::RowFilter));
        let rescuers = loaders.iter().filter(|loader| rescues(&loader.options)).count();
        if rescuers == loaders.len() && self.step.setting == Setting::Calm {
            rows.iter().try_for_each(|row| check_rescued(row, delivery))?;
        }
        let needs_column = self.evolves && delivery.content == Content::Wide && !has_select && rescuers == 0;
        if needs_column
            && rows
                .iter()
                .any(|row| row.get("extra").is_none_or(|value| value != "e") || !row["p"].contains("nested"))
        {
            return Rule::WrongValue.broken(format!("{delivery} was loaded without its new column"));
        }
        let may_be_forgotten = self.step.has_lost_history && self.step.setting != Setting::Calm;
        let delivery = &mut self.deliveries[number];
        delivery.state = if may_be_forgotten { State::Forgotten } else { State::Loaded };
        if delivery.dismissal == Dismissal::Sure {
            delivery.dismissal = Dismissal::Possible;
        }
        delivery.load = Some(Load {
            tokens: rows.iter().map(|row| row["token"].clone()).collect(),
            job: Some(rows[0]["job"].clone()).filter(|job| job != "NULL"),
            loaders,
            is_disturbed: self.step.setting == Setting::Faults,
        });
        Ok(())
    }

    /// Updates the earlier versions of a file that has just been loaded.
    fn see_replacement(&mut self, number: usize, removed: &[&Row]) -> Check {
        let (earlier, [new, ..]) = self.deliveries.split_at_mut(number) else { unreachable!() };
        let must_keep_deletes = self.step.setting == Setting::Calm
            && !self.has_unknown_sources
            && self.lost_histories == 0
            && !self.is_sealed
            && new.load.iter().flat_map(|load| &load.loaders).all(Loader::stops_at_any_warning);
        for old in
            earlier.iter_mut().filter(|old| old.name == new.name && new.possibly_loaded_with(Opt::Replace))
        {
            old.may_be_removed = true;
            let Some(load) = old.load.as_ref().filter(|_| old.state == State::Loaded) else { continue };
            let is_sure = new.surely_loaded_with(Opt::Replace);
            if !load.tokens.iter().any(|token| self.rows.contains_key(token)) {
                let has_lost_rows = removed.iter().any(|row| load.tokens.contains(&row["token"]));
                let has_deleted_rows =
                    !load.tokens.iter().all(|token| removed.iter().any(|row| row["token"] == *token));
                if is_sure && has_deleted_rows && must_keep_deletes {
                    return Rule::WrongLoad.broken(format!("{new} may have undone a DELETE in {old}"));
                }
                old.state = if is_sure || has_lost_rows { State::Removed } else { State::Undecided };
            } else if is_sure {
                return Rule::RowsNotRemoved.broken(format!("{new} did not replace {old}"));
            }
        }
        Ok(())
    }

    /// Returns the vanished files whose rows ON_CHANGE = REPLACE has removed for the `loaded` files of their directory.
    fn see_overwritten_directories(&mut self, loaded: &[usize]) -> Vec<usize> {
        let mut superseded = Vec::new();
        for new in loaded.iter().map(|number| &self.deliveries[*number]) {
            if !new.possibly_loaded_with(Opt::Replace) || !self.may_overwrite_directory(new) {
                continue;
            }
            for old in self.deliveries.iter().filter(|old| self.has_vanished_beside(old, new)) {
                let has_rows = self.rows.values().any(|row| delivery_of(id_of(row)) == old.number);
                if old.load.is_some() && !has_rows && !old.is_surely_purged() {
                    superseded.push(old.number);
                }
            }
        }
        for number in &superseded {
            let old = &mut self.deliveries[*number];
            old.may_be_removed = true;
            if old.state == State::Loaded {
                old.state = State::Undecided;
            }
        }
        superseded
    }

    fn check_removal(&self, row: &Row, loaded: &[usize]) -> Check {
        let delivery = &self.deliveries[delivery_of(id_of(row))];
        let removes = |intent: &Intent| {
            (intent.tokens.contains(&row["token"]) && !updates(intent))
                || intent.reverts(delivery)
                || intent.job.as_ref() == Some(&row["job"])
        };
        let replaces = |new: &Delivery| {
            loaded.contains(&new.number)
                && new.number > delivery.number
                && new.possibly_loaded_with(Opt::Replace)
                && !matches!(new.content, Content::OpenQuote | Content::Truncated)
        };
        if self.step.intents.iter().any(removes) || self.versions(&delivery.name).any(replaces) {
            return Ok(());
        }
        Rule::RowsLost.broken(format!("the id {} of {delivery} disappeared", row["id"]))
    }

    fn check_purges(&self) -> Check {
        for delivery in self.deliveries.iter().filter(|delivery| delivery.is_purged) {
            let is_loaded = delivery.may_be_removed || delivery.possibly_loaded_with(Opt::Purge);
            if !is_loaded || delivery.content.has_errors() || !delivery.content.is_complete() {
                return Rule::PurgedUnloaded.broken(format!("{delivery} was deleted from the stage"));
            }
            if !delivery.is_archived && !delivery.may_be_removed && delivery.surely_loaded_with(Opt::Archive)
            {
                return Rule::NotArchived
                    .broken(format!("{delivery} is neither in the stage nor in the archive"));
            }
        }
        Ok(())
    }
}
