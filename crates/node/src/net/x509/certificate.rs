//! Makes a certificate that etcd accepts acceptable to webpki.
//!
//! webpki rejects a leaf of version 1, and one that is marked as a CA. OpenSSL's defaults create both. So webpki gets a copy of version 3
//! without that mark, and the issuer's signature is verified against the original.

use std::ops::RangeInclusive;

use rustls::CertificateError;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use yasna::{ASN1Result, Tag, construct_der, parse_der};

/// The fields of RFC 5280 §4.1 that are needed here, in DER.
const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];
const EXTENSIONS_TAG: u8 = 0xa3;
const BASIC_CONSTRAINTS: [u8; 5] = [6, 3, 0x55, 0x1d, 0x13];
const NO_CA: [u8; 4] = [4, 2, 0x30, 0];
const VALIDITY_FIELD: usize = 4;

#[derive(Debug)]
pub(super) struct Certificate {
    /// The copy for webpki.
    pub(super) as_leaf: CertificateDer<'static>,
    pub(super) may_issue: bool,
    /// The signed parts of the original and of the copy.
    signed: Vec<u8>,
    signed_copy: Vec<u8>,
    /// In Unix seconds.
    validity: RangeInclusive<i64>,
}

impl Certificate {
    pub(super) fn parse(der: &[u8]) -> Result<Self, CertificateError> {
        Self::read(der).ok_or(CertificateError::BadEncoding)
    }

    fn read(der: &[u8]) -> Option<Self> {
        let [signed, algorithm, signature] = items(der)?.try_into().ok()?;
        let (mut fields, mut may_issue) = (items(&signed)?, true);
        if fields.first()?[0] != VERSION_3[0] {
            fields.insert(0, VERSION_3.to_vec());
        }
        if let Some(field) = fields.last_mut().filter(|field| field[0] == EXTENSIONS_TAG) {
            let list = parse_der(field, |reader| Ok(reader.read_tagged_der()?.value().to_vec())).ok()?;
            let mut kept = Vec::new();
            for extension in items(&list)? {
                match &items(&extension)?[..] {
                    [id, .., value] if *id == BASIC_CONSTRAINTS => may_issue = *value != NO_CA,
                    _ => kept.push(extension),
                }
            }
            *field = construct_der(|out| out.write_tagged(Tag::context(3), |out| out.write_der(&sequence(&kept))));
        }
        let [start, end] = items(fields.get(VALIDITY_FIELD)?)?.try_into().ok()?;
        let (validity, signed_copy) = (seconds(&start).ok()?..=seconds(&end).ok()?, sequence(&fields));
        let as_leaf = sequence(&[signed_copy.clone(), algorithm, signature]).into();
        Some(Self { as_leaf, may_issue, signed, signed_copy, validity })
    }

    pub(super) fn check_dates(&self, now: UnixTime) -> Result<(), CertificateError> {
        match now.as_secs().cast_signed() {
            now if now < *self.validity.start() => Err(CertificateError::NotValidYet),
            now if now > *self.validity.end() => Err(CertificateError::Expired),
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

/// Returns the items of a sequence, each with its tag.
#[expect(clippy::redundant_closure_for_method_calls, reason = "the method is not generic over the lifetime")]
fn items(der: &[u8]) -> Option<Vec<Vec<u8>>> {
    parse_der(der, |reader| reader.collect_sequence_of(|item| item.read_der())).ok()
}

fn sequence(items: &[Vec<u8>]) -> Vec<u8> {
    construct_der(|out| out.write_sequence(|out| items.iter().for_each(|item| out.next().write_der(item))))
}

fn seconds(time: &[u8]) -> ASN1Result<i64> {
    parse_der(time, |reader| Ok(reader.read_utctime()?.datetime().unix_timestamp()))
        .or_else(|_| parse_der(time, |reader| Ok(reader.read_generalized_time()?.datetime().unix_timestamp())))
}

/// For the fuzzer: panics unless the copy of a copy is the same.
pub(crate) fn fuzz(bytes: &[u8]) {
    _ = seconds(bytes);
    let Ok(first) = Certificate::parse(bytes) else { return };
    let second = Certificate::parse(&first.as_leaf).expect("the copy is a certificate");
    assert_eq!((first.as_leaf, first.validity), (second.as_leaf, second.validity));
}
