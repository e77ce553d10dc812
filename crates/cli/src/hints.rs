//! Replaces the tips in clap's errors.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// If clap reports an unknown argument for which `tip` has advice, puts that advice into the error.
pub(super) fn replace_tip(error: &mut clap::Error, tip: fn(&str) -> Option<&'static str>) {
    if let (ErrorKind::UnknownArgument, Some(ContextValue::String(invalid_arg))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
        && let Some(tip) = tip(invalid_arg)
    {
        set_tip(error, tip.to_owned());
    }
}

pub(super) fn set_tip(error: &mut clap::Error, tip: String) {
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
}
