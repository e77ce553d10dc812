//! Selects the versions of a backup of trees for `restore` and `ls`.
