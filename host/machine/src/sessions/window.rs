//! The unacknowledged commands of one session, by sequence. It must not know what is kept of them.

use std::collections::VecDeque;

/// An ordered map for sequences that mostly arrive in order, and leave from the front.
#[derive(Clone, Debug)]
pub(super) struct Window<T>(VecDeque<(u64, T)>);

impl<T> Default for Window<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T> Window<T> {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&self, sequence: u64) -> Option<&T> {
        self.find(sequence).ok().map(|at| &self.0[at].1)
    }

    pub(super) fn get_mut(&mut self, sequence: u64) -> Option<&mut T> {
        self.find(sequence).ok().map(|at| &mut self.0[at].1)
    }

    pub(super) fn insert(&mut self, sequence: u64, value: T) {
        match self.find(sequence) {
            Ok(at) => self.0[at].1 = value,
            Err(at) => self.0.insert(at, (sequence, value)),
        }
    }

    /// Removes the first command, unless its sequence is above `last`.
    pub(super) fn pop_up_to(&mut self, last: u64) -> Option<(u64, T)> {
        if self.0.front()?.0 > last {
            return None;
        }
        // A burst must not leave its memory behind in a session that then stays idle.
        if self.0.capacity() > 4 * self.0.len().max(16) {
            self.0.shrink_to(2 * self.0.len());
        }
        self.0.pop_front()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &u64> {
        self.0.iter().map(|(sequence, _)| sequence)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut T)> {
        self.0
            .iter_mut()
            .map(|(sequence, value)| (*sequence, value))
    }

    fn find(&self, sequence: u64) -> Result<usize, usize> {
        if self.0.back().is_none_or(|(last, _)| *last < sequence) {
            return Err(self.0.len());
        }
        self.0.binary_search_by_key(&sequence, |(key, _)| *key)
    }
}
