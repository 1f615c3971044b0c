//! Compares what clients were told with the committed logs. Each file states its rules.

mod committed_log;
mod deliveries;
mod logs;
mod offsets;
mod owners;
mod transactions;

pub(super) use self::deliveries::Delivery;
pub(super) use self::offsets::OffsetRead;
pub(super) use self::transactions::RecordsRead;

/// The value of a record, or a committed offset. Each is used once in a run, in rising order.
pub(super) type WriteId = i64;

pub(super) type ProducerIdAndEpoch = (i64, i16);

/// All that is known about a run.
#[derive(Default)]
pub(super) struct History {
    pub(super) logs: logs::Logs,
    pub(super) transactions: transactions::Transactions,
    pub(super) offsets: offsets::Offsets,
    pub(super) owners: owners::Owners,
    pub(super) deliveries: deliveries::Deliveries,
    last_write: WriteId,
}

impl History {
    pub(super) fn next_write(&mut self) -> WriteId {
        self.last_write += 1;
        self.last_write
    }

    /// Checks the rules that need the outcome of every transaction.
    pub(super) fn check_at_end(&self) -> Result<(), String> {
        self.transactions.check(&self.logs)?;
        self.offsets.check(&self.logs)
    }
}
