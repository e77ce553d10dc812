//! The floating addresses of `--address`. `option` parses them, `placement` finds their interfaces, and `holder` keeps them there.

mod holder;
mod option;
mod placement;

pub(super) use holder::{Holder, HolderContext, LinkFault};
pub(super) use option::AddressOption;
pub(super) use placement::Placement;
