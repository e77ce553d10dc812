//! Enums whose list of variants cannot be incomplete.

/// Defines an enum, and its constant `ALL` with the variants in their order.
macro_rules! listed {
    ($(#[$doc:meta])* $vis:vis enum $name:ident { $($(#[$variant_doc:meta])* $variant:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug)]
        $vis enum $name { $($(#[$variant_doc])* $variant,)* }

        impl $name {
            const ALL: &[Self] = &[$(Self::$variant),*];
        }
    };
}

pub(super) use listed;
