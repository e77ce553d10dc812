//! Makes a certificate that etcd accepts acceptable to webpki, and reads its names.
//!
//! webpki rejects a leaf of version 1, and one that is marked as a CA. OpenSSL's defaults create both. So webpki gets a
//! copy of version 3 without that mark, and the issuer's signature is verified against the original.
//!
//! x509-cert 0.3 cannot make the copy, because a parsed certificate is read-only. It is also too strict for reading the
//! fields: it rejects a certificate with a date before 1970 or a malformed subject, and one malformed alternative name
//! hides all the others.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use der::{AnyRef, Decode, Encode, Length, Reader, SliceReader};
use rustls::CertificateError;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};

use super::validity::Validity;

/// The tags and fields of RFC 5280 §4.1 that are needed here, in DER.
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const BMP_STRING: u8 = 0x1e;
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const EXTENSIONS: u8 = 0xa3;
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
const BASIC_CONSTRAINTS: &[u8] = &[6, 3, 0x55, 0x1d, 0x13];
const ALTERNATIVE_NAMES: &[u8] = &[6, 3, 0x55, 0x1d, 0x11];
const COMMON_NAME: &[u8] = &[6, 3, 0x55, 4, 3];
const TRUE: &[u8] = &[1, 1, 0xff];
const VALIDITY_FIELD: usize = 4;
const SUBJECT_FIELD: usize = 5;

#[derive(Debug)]
pub(super) struct Certificate {
    /// The copy for webpki.
    pub(super) as_leaf: CertificateDer<'static>,
    pub(super) may_issue: bool,
    /// The signed parts of the original and of the copy.
    signed: Vec<u8>,
    signed_copy: Vec<u8>,
    pub(super) validity: Validity,
    /// These two are in DER. If they are malformed, the certificate has no names.
    subject: Vec<u8>,
    alternative_names: Vec<u8>,
}

pub(crate) fn common_name(der: &[u8]) -> Option<String> {
    Certificate::read(der)?.common_name()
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
        let mut alternative_names = Vec::new();
        if let Some(field) = fields.pop_if(|field| field[0] == EXTENSIONS) {
            let mut kept = Vec::new();
            for extension in items(content(field)?)? {
                match items(extension)?[..] {
                    [BASIC_CONSTRAINTS, .., value] => may_issue = content(content(value)?)?.starts_with(TRUE),
                    [ALTERNATIVE_NAMES, .., value] => {
                        alternative_names = content(value).unwrap_or_default().to_vec();
                        kept.push(extension);
                    }
                    _ => kept.push(extension),
                }
            }
            extensions = encode(EXTENSIONS, &[&encode(SEQUENCE, &kept)?])?;
        }
        let [start, end] = items(fields.get(VALIDITY_FIELD)?)?.try_into().ok()?;
        let signed_copy = encode(SEQUENCE, &[&fields.concat(), &extensions])?;
        let as_leaf = encode(SEQUENCE, &[&signed_copy, algorithm, signature])?.into();
        let validity = Validity { start: time(start)?, end: time(end)? };
        let subject = fields.get(SUBJECT_FIELD)?.to_vec();
        Some(Self { as_leaf, may_issue, signed: signed.to_vec(), signed_copy, validity, subject, alternative_names })
    }

    /// As in Go, the last common name of the subject counts.
    pub(super) fn common_name(&self) -> Option<String> {
        let mut last = None;
        for part in items(&self.subject)? {
            for attribute in items_of(SET, part)? {
                if let [COMMON_NAME, value] = items(attribute)?[..] {
                    last = Some(value);
                }
            }
        }
        text(last?)
    }

    pub(super) fn host_names(&self) -> impl Iterator<Item = &str> {
        self.alternatives(DNS_NAME).filter_map(|name| std::str::from_utf8(name).ok())
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.alternatives(IP_ADDRESS).filter_map(|bytes| {
            <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
        })
    }

    fn alternatives(&self, tag: u8) -> impl Iterator<Item = &[u8]> {
        items(&self.alternative_names).into_iter().flatten().filter(move |name| name[0] == tag).filter_map(content)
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

/// Decodes a `DirectoryString`.
fn text(value: &[u8]) -> Option<String> {
    let bytes = content(value)?;
    if value[0] != BMP_STRING {
        return String::from_utf8(bytes.to_vec()).ok();
    }
    let units: Option<Vec<_>> = bytes.chunks(2).map(|pair| pair.try_into().ok().map(u16::from_be_bytes)).collect();
    String::from_utf16(&units?).ok()
}

/// Returns the values in a sequence, each with its tag.
fn items(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    items_of(SEQUENCE, sequence)
}

fn items_of(tag: u8, value: &[u8]) -> Option<Vec<&[u8]>> {
    if value.first() != Some(&tag) {
        return None;
    }
    let mut reader = SliceReader::new(content(value)?).ok()?;
    std::iter::from_fn(|| (!reader.is_finished()).then(|| reader.tlv_bytes().ok())).collect()
}

/// Like webpki, it takes at most 64 KiB.
fn encode(tag: u8, parts: &[&[u8]]) -> Option<Vec<u8>> {
    let content = parts.concat();
    let mut buffer = [0; 3];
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
    assert_eq!(first.common_name(), second.common_name());
    assert!(first.host_names().eq(second.host_names()) && first.addresses().eq(second.addresses()));
    assert_eq!((first.as_leaf, first.validity), (second.as_leaf, second.validity));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a certificate from 1999 until 2050 that has only names.
    fn certificate(constraints: &[u8]) -> Vec<u8> {
        let sequence = |parts: &[&[u8]]| encode(SEQUENCE, parts).unwrap();
        let empty = sequence(&[]);
        let validity = sequence(&[b"\x17\x0d991231235959Z", b"\x18\x0f20500101000000Z"]);
        let extension = |id, value| sequence(&[id, &encode(4, &[&sequence(&[value])]).unwrap()]);
        let names = extension(ALTERNATIVE_NAMES, b"\x82\x01h\x81\x01m\x87\x04\x7f\0\0\x01".as_slice());
        let extensions =
            encode(EXTENSIONS, &[&sequence(&[&extension(BASIC_CONSTRAINTS, constraints), &names])]).unwrap();
        let part = |id: &[u8], value: &[u8]| encode(SET, &[&sequence(&[id, value])]).unwrap();
        let organization = part(&[6, 3, 0x55, 4, 10], b"\x0c\x01o");
        let subject = sequence(&[&part(COMMON_NAME, b"\x13\x01a"), &part(COMMON_NAME, b"\x1e\x02\0b"), &organization]);
        sequence(&[&sequence(&[VERSION_3, &empty.repeat(3), &validity, &subject, &empty, &extensions]), &empty, &empty])
    }

    #[test]
    fn names_are_the_last_common_name_and_the_alternatives_of_each_kind() {
        let parsed = Certificate::parse(&certificate(TRUE)).unwrap();
        assert_eq!(parsed.common_name().as_deref(), Some("b"));
        assert!(parsed.host_names().eq(["h"]) && parsed.addresses().eq([IpAddr::from([127, 0, 0, 1])]));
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
            for byte in 0..=u8::MAX {
                fuzz(&[&whole[..at], &[byte], &whole[at + 1..]].concat());
            }
        }
    }
}
