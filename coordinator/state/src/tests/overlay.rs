//! Pending writes over a view.

use proptest::prelude::*;

use crate::{MemoryState, Overlay, ReadView, WriteBatch};

proptest! {
    #[test]
    fn a_scan_shows_what_the_store_would_show_after_the_writes(
        stored in prop::collection::btree_map(0u8..40, any::<u8>(), 0..30),
        written in prop::collection::btree_map(0u8..40, any::<Option<u8>>(), 0..30),
        after in prop::option::of(0u8..40),
        limit in 1usize..12,
    ) {
        let key = |k: u8| vec![b'p', k];
        let mut state = MemoryState::default();
        let mut batch = WriteBatch::default();
        for (k, v) in &stored {
            batch.put(key(*k), vec![*v]);
        }
        batch.put(vec![b'q'], vec![1]);
        state.write(&batch);
        let mut overlay = Overlay::new(&state);
        let mut batch = WriteBatch::default();
        for (k, v) in &written {
            match v {
                Some(v) => { overlay.put(key(*k), vec![*v]); batch.put(key(*k), vec![*v]); }
                None => { overlay.delete(key(*k)); batch.delete(key(*k)); }
            }
        }
        let after = after.map(key);
        let shown = overlay.scan(b"p", after.as_deref(), limit).unwrap();
        let mut expected = state.clone();
        expected.write(&batch);
        prop_assert_eq!(shown, expected.scan(b"p", after.as_deref(), limit).unwrap());
    }
}
