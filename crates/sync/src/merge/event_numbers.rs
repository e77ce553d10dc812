//! A list of event numbers that needs no heap allocation for a single number, which is the usual case.

use std::ops::Deref;

#[derive(Clone, Debug)]
pub(super) enum EventNumbers {
    One(u32),
    Boxed(Box<[u32]>),
}

impl EventNumbers {
    pub(super) fn push(&mut self, number: u32) {
        *self = if self.is_empty() { Self::One(number) } else { self.iter().copied().chain([number]).collect() };
    }

    pub(super) fn remove(&mut self, number: u32) {
        *self = self.iter().copied().filter(|other| *other != number).collect();
    }
}

impl Default for EventNumbers {
    fn default() -> Self {
        Self::Boxed(Box::default())
    }
}

impl Deref for EventNumbers {
    type Target = [u32];

    fn deref(&self) -> &[u32] {
        match self {
            Self::One(number) => std::slice::from_ref(number),
            Self::Boxed(numbers) => numbers,
        }
    }
}

impl FromIterator<u32> for EventNumbers {
    fn from_iter<I: IntoIterator<Item = u32>>(numbers: I) -> Self {
        let mut numbers = numbers.into_iter().fuse();
        match [numbers.next(), numbers.next()] {
            [Some(number), None] => Self::One(number),
            first => Self::Boxed(first.into_iter().flatten().chain(numbers).collect()),
        }
    }
}
