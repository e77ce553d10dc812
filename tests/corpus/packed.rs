//! Reads the corpus as `scripts/checks/fuzz.sh` packs it: each line has an input in base64, and optionally a space and a note.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// Runs `check` on every input of the target `name`.
pub(crate) fn replay(corpus: &Path, name: &str, check: fn(&[u8])) {
    let path = corpus.join(name).with_extension("txt");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    assert!(!text.is_empty(), "{} has no input", path.display());
    for (number, line) in (1..).zip(text.lines()) {
        let input = line.split_once(' ').map_or(line, |(input, _note)| input);
        // Catch the panic, so that the failure message can name the line.
        let result = std::panic::catch_unwind(|| check(&STANDARD.decode(input).unwrap()));
        assert!(result.is_ok(), "{}:{number}", path.display());
    }
}
