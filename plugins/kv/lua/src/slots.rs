//! Numbered places for things of one kind.

pub(crate) struct Slots<T> {
    items: Vec<T>,
    free: Vec<u64>,
}

impl<T: Default> Slots<T> {
    pub(crate) fn new() -> Self {
        Self {
            items: Vec::new(),
            free: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, item: T) -> u64 {
        if let Some(id) = self.free.pop() {
            self.items[id as usize] = item;
            return id;
        }
        self.items.push(item);
        self.items.len() as u64 - 1
    }

    pub(crate) fn at(&self, id: u64) -> &T {
        &self.items[id as usize]
    }

    pub(crate) fn at_mut(&mut self, id: u64) -> &mut T {
        &mut self.items[id as usize]
    }

    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    /// Keeps only the first items, none of which was freed, and room for a few more.
    #[inline]
    pub(crate) fn truncate(&mut self, length: usize) {
        const SPARE: usize = 256;
        if self.items.len() == length {
            return;
        }
        self.items.truncate(length);
        self.items.shrink_to(length + SPARE);
        self.free = Vec::new();
    }

    /// Frees everything that is not marked. Returns the sum of the sizes of the rest.
    pub(crate) fn sweep(&mut self, marked: &[bool], size: impl Fn(&T) -> usize) -> usize {
        self.free.clear();
        let mut bytes = 0;
        for (id, item) in self.items.iter_mut().enumerate() {
            if marked[id] {
                bytes += size(item);
            } else {
                *item = T::default();
                self.free.push(id as u64);
            }
        }
        bytes
    }
}
