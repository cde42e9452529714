//! Coalesces the writes of a value that many tasks change. One write runs at a time, and serves
//! every caller that asked before it began.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// The write queue of one value.
#[derive(Debug, Default)]
pub(super) struct SharedWrites {
    /// The number of writes requested.
    asked: AtomicU64,
    /// The number of requests covered by a successful write.
    served: Mutex<u64>,
}

impl SharedWrites {
    /// Returns when the value is stored as it was at this call, or later. `write` must read the
    /// value when it is polled, not before.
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

    /// Runs five tasks that increment and store a value; write number `failing` fails. Returns the
    /// values written, and whether each task succeeded.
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
    async fn callers_during_a_write_share_the_next_one() {
        assert_eq!(five(0).await, (vec![1, 5], vec![true; 5]));
    }

    #[tokio::test]
    async fn a_failed_write_is_not_shared() {
        assert_eq!(five(2).await, (vec![1, 5, 5], vec![true, false, true, true, true]));
    }
}
