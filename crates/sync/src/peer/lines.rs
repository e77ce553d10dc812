//! Compares two texts line by line.

use std::fmt::Write;
use std::ops::Range;

use imara_diff::{Algorithm, Diff, InternedInput};

/// Number of unchanged lines that a patch shows around each change.
const CONTEXT: u32 = 3;

/// Returns for each line of `old` the index of the same line in `new`, or `None` if the line was changed or deleted.
pub(super) fn unchanged(old: &str, new: &str) -> Vec<Option<usize>> {
    let input = InternedInput::new(old, new);
    let diff = Diff::compute(Algorithm::Myers, &input);
    let mut kept = (0..).zip(&input.after).filter(|(line, _)| !diff.is_added(*line));
    let mut next = || kept.next().map(|(line, _)| line as usize);
    (0..).zip(&input.before).map(|(line, _)| if diff.is_removed(line) { None } else { next() }).collect()
}

/// Returns the changes from `old` to `new` as unified diff hunks, without the file name header.
pub fn patch(old: &str, new: &str) -> String {
    let input = InternedInput::new(old, new);
    let mut diff = Diff::compute(Algorithm::Myers, &input);
    diff.postprocess_lines(&input);
    let changes: Vec<_> = diff.hunks().collect();
    let mut patch = String::new();
    for near in changes.chunk_by(|one, next| next.before.start - one.before.end <= 2 * CONTEXT) {
        let first = &near[0];
        let last = &near[near.len() - 1];
        let above = first.before.start.min(CONTEXT);
        let below = (input.before.len() as u32 - last.before.end).min(CONTEXT);
        let old = first.before.start - above..last.before.end + below;
        let new = first.after.start - above..last.after.end + below;
        writeln!(patch, "@@ -{} +{} @@", span(&old), span(&new)).expect("a String takes all text");
        let mut write = |mark, lines: &[_]| {
            for line in lines {
                let text = input.interner[*line];
                patch.extend([mark, text]);
                if !text.ends_with('\n') {
                    patch.push_str("\n\\ No newline at end of file\n");
                }
            }
        };
        let lines = |range: Range<u32>| range.start as usize..range.end as usize;
        let mut at = old.start;
        for change in near {
            write(" ", &input.before[lines(at..change.before.start)]);
            write("-", &input.before[lines(change.before.clone())]);
            write("+", &input.after[lines(change.after.clone())]);
            at = change.before.end;
        }
        write(" ", &input.before[lines(at..old.end)]);
    }
    patch
}

/// Formats a range for a hunk header: first line and number of lines. An empty range uses the number of the preceding line.
fn span(lines: &Range<u32>) -> String {
    format!("{},{}", lines.start + u32::from(!lines.is_empty()), lines.len())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Applies `patch` to `old`, and asserts that its context lines and line numbers are correct.
    fn apply(old: &str, patch: &str) -> String {
        let old: Vec<_> = old.split_inclusive('\n').collect();
        let mut new = Vec::new();
        let mut at = 0;
        let patch = patch.replace("\n\\ No newline at end of file\n", "\0");
        for line in patch.split_inclusive(['\n', '\0']) {
            let text = line[1..].trim_end_matches('\0');
            match &line[..1] {
                "@" => {
                    let numbers: Vec<usize> = line.split(|c: char| !c.is_ascii_digit()).flat_map(str::parse).collect();
                    let start = numbers[0] - usize::from(numbers[1] > 0);
                    new.extend(&old[at..start]);
                    at = start;
                    assert_eq!(new.len(), numbers[2] - usize::from(numbers[3] > 0), "{patch}");
                }
                "+" => new.push(text),
                mark => {
                    assert_eq!(old[at], text, "{patch}");
                    at += 1;
                    new.extend((mark == " ").then_some(text));
                }
            }
        }
        new.extend(&old[at..]);
        new.concat()
    }

    fn text() -> impl Strategy<Value = String> {
        ("([a-c]\n){0,30}", "[a-c]?").prop_map(|(lines, rest)| lines + &rest)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        #[test]
        fn patch_turns_old_text_into_new_text(old in text(), new in text()) {
            prop_assert_eq!(apply(&old, &patch(&old, &new)), new);
        }

        #[test]
        fn diff_marks_only_equal_lines_as_unchanged(old in text(), new in text()) {
            let before: Vec<_> = old.split_inclusive('\n').collect();
            let after: Vec<_> = new.split_inclusive('\n').collect();
            let kept = unchanged(&old, &new);
            prop_assert_eq!(kept.len(), before.len());
            prop_assert!(kept.iter().flatten().is_sorted_by(|one, next| one < next));
            for (line, same) in before.iter().zip(kept) {
                prop_assert!(same.is_none_or(|same| after[same] == *line));
            }
            prop_assert!(old != new || unchanged(&old, &new).iter().all(Option::is_some));
        }
    }

    #[test]
    fn patch_has_three_context_lines_around_each_change() {
        let old: String = (1..=9).map(|line| format!("{line}\n")).collect();
        let patch = patch(&old, &old.replace('6', "six"));
        assert_eq!(patch, "@@ -3,7 +3,7 @@\n 3\n 4\n 5\n-6\n+six\n 7\n 8\n 9\n");
    }
}
