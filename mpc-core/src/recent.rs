//! A bounded first-in, first-out cache, shared by the threads of a process.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

/// The last `CAPACITY` keys that were added, each with its value.
#[derive(Debug)]
pub(crate) struct FifoCache<K, V, const CAPACITY: usize>(Mutex<(BTreeMap<K, V>, VecDeque<K>)>);

impl<K: Ord + Copy, V: Clone, const CAPACITY: usize> FifoCache<K, V, CAPACITY> {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new((BTreeMap::new(), VecDeque::new())))
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        let (values, _) = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        values.get(key).cloned()
    }

    /// Inserts a value. An existing key keeps its position in the eviction order.
    pub(crate) fn insert(&self, key: K, value: V) {
        let (values, order) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if values.insert(key, value).is_some() {
            return;
        }
        if order.len() >= CAPACITY
            && let Some(oldest) = order.pop_front()
        {
            values.remove(&oldest);
        }
        order.push_back(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_key_is_evicted() {
        let recent = FifoCache::<u8, char, 2>::new();
        let all = || [1, 2, 3].map(|key| recent.get(&key));
        for (key, value) in [(1, 'a'), (2, 'b'), (1, 'c')] {
            recent.insert(key, value);
        }
        assert_eq!(all(), [Some('c'), Some('b'), None]);
        recent.insert(3, 'd');
        assert_eq!(all(), [None, Some('b'), Some('d')]);
    }
}
