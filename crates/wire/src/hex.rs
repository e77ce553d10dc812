//! Hexadecimal encoding and decoding.

/// Appends two lowercase hexadecimal digits for each byte.
pub fn push(bytes: &[u8], out: &mut String) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    out.extend(bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]).map(|digit| char::from(DIGITS[digit as usize])));
}

/// Returns `bytes` as a lowercase hexadecimal string.
pub fn of(bytes: &[u8]) -> String {
    let mut digits = String::with_capacity(2 * bytes.len());
    push(bytes, &mut digits);
    digits
}

/// Decodes hexadecimal digits in upper or lower case. Ignores whitespace.
pub fn parse(digits: &[u8]) -> Result<Vec<u8>, String> {
    let values = digits.iter().filter(|byte| !byte.is_ascii_whitespace()).map(|byte| {
        let value = char::from(*byte).to_digit(16).map(|value| value as u8);
        value.ok_or_else(|| format!("'{}' is not a hexadecimal digit", byte.escape_ascii()))
    });
    let values: Vec<_> = values.collect::<Result<_, _>>()?;
    if values.len() % 2 == 1 {
        return Err(format!("{} hexadecimal digits are half a byte too many", values.len()));
    }
    Ok(values.as_chunks().0.iter().map(|[high, low]| high << 4 | low).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parse_accepts_mixed_case_and_spaces() {
        assert_eq!(parse(b"de AD be ef"), Ok(vec![0xde, 0xad, 0xbe, 0xef]));
        assert_eq!(parse(b""), Ok(vec![]));
        assert!(parse(b"abc").unwrap_err().contains("half a byte"));
        assert!(parse(b"0x").unwrap_err().contains("'x'"));
        assert!(parse(b"\xff\xff").unwrap_err().contains("\\xff"));
    }

    proptest! {
        #[test]
        fn hex_round_trips(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let mut digits = String::new();
            push(&bytes, &mut digits);
            prop_assert_eq!(parse(digits.as_bytes()), Ok(bytes));
        }
    }
}
