//! Returns free memory to the system. This is a crate of its own, because all others forbid `unsafe`.

/// Releases the free pages in the middle of the heap, which glibc's allocator otherwise keeps. Does nothing with another C library.
#[doc(hidden)]
pub fn trim() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        // SAFETY: this is the signature in <malloc.h>. The function takes no pointer, and locks each arena itself.
        unsafe extern "C" {
            safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
        }
        malloc_trim(0);
    }
}
