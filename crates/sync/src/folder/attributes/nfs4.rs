//! The extended attribute in which Linux shows an ACL of NFS 4: a count, and then the entries of RFC 7530, section 6.2.1, in XDR.

use super::id::Id;

pub(super) const NAME: &[u8] = b"system.nfs4_acl";
/// Has one entry, which allows the owner all that the mode 0o700 does.
pub(super) const PRIVATE: &[u8] = b"\0\0\0\x01\0\0\0\0\0\0\0\0\0\x16\x01\xe7\0\0\0\x06OWNER@\0\0";

const ALLOW: u32 = 0;
const DENY: u32 = 1;

const IS_PASSED_ON: u32 = 0x1 | 0x2;
const INHERIT_ONLY: u32 = 0x8;
const IS_GROUP: u32 = 0x40;

const READ: u32 = 0x1;
const WRITE: u32 = 0x2;
const APPEND: u32 = 0x4;
const EXECUTE: u32 = 0x20;
const DELETE_CHILD: u32 = 0x40;

const OWNER: &[u8] = b"OWNER@";
const GROUP: &[u8] = b"GROUP@";
const EVERYONE: &[u8] = b"EVERYONE@";

#[derive(Debug)]
struct Entry<'a> {
    kind: u32,
    flags: u32,
    rights: u32,
    who: &'a [u8],
}

impl Entry<'_> {
    fn is_named(&self) -> bool {
        ![OWNER, GROUP, EVERYONE].contains(&self.who)
    }

    /// Without Kerberos, a server sends numbers. It resolves a name such as `ada@example.com` itself.
    fn id(&self) -> Option<Id> {
        let number = str::from_utf8(self.who).ok()?.parse().ok()?;
        Some(if self.flags & IS_GROUP == 0 { Id::User(number) } else { Id::Group(number) })
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        for number in [self.kind, self.flags, self.rights, self.who.len() as u32] {
            bytes.extend(number.to_be_bytes());
        }
        bytes.extend(self.who);
        bytes.resize(bytes.len().next_multiple_of(4), 0);
    }
}

fn take_number(bytes: &mut &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(bytes.split_off(..4)?.try_into().ok()?))
}

fn parse(mut bytes: &[u8]) -> Option<Vec<Entry<'_>>> {
    let mut entries = Vec::new();
    for _ in 0..take_number(&mut bytes)? {
        let kind = take_number(&mut bytes)?;
        let flags = take_number(&mut bytes)?;
        let rights = take_number(&mut bytes)?;
        let len = take_number(&mut bytes)? as usize;
        let padded = bytes.split_off(..len.checked_next_multiple_of(4)?)?;
        entries.push(Entry { kind, flags, rights, who: &padded[..len] });
    }
    Some(entries)
}

