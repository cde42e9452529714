//! Storing one value that many tasks change: one write at a time, which serves everybody who asked before it began.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// The writes of one value.
#[derive(Debug, Default)]
pub(super) struct SharedWrites {
    /// How many were asked for.
    asked: AtomicU64,
    /// How many of them a write that succeeded has served.
    served: Mutex<u64>,
}

impl SharedWrites {
    /// Returns when the value is stored as it was at this call, or later. `write` must read the value when it is polled, not before.
    ///
    /// # Errors
    /// That of `write`.
    pub(super) async fn run<E>(&self, write: impl Future<Output = Result<(), E>>) -> Result<(), E> {
        let before = self.asked.fetch_add(1, Ordering::SeqCst);
        let mut served = self.served.lock().await;
        if *served <= before {
            let asked = self.asked.load(Ordering::SeqCst);
            write.await?;
            *served = asked;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use futures_util::future::join_all;

    use super::*;

    /// Five tasks count a value up and store it; one of the writes fails. What was written, and who was told that it is stored.
    async fn five(failing: usize) -> (Vec<u8>, Vec<bool>) {
        let (writes, value, written) =
            (SharedWrites::default(), Cell::new(0), RefCell::new(Vec::new()));
        let tasks = (0..5).map(|_| async {
            value.set(u8::saturating_add(value.get(), 1));
            let write = async {
                written.borrow_mut().push(value.get());
                tokio::task::yield_now().await;
                if written.borrow().len() == failing { Err(()) } else { Ok(()) }
            };
            writes.run(write).await.is_ok()
        });
        let told = join_all(tasks).await;
        (written.into_inner(), told)
    }

    #[tokio::test]
    async fn who_asks_during_a_write_shares_the_next_one() {
        assert_eq!(five(0).await, (vec![1, 5], vec![true; 5]));
    }

    #[tokio::test]
    async fn a_write_that_failed_serves_nobody() {
        assert_eq!(five(2).await, (vec![1, 5, 5], vec![true, false, true, true, true]));
    }
}
