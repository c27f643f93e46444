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

    /// Removes the commands up to and including `last`, and passes each to `removed`.
    pub(super) fn remove_up_to(&mut self, last: u64, mut removed: impl FnMut(u64, &T)) {
        let mut count = 0;
        for (sequence, value) in self.0.iter().take_while(|(sequence, _)| *sequence <= last) {
            removed(*sequence, value);
            count += 1;
        }
        self.0.drain(..count);
        // A burst must not leave its memory behind in a session that then stays idle.
        let needed = self.0.len().max(16);
        if self.0.capacity() > 4 * needed {
            self.0.shrink_to(2 * needed);
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledged_commands_leave_together_and_free_their_memory() {
        let mut window = Window::default();
        for sequence in 1..=1_000 {
            window.insert(sequence, ());
        }
        let mut removed = Vec::new();
        window.remove_up_to(998, |sequence, ()| removed.push(sequence));
        assert!(removed.into_iter().eq(1..=998));
        assert!(window.keys().eq(&[999, 1_000]));
        assert!(window.0.capacity() <= 64);
    }
}
