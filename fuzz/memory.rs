//! Limits the memory of a check. libFuzzer's own `-malloc_limit_mb` needs a sanitizer, which a stable toolchain lacks.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

static USED: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

#[global_allocator]
static COUNTING: Counting = Counting;

struct Counting;

// SAFETY: both methods pass their arguments to the system's allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        PEAK.fetch_max(USED.fetch_add(layout.size(), Relaxed) + layout.size(), Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        USED.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Runs `check`, and fails if its memory is out of proportion to the input, as when a decoder trusts a length field.
pub(crate) fn bounded(bytes: &[u8], check: fn(&[u8])) {
    let before = USED.load(Relaxed);
    PEAK.store(before, Relaxed);
    check(bytes);
    let used = PEAK.load(Relaxed) - before;
    assert!(used <= (1 << 20) + 100 * bytes.len(), "an input of {} bytes took {used} bytes", bytes.len());
}
