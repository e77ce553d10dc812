//! Keeps the freed blocks of a thread for its next allocations.
//!
//! A node frees the memory of a whole batch of requests, and then allocates the same sizes again. glibc caches only seven blocks of each
//! size, and merges and splits the others. Another allocator would be as fast as this cache, but the memory limits are measured with glibc.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr::null_mut;

/// glibc's blocks hold `16 * n + 8` bytes, so these classes waste nothing.
const STEP: usize = 16;
const SPARE: usize = 8;
const CLASSES: usize = 384;
/// The alignment of tokio's tasks. Such blocks have classes of their own.
const WIDE: usize = 128;

/// The system's allocator, with a cache in the threads that call [`cache_up_to`].
#[doc(hidden)]
#[derive(Debug)]
pub struct Allocator;

struct Cache {
    /// The first word of a cached block points to the next one of its class.
    heads: [Cell<*mut u8>; 2 * CLASSES],
    bytes: Cell<usize>,
    limit: Cell<usize>,
    /// The class that loses blocks when the cache is full. All take turns, or sizes that are not needed again would stay for ever.
    victim: Cell<usize>,
}

thread_local! {
    // Without a destructor, an access never allocates or fails.
    static CACHE: Cache = const {
        let heads = [const { Cell::new(null_mut()) }; 2 * CLASSES];
        Cache { heads, bytes: Cell::new(0), limit: Cell::new(0), victim: Cell::new(0) }
    };
}

/// Lets the calling thread cache `bytes`. It should be the main thread, because the cache of a thread that ends is lost.
#[doc(hidden)]
pub fn cache_up_to(bytes: usize) {
    CACHE.with(|cache| cache.limit.set(bytes));
}

/// Passes the cached blocks of the calling thread to the system's allocator.
pub(crate) fn flush() {
    CACHE.with(|cache| cache.shrink_to(0));
}

fn class_of(layout: Layout) -> Option<usize> {
    let class = layout.size().saturating_sub(SPARE).div_ceil(STEP).max(1);
    match layout.align() {
        _ if class >= CLASSES => None,
        ..=STEP => Some(class),
        WIDE => Some(CLASSES + class),
        _ => None,
    }
}

fn layout_of(class: usize) -> Layout {
    let (steps, align) = if class < CLASSES { (class, STEP) } else { (class - CLASSES, WIDE) };
    // SAFETY: both alignments are powers of two, and the size is small.
    unsafe { Layout::from_size_align_unchecked(steps * STEP + SPARE, align) }
}

/// Returns the layout that the system's allocator gets. It is the same in all threads, because any of them can free a block.
fn rounded(layout: Layout) -> Layout {
    class_of(layout).map_or(layout, layout_of)
}

impl Cache {
    #[cold]
    fn shrink_to(&self, bytes: usize) {
        while self.bytes.get() > bytes {
            let class = self.victim.get();
            match self.pop(class) {
                // SAFETY: each block of a class was allocated with this layout.
                Some(block) => unsafe { System.dealloc(block, layout_of(class)) },
                None => self.victim.set((class + 1) % self.heads.len()),
            }
        }
    }

    fn pop(&self, class: usize) -> Option<*mut u8> {
        let block = Some(self.heads[class].get()).filter(|block| !block.is_null())?;
        // SAFETY: `dealloc` has written this word, and only the cache has the block.
        self.heads[class].set(unsafe { block.cast::<*mut u8>().read() });
        self.bytes.set(self.bytes.get() - layout_of(class).size());
        Some(block)
    }
}

// SAFETY: every block comes from `System` with the rounded layout, which is at least as large and as aligned as the caller's, and returns
// to it with the same. In between, it belongs either to the caller or to one list.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let cached = class_of(layout).and_then(|class| CACHE.with(|cache| cache.pop(class)));
        cached.unwrap_or_else(|| unsafe { System.alloc(rounded(layout)) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { System.alloc_zeroed(rounded(layout)) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        CACHE.with(|cache| {
            let Some(class) = class_of(layout).filter(|_| cache.limit.get() > 0) else {
                return unsafe { System.dealloc(block, rounded(layout)) };
            };
            unsafe { block.cast::<*mut u8>().write(cache.heads[class].replace(block)) };
            cache.bytes.set(cache.bytes.get() + layout_of(class).size());
            if cache.bytes.get() > cache.limit.get() {
                cache.shrink_to(cache.limit.get() / 64 * 63); // freeing all would take milliseconds
            }
        });
    }

    unsafe fn realloc(&self, block: *mut u8, old: Layout, size: usize) -> *mut u8 {
        let new = unsafe { Layout::from_size_align_unchecked(size, old.align()) };
        match (class_of(old), class_of(new)) {
            (None, None) => unsafe { System.realloc(block, old, size) },
            (from, to) if from == to => block,
            _ => unsafe {
                let moved = self.alloc(new);
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(block, old.size().min(size));
                    self.dealloc(block, old);
                }
                moved
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_keep_their_content_and_alignment_and_the_cache_its_limit() {
        const LIMIT: usize = 64 << 10;
        cache_up_to(LIMIT);
        let mut state = 1_u64;
        let mut random = |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % below
        };
        let (mut held, mut most_cached) = ([None::<(*mut u8, Layout)>; 200], 0);
        for _ in 0..100_000 {
            let (place, most) = (random(held.len()), [40, 300, 7000][random(3)]);
            let size = 1 + random(most);
            let is_intact = |block, len| unsafe { std::slice::from_raw_parts(block, len) } == vec![place as u8; len];
            let (block, align) = match held[place].take() {
                Some((block, old)) if random(2) == 0 => {
                    assert!(is_intact(block, old.size()));
                    unsafe { Allocator.dealloc(block, old) };
                    continue;
                }
                Some((block, old)) => {
                    let block = unsafe { Allocator.realloc(block, old, size) };
                    assert!(is_intact(block, size.min(old.size())));
                    (block, old.align())
                }
                None => {
                    let align = 1 << random(9);
                    (unsafe { Allocator.alloc(Layout::from_size_align(size, align).unwrap()) }, align)
                }
            };
            assert!(block.addr().is_multiple_of(align));
            unsafe { block.write_bytes(place as u8, size) };
            held[place] = Some((block, Layout::from_size_align(size, align).unwrap()));
            most_cached = most_cached.max(CACHE.with(|cache| cache.bytes.get()));
        }
        assert!((LIMIT / 2..=LIMIT).contains(&most_cached), "{most_cached}");
        flush();
        assert_eq!(CACHE.with(|cache| cache.bytes.get()), 0);
    }
}
