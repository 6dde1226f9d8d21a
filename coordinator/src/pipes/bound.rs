//! A pipe's statement, bound to the objects that it names now.

use stevedore_state::catalog::Table;
use stevedore_state::pipes::Scope;
use stevedore_storage::MarkerFiles;
use stevedore_types::file_identity::OnChange;

use crate::tables::stores::ResolvedSource;

#[derive(Clone)]
pub(crate) struct BoundPipe {
    pub(crate) source: ResolvedSource,
    pub(crate) scope: Scope,
    pub(crate) table: Table,
    pub(crate) is_external: bool,
    pub(crate) purges: bool,
    pub(crate) settle_time_ms: u64,
    pub(crate) on_change: Option<OnChange>,
}

impl BoundPipe {
    pub(super) fn markers(&self) -> Option<MarkerFiles> {
        let name = self.scope.marker_file.as_ref()?;
        Some(MarkerFiles::new(self.source.store.clone(), &self.scope.prefix, name))
    }
}
