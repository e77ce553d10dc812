//! `log`, `diff`, `blame`, `why`, `ls` and `checkout` in a backup, which compare successive runs.
