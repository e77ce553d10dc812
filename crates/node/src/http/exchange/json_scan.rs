//! Measures JSON before it is parsed. The parser checks the syntax later.

/// A parsed value takes hundreds of bytes, even if its text has two.
pub(crate) const MAX_JSON_VALUES: usize = 16 << 10;
/// The parser's errors quote a misplaced string, and make it up to six times as long. Only the fields for data may therefore exceed this.
const MAX_TEXT_BYTES: usize = 64 << 10;
const DATA_FIELDS: [&str; 6] = ["key", "value", "if_value", "prefix", "from", "to"];

/// Rejects a body whose parsing could take many times its size.
pub(crate) fn check_size(body: &[u8]) -> Result<(), String> {
    if body.len() <= MAX_TEXT_BYTES {
        return Ok(());
    }
    let mut rest = body;
    let mut previous = &body[..0];
    let mut values = 0;
    while !rest.is_empty() {
        let (between, from_quote) = rest.split_at(memchr::memchr(b'"', rest).unwrap_or(rest.len()));
        let (string, after) = from_quote.split_at(string_length(from_quote));
        values += memchr::memchr3_iter(b',', b'[', b'{', between).count();
        if values > MAX_JSON_VALUES {
            return Err(format!("it has more than {MAX_JSON_VALUES} values"));
        }
        if string.len() > MAX_TEXT_BYTES && !(between.trim_ascii() == b":" && is_data_field(previous)) {
            return Err(format!("a string of {} bytes is neither a key nor a value", string.len() - 2));
        }
        rest = after;
        previous = string;
    }
    Ok(())
}

/// Returns the length of the string at the start of `json`, with its quotes.
fn string_length(json: &[u8]) -> usize {
    let is_end = |at: &usize| json[..*at].iter().rev().take_while(|byte| **byte == b'\\').count().is_multiple_of(2);
    memchr::memchr_iter(b'"', json).skip(1).find(is_end).map_or(json.len(), |at| at + 1)
}

fn is_data_field(name: &[u8]) -> bool {
    let name = serde_json::from_slice::<String>(name).unwrap_or_default();
    DATA_FIELDS.contains(&name.trim_suffix("_base64"))
}

#[derive(Debug, Default)]
pub(crate) struct JsonScan {
    depth: usize,
    values: usize,
    in_string: bool,
    after_backslash: bool,
}

impl JsonScan {
    /// Advances through `input`, and returns the position at which the outermost object ends.
    pub(crate) fn find_end(&mut self, input: &[u8]) -> Option<usize> {
        input.iter().position(|byte| {
            match byte {
                _ if self.after_backslash => self.after_backslash = false,
                b'\\' if self.in_string => self.after_backslash = true,
                b'"' => self.in_string = !self.in_string,
                _ if self.in_string => {}
                b'{' | b'[' => (self.depth, self.values) = (self.depth + 1, self.values + 1),
                b'}' | b']' => self.depth = self.depth.saturating_sub(1),
                b',' => self.values += 1,
                _ => {}
            }
            self.depth == 0 && self.values > 0
        })
    }

    pub(crate) const fn has_too_many_values(&self) -> bool {
        self.values > MAX_JSON_VALUES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_fields_may_be_long() {
        let passes = |body: &str| check_size(body.replace('X', &r#",\"\\"#.repeat(MAX_TEXT_BYTES)).as_bytes()).is_ok();
        for body in [r#"{"value":"X"}"#, r#"{"a":"\\","key" : "X","v\u0061lue_base64":"X"}"#, r#"{"value":"X"#] {
            assert!(passes(body), "{body}");
        }
        let many = format!(r#"{{"id":[{}0]}}"#, "0,".repeat(MAX_TEXT_BYTES));
        for body in [r#""X""#, r#"{"then":"X"}"#, r#"{"X":1}"#, r#"{"a":["value","X"]}"#, r#"{"a":"X"#, &many] {
            assert!(!passes(body), "{body:.30}");
        }
    }
}
