//! Divides the memory of a worker's queries among their operators.
//!
//! An operator that can spill is guaranteed an equal share, as in DataFusion's fair pool. Most operators need little of theirs, so
//! one that needs more borrows it, while a quarter of the pool stays free. A loan makes no other request fail. Until its borrower
//! spills, which it does when it next grows, the pool may therefore be overdrawn by that loan.

use std::collections::HashMap;

use datafusion::error::Result as DfResult;
use datafusion::execution::memory_pool::{
    FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use parking_lot::Mutex;

#[derive(Debug)]
pub struct LendingPool {
    shares: FairSpillPool,
    limit: usize,
    /// By the id of the consumer.
    borrowers: Mutex<HashMap<usize, Borrower>>,
}

#[derive(Debug, Default)]
struct Borrower {
    /// The bytes that it was granted beyond its share.
    loan: usize,
    /// What it held when it was last refused. To spill, an aggregate frees that memory and reserves some of it again for a sort.
    /// A second refusal would fail its query, so that one request is granted.
    spill_allowance: usize,
}

impl LendingPool {
    pub fn new(limit: usize) -> Self {
        Self { shares: FairSpillPool::new(limit), limit, borrowers: Mutex::default() }
    }

    fn lendable_bytes(&self) -> usize {
        self.limit - self.limit / 4
    }
}

impl std::fmt::Display for LendingPool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl MemoryPool for LendingPool {
    fn name(&self) -> &str {
        "lending"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.shares.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.borrowers.lock().remove(&consumer.id());
        self.shares.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.shares.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, bytes: usize) {
        if let Some(borrower) = self.borrowers.lock().get_mut(&reservation.consumer().id()) {
            borrower.loan = borrower.loan.saturating_sub(bytes);
        }
        self.shares.shrink(reservation, bytes);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> DfResult<()> {
        let Err(refusal) = self.shares.try_grow(reservation, additional) else { return Ok(()) };
        let mut borrowers = self.borrowers.lock();
        let total = self.shares.reserved().saturating_add(additional);
        if reservation.consumer().can_spill() {
            let borrower = borrowers.entry(reservation.consumer().id()).or_default();
            let allowance = std::mem::take(&mut borrower.spill_allowance);
            if total > self.lendable_bytes() && reservation.size().saturating_add(additional) > allowance {
                borrower.spill_allowance = reservation.size();
                return Err(refusal);
            }
            borrower.loan += additional;
        } else {
            let loans: usize = borrowers.values().map(|borrower| borrower.loan).sum();
            if total.saturating_sub(loans) > self.limit {
                return Err(refusal);
            }
        }
        self.shares.grow(reservation, additional);
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.shares.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.limit)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use super::*;

    /// A pool of 1,000 bytes, and ten operators that can spill.
    fn pool_with_operators() -> (Arc<dyn MemoryPool>, Vec<MemoryReservation>) {
        let pool: Arc<dyn MemoryPool> = Arc::new(LendingPool::new(1000));
        let operators = (0..10).map(|_| MemoryConsumer::new("sort").with_can_spill(true).register(&pool));
        let operators = operators.collect();
        (pool, operators)
    }

    #[test]
    fn an_operator_borrows_three_quarters_and_the_others_keep_their_shares() {
        let (pool, operators) = pool_with_operators();
        operators[0].try_grow(750).unwrap();
        assert!(operators[0].try_grow(1).is_err());
        operators[1].try_grow(100).unwrap();
        assert!(operators[1].try_grow(1).is_err());
        drop(operators);
        assert_eq!(pool.reserved(), 0);
    }

    #[test]
    fn a_loan_does_not_fail_an_operator_that_cannot_spill() {
        let (pool, operators) = pool_with_operators();
        operators[0].try_grow(100).unwrap();
        operators[0].try_grow(600).unwrap();
        let join = MemoryConsumer::new("join").register(&pool);
        join.try_grow(900).unwrap();
        assert!(join.try_grow(1).is_err());
        operators[0].shrink(600);
        assert!(join.try_grow(1).is_err(), "the loan was repaid");
    }

    #[test]
    fn a_refused_borrower_can_spill_although_another_has_taken_its_memory() {
        let (_, operators) = pool_with_operators();
        operators[0].try_grow(700).unwrap();
        assert!(operators[0].try_grow(100).is_err());
        operators[0].free();
        operators[1].try_grow(700).unwrap();
        operators[0].try_grow(400).unwrap();
        operators[0].free();
        assert!(operators[0].try_grow(400).is_err(), "only once");
    }
}