/// Returns the bits of a mode that a user has for certain, who matches `principals` and is not the owner. Any name may be that user's.
fn certain_bits(entries: &[Entry<'_>], principals: &[&[u8]]) -> u32 {
    let mut allowed = 0;
    let mut denied = 0;
    for entry in entries.iter().filter(|entry| entry.flags & INHERIT_ONLY == 0) {
        let applies = principals.contains(&entry.who);
        // The first entry that has a right decides.
        if entry.kind == ALLOW && applies {
            allowed |= entry.rights & !denied;
        } else if entry.kind == DENY && (applies || entry.is_named()) {
            denied |= entry.rights & !allowed;
        }
    }
    let may_write = allowed & WRITE != 0 && denied & (APPEND | DELETE_CHILD) == 0;
    (u32::from(allowed & READ != 0) << 2) | (u32::from(may_write) << 1) | u32::from(allowed & EXECUTE != 0)
}

/// Returns the bits of the group and of the others.
fn certain_mode(entries: &[Entry<'_>]) -> u32 {
    (certain_bits(entries, &[GROUP, EVERYONE]) << 3) | certain_bits(entries, &[EVERYONE])
}

/// Returns true for the ACL that a server derives from `mode`. Some servers send an empty one instead.
pub(super) fn repeats(mode: u32, acl: &[u8]) -> bool {
    let Some(entries) = parse(acl) else { return acl.is_empty() };
    let is_plain = |entry: &Entry<'_>| entry.kind <= DENY && entry.flags & IS_PASSED_ON == 0 && !entry.is_named();
    entries.is_empty() || (entries.iter().all(is_plain) && certain_mode(&entries) == mode & 0o77)
}

/// Returns a mode that gives nobody more than `mode` and `acl` did, if the file keeps its group.
pub(super) fn narrowed(mode: u32, acl: &[u8]) -> u32 {
    mode & (0o700 | certain_mode(&parse(acl).unwrap_or_default()))
}

pub(super) fn ids(acl: &[u8]) -> Vec<Id> {
    parse(acl).unwrap_or_default().iter().filter_map(Entry::id).collect()
}

pub(super) fn with_ids(acl: &[u8], translate: impl Fn(Id) -> u32) -> Vec<u8> {
    let Some(entries) = parse(acl) else { return acl.to_vec() };
    let mut bytes = Vec::from((entries.len() as u32).to_be_bytes());
    for entry in entries {
        match entry.id() {
            Some(id) => Entry { who: translate(id).to_string().as_bytes(), ..entry }.write(&mut bytes),
            None => entry.write(&mut bytes),
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn encode(entries: &[Entry<'_>]) -> Vec<u8> {
        let mut bytes = Vec::from((entries.len() as u32).to_be_bytes());
        for entry in entries {
            entry.write(&mut bytes);
        }
        bytes
    }

    /// Takes the notation of `nfs4_setfacl`.
    fn acl(text: &str) -> Vec<u8> {
        let bits = |letters: &str, all: &str| letters.chars().map(|letter| 1 << all.find(letter).unwrap()).sum();
        let entries = text.split_whitespace().map(|entry| {
            let [kind, flags, who, rights] = Vec::from_iter(entry.split(':')).try_into().unwrap();
            let kind = "ADUL".find(kind).unwrap() as u32;
            Entry { kind, flags: bits(flags, "fdniSFg"), rights: bits(rights, "rwanNxDtT"), who: who.as_bytes() }
        });
        encode(&Vec::from_iter(entries))
    }

    #[test]
    fn only_an_acl_that_says_more_than_the_mode_counts() {
        for (mode, text, expected) in [
            (0o644, "", true),
            (0o640, "A::OWNER@:rwatT A:g:GROUP@:rt A::EVERYONE@:t", true),
            (0o604, "A::OWNER@:rwatT A::GROUP@:t D::GROUP@:r A::EVERYONE@:rt", true),
            (0o775, "A::OWNER@:rwaxDtT A::GROUP@:rwaxt A::EVERYONE@:rxt", true),
            (0o060, "D::OWNER@:rwa A::GROUP@:rwa", true),
            (0o660, "A::OWNER@:rwa A::GROUP@:r", false),
            (0o600, "A::OWNER@:rwa A::1001:r", false),
            (0o700, "A:fd:OWNER@:rwax", false),
            (0o600, "A::OWNER@:rwa U:S:EVERYONE@:r", false),
        ] {
            assert_eq!(repeats(mode, &acl(text)), expected, "{text}");
        }
        assert!(repeats(0o700, PRIVATE) && !repeats(0o750, PRIVATE));
    }

    #[test]
    fn narrowed_mode_has_the_rights_that_no_entry_can_deny() {
        for (mode, text, expected) in [
            (0o660, "A::OWNER@:rwa A::1001:rwa A::GROUP@:t", 0o600),
            (0o660, "A::OWNER@:rwa A::ada@example.com:rwa A::GROUP@:r", 0o640),
            (0o644, "A::OWNER@:rwa D::1001:r A::EVERYONE@:r", 0o600),
            (0o644, "A::GROUP@:r D::1001:r A::EVERYONE@:r", 0o640),
            (0o775, "D::EVERYONE@:D A::GROUP@:rwax A:fdi:EVERYONE@:rx", 0o750),
        ] {
            assert_eq!(narrowed(mode, &acl(text)), expected, "{text}");
        }
    }

    #[test]
    fn only_numbers_are_translated() {
        let translated = with_ids(&acl("A::9:r A:g:70:r A::ada@example.com:r"), |id| id.number() + 1);
        assert_eq!(translated, acl("A::10:r A:g:71:r A::ada@example.com:r"));
        assert_eq!(ids(&translated), [Id::User(10), Id::Group(71)]);
    }

    fn entries() -> impl Strategy<Value = Vec<Entry<'static>>> {
        let who = prop::sample::select(vec![OWNER, GROUP, EVERYONE, b"1001", b"ada@example.com"]);
        let entry = (0..3_u32, 0..16_u32, 0..0x80_u32, who);
        prop::collection::vec(entry.prop_map(|(kind, flags, rights, who)| Entry { kind, flags, rights, who }), 1..8)
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn narrowed_mode_gives_no_user_a_denied_right(entries in entries(), is_member: bool, has_name: bool) {
            let mode = narrowed(0o777, &encode(&entries)) >> if is_member { 3 } else { 0 };
            let applies = |entry: &&Entry<'_>| {
                let is_user = entry.who == EVERYONE || (is_member && entry.who == GROUP) || (has_name && entry.is_named());
                is_user && entry.kind <= DENY && entry.flags & INHERIT_ONLY == 0
            };
            for (bit, right) in [(4, READ), (2, WRITE), (1, EXECUTE)] {
                let first = entries.iter().filter(applies).find(|entry| entry.rights & right != 0);
                prop_assert!(mode & bit == 0 || first.is_some_and(|entry| entry.kind == ALLOW));
            }
        }

        #[test]
        fn cut_acl_is_kept_and_closes_the_file(entries in entries(), cut: prop::sample::Index) {
            let whole = encode(&entries);
            prop_assert_eq!(&with_ids(&whole, Id::number), &whole);
            let cut = &whole[..1 + cut.index(whole.len() - 1)];
            prop_assert!(!repeats(0o600, cut) && narrowed(0o666, cut) == 0o600 && with_ids(cut, Id::number) == cut);
        }

        #[test]
        fn any_bytes_only_narrow(bytes in prop::collection::vec(prop_oneof![4 => Just(0), 1 => any::<u8>()], 0..80)) {
            prop_assert_eq!(narrowed(0o751, &bytes) & !0o751, 0);
        }
    }
}
