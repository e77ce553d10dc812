//! Keeps the old names of public functions working.

/// Defines a deprecated alias for a renamed function: `renamed!(old(self: &Self, count: u64) -> bool => Self::new);`
#[doc(hidden)]
#[macro_export]
macro_rules! renamed {
    ($old:ident($($argument:ident: $type:ty),*) $(-> $result:ty)? => $new:path) => {
        #[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub fn $old($($argument: $type),*) $(-> $result)? {
            $new($($argument),*)
        }
    };
}
