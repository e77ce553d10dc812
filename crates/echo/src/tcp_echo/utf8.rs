//! Joins the UTF-8 characters that the reads of a stream have split.

/// Data of up to this size waits as a whole, because it may be a binary message that only ends like the start of a character.
const SHORT: usize = 256;

#[derive(Default)]
pub(super) struct Joiner {
    held: Vec<u8>,
}

impl Joiner {
    /// Returns the data that is ready, and holds back an unfinished character. Empty `bytes` mark the end, and release everything.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut ready = std::mem::take(&mut self.held);
        ready.extend_from_slice(bytes);
        if let Err(error) = str::from_utf8(&ready)
            && error.error_len().is_none()
            && !bytes.is_empty()
        {
            self.held = ready.split_off(if ready.len() <= SHORT { 0 } else { error.valid_up_to() });
        }
        ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(data: &[u8], read: usize) -> Vec<Vec<u8>> {
        let mut joiner = Joiner::default();
        data.chunks(read).chain([&[][..]]).map(|bytes| joiner.push(bytes)).filter(|part| !part.is_empty()).collect()
    }

    #[test]
    fn reads_of_any_size_keep_text_valid_and_binary_data_exact() {
        let text = "aé€🦀".repeat(100);
        let binary = [text.as_bytes(), b"\xff\xe2a", text.as_bytes(), b"\xf0\x9f"].concat();
        for read in 1..2 * SHORT {
            let parts = joined(text.as_bytes(), read).into_iter().map(|part| String::from_utf8(part).unwrap());
            assert_eq!(parts.collect::<String>(), text);
            assert_eq!(joined(&binary, read).concat(), binary);
        }
        assert_eq!(joined(b"\x01\xc3", 2), [b"\x01\xc3"]);
    }
}
