//! Serializes a long list without holding all its elements in memory.

use std::cell::RefCell;

use serde::{Serialize, Serializer};

/// An array whose elements are built while it is serialized. That uses them up, so it can be
/// serialized only once.
pub(crate) struct LazyList<I>(RefCell<I>);

impl<I> LazyList<I> {
    pub(crate) const fn new(elements: I) -> Self {
        Self(RefCell::new(elements))
    }
}

impl<I: Iterator<Item: Serialize>> Serialize for LazyList<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(&mut *self.0.borrow_mut())
    }
}
