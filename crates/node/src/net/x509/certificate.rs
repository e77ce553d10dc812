//! Makes a certificate that etcd accepts acceptable to webpki.
//!
//! webpki rejects a leaf of version 1, and one that is marked as a CA. OpenSSL's defaults create both. So webpki gets a copy of version 3
//! without that mark, and the issuer's signature is verified against the original.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use der::{AnyRef, Decode, Encode, Length, Reader, SliceReader};
use rustls::CertificateError;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};

use super::validity::Validity;

/// The tags and fields of RFC 5280 §4.1 that are needed here, in DER.
const SEQUENCE: u8 = 0x30;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const EXTENSIONS: u8 = 0xa3;
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
const BASIC_CONSTRAINTS: &[u8] = &[6, 3, 0x55, 0x1d, 0x13];
const TRUE: &[u8] = &[1, 1, 0xff];
const VALIDITY_FIELD: usize = 4;

#[derive(Debug)]
pub(super) struct Certificate {
    /// The copy for webpki.
    pub(super) as_leaf: CertificateDer<'static>,
    pub(super) may_issue: bool,
    /// The signed parts of the original and of the copy.
    signed: Vec<u8>,
    signed_copy: Vec<u8>,
    pub(super) validity: Validity,
}

impl Certificate {
    pub(super) fn parse(der: &[u8]) -> Result<Self, CertificateError> {
        Self::read(der).ok_or(CertificateError::BadEncoding)
    }

    fn read(der: &[u8]) -> Option<Self> {
        let [signed, algorithm, signature] = items(der)?.try_into().ok()?;
        let mut fields = items(signed)?;
        let mut may_issue = fields.first()?[0] != VERSION_3[0]; // version 1 cannot state it
        if may_issue {
            fields.insert(0, VERSION_3);
        }
        let mut extensions = Vec::new();
        if let Some(field) = fields.pop_if(|field| field[0] == EXTENSIONS) {
            let mut kept = Vec::new();
            for extension in items(content(field)?)? {
                match items(extension)?[..] {
                    [BASIC_CONSTRAINTS, .., value] => may_issue = content(content(value)?)?.starts_with(TRUE),
                    _ => kept.push(extension),
                }
            }
            extensions = encode(EXTENSIONS, &[&encode(SEQUENCE, &kept)?])?;
        }
        let [start, end] = items(fields.get(VALIDITY_FIELD)?)?.try_into().ok()?;
        let signed_copy = encode(SEQUENCE, &[&fields.concat(), &extensions])?;
        let as_leaf = encode(SEQUENCE, &[&signed_copy, algorithm, signature])?.into();
        let validity = Validity { start: time(start)?, end: time(end)? };
        Some(Self { as_leaf, may_issue, signed: signed.to_vec(), signed_copy, validity })
    }

    pub(super) fn check_dates(&self, now: UnixTime) -> Result<(), CertificateError> {
        match UNIX_EPOCH + Duration::from_secs(now.as_secs()) {
            now if now < self.validity.start => Err(CertificateError::NotValidYet),
            now if now > self.validity.end => Err(CertificateError::Expired),
            _ => Ok(()),
        }
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.signed == other.signed
    }
}

/// An algorithm that verifies the original of a leaf in place of its copy.
#[derive(Debug)]
pub(super) struct OnOriginal<'a> {
    pub(super) leaf: &'a Certificate,
    pub(super) algorithm: &'static dyn SignatureVerificationAlgorithm,
}

impl SignatureVerificationAlgorithm for OnOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let message = if message == self.leaf.signed_copy { &self.leaf.signed } else { message };
        self.algorithm.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

fn content(value: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(value).ok().map(AnyRef::value)
}

/// Returns the values in a sequence, each with its tag.
fn items(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let mut reader = SliceReader::new(content(sequence).filter(|_| sequence[0] == SEQUENCE)?).ok()?;
    std::iter::from_fn(|| (!reader.is_finished()).then(|| reader.tlv_bytes().ok())).collect()
}

