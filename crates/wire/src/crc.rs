//! CRC-32C by slicing-by-8, for the backups that a client verifies. The crate `crc32c` is faster, but would add three crates to its build.

/// The Castagnoli polynomial, reflected.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Entry `byte` of table `n` is the remainder of `byte` followed by `n` zero bytes.
static TABLES: [[u32; 256]; 8] = {
    let (mut tables, mut byte) = ([[0; 256]; 8], 0);
    while byte < 256 {
        let (mut crc, mut bits) = (byte as u32, 0);
        while bits < 64 {
            crc = (crc >> 1) ^ ((crc & 1) * POLYNOMIAL);
            tables[bits / 8][byte] = crc;
            bits += 1;
        }
        byte += 1;
    }
    tables
};

/// Returns the checksum of the bytes that have the checksum `crc`, followed by `bytes`. The checksum of no bytes is 0.
pub(crate) fn append(crc: u32, bytes: &[u8]) -> u32 {
    let (mut crc, (words, rest)) = (!crc, bytes.as_chunks::<8>());
    for word in words {
        let word = (u64::from_le_bytes(*word) ^ u64::from(crc)).to_le_bytes();
        crc = TABLES[7][word[0] as usize]
            ^ TABLES[6][word[1] as usize]
            ^ TABLES[5][word[2] as usize]
            ^ TABLES[4][word[3] as usize]
            ^ TABLES[3][word[4] as usize]
            ^ TABLES[2][word[5] as usize]
            ^ TABLES[1][word[6] as usize]
            ^ TABLES[0][word[7] as usize];
    }
    !rest.iter().fold(crc, |crc, byte| (crc >> 8) ^ TABLES[0][usize::from(crc as u8 ^ byte)])
}

#[cfg(test)]
mod tests {
    #[test]
    fn checksum_has_standard_check_value_at_any_split() {
        for split in 0..=9 {
            let (first, second) = b"123456789".split_at(split);
            assert_eq!(super::append(super::append(0, first), second), 0xe306_9283);
        }
    }
}