/// Like webpki, it takes at most 64 KiB.
fn encode(tag: u8, parts: &[&[u8]]) -> Option<Vec<u8>> {
    let (content, mut buffer) = (parts.concat(), [0; 3]);
    let length = Length::from(u16::try_from(content.len()).ok()?).encode_to_slice(&mut buffer).ok()?;
    Some([&[tag], length, &content].concat())
}

/// A time before 1970 counts as the start of 1970.
fn time(value: &[u8]) -> Option<SystemTime> {
    let (century, digits): (&[u8], _) = match value {
        [UTC_TIME, 13, digits @ .., b'Z'] => (if digits < b"50".as_slice() { b"20" } else { b"19" }, digits),
        [GENERALIZED_TIME, 15, digits @ .., b'Z'] => (b"", digits),
        _ => return None,
    };
    let mut text =
        String::from_utf8(digits.iter().all(u8::is_ascii_digit).then(|| [century, digits].concat())?).ok()?;
    for (at, separator) in [(4, '-'), (7, '-'), (10, 'T'), (13, ':'), (16, ':'), (19, 'Z')] {
        text.insert(at, separator);
    }
    if text.as_str() < "1970" { Some(UNIX_EPOCH) } else { humantime::parse_rfc3339(&text).ok() }
}

/// For the fuzzer: panics unless the copy of a copy is the same.
pub(crate) fn fuzz(bytes: &[u8]) {
    let Ok(first) = Certificate::parse(bytes) else { return };
    let second = Certificate::parse(&first.as_leaf).expect("the copy is a certificate");
    assert_eq!((first.as_leaf, first.validity), (second.as_leaf, second.validity));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a certificate from 1999 until 2050 whose other fields are empty.
    fn certificate(constraints: &[u8]) -> Vec<u8> {
        let sequence = |parts: &[&[u8]]| encode(SEQUENCE, parts).unwrap();
        let (empty, validity) = (sequence(&[]), sequence(&[b"\x17\x0d991231235959Z", b"\x18\x0f20500101000000Z"]));
        let extension = sequence(&[BASIC_CONSTRAINTS, &encode(4, &[&sequence(&[constraints])]).unwrap()]);
        let extensions = encode(EXTENSIONS, &[&sequence(&[&extension])]).unwrap();
        sequence(&[&sequence(&[VERSION_3, &empty.repeat(3), &validity, &empty.repeat(2), &extensions]), &empty, &empty])
    }

    #[test]
    fn dates_and_the_mark_of_a_ca_are_read() {
        let parse = |constraints: &[u8]| Certificate::parse(&certificate(constraints)).unwrap();
        assert_eq!([TRUE, &[1, 1, 0], &[]].map(|constraints| parse(constraints).may_issue), [true, false, false]);
        assert!(!Certificate::parse(&parse(TRUE).as_leaf).unwrap().may_issue);
        let at = |seconds| parse(TRUE).check_dates(UnixTime::since_unix_epoch(Duration::from_secs(seconds)));
        assert_eq!(
            [946_684_798, 946_684_799, 2_524_608_000, 2_524_608_001].map(at),
            [Err(CertificateError::NotValidYet), Ok(()), Ok(()), Err(CertificateError::Expired)]
        );
    }

    #[test]
    fn damaged_certificate_causes_no_panic() {
        assert!(Certificate::parse(b"\x30\x0a\x30\x88\xff\xff\xff\xff\xff\xff\xff\xf6").is_err());
        assert_eq!(time(b"\x18\x1399991231235959-0100"), None);
        assert_eq!(time(b"\x18\x0f00010101000000Z"), Some(UNIX_EPOCH));
        assert!(time(b"\x18\x0f99991231235959Z").is_some());
        let whole = certificate(TRUE);
        for at in 0..whole.len() {
            assert!(Certificate::parse(&whole[..at]).is_err());
            (0..=u8::MAX).for_each(|byte| fuzz(&[&whole[..at], &[byte], &whole[at + 1..]].concat()));
        }
    }
}
