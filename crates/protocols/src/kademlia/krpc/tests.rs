use std::assert_matches;
use std::net::IpAddr;

use ed25519_dalek::SigningKey;
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;

use super::*;
use crate::wire::testing::{bytes, encoded};

fn decode(bytes: &[u8]) -> Result<Message, WireError> {
    Message::decode(Bytes::copy_from_slice(bytes))
}

const ID: &str = "2:id20:abcdefghij0123456789";

/// Decodes a query with this method and these arguments. The `id` argument is added automatically.
fn query(method: &str, arguments: &str) -> Result<Method, Refusal> {
    let text = format!("d1:ad{ID}{arguments}e1:q{}:{method}1:t2:aa1:y1:qe", method.len());
    match decode(text.as_bytes()).expect("a transaction is there").body {
        Body::Query(query) => Ok(query.method),
        Body::Bad(refusal) => Err(refusal),
        other @ (Body::Reply(_) | Body::Error(_)) => panic!("no query: {other:?}"),
    }
}

/// Decodes a reply with these fields. The `id` field is added automatically.
fn reply(fields: &str) -> Reply {
    match decode(format!("d1:rd{ID}{fields}e1:t2:aa1:y1:re").as_bytes()).unwrap().body {
        Body::Reply(reply) => reply,
        other @ (Body::Query(_) | Body::Bad(_) | Body::Error(_)) => panic!("no reply: {other:?}"),
    }
}

#[test]
fn decoding_fails_if_required_fields_are_missing() {
    for text in [
        "",
        "i1e",
        "le",
        "d",
        "de",
        "d1:y1:qe",
        "d1:t2:aae",
        "d1:t2:aa1:y1:xe",
        "d1:ti1e1:y1:qe",
        "d1:rde1:t2:aa1:y1:re",
    ] {
        assert!(decode(text.as_bytes()).is_err(), "{text}");
    }
}

#[test]
fn invalid_query_is_rejected_with_correct_error_code() {
    let token = "5:token2:xy";
    let target = "6:target20:bbbbbbbbbbbbbbbbbbbb";
    let key = format!("1:k32:{}", "k".repeat(32));
    let signature = format!("3:sig64:{}", "s".repeat(64));
    let value = |len: usize| format!("1:v{len}:{}", "v".repeat(len));
    let salt = |len: usize| format!("4:salt{len}:{}", "s".repeat(len));
    let small = value(1);
    for (code, method, arguments) in [
        (203, "find_node", String::new()),
        (203, "find_node", "6:target3:abc".into()),
        (203, "get_peers", target.into()),
        (203, "announce_peer", "9:info_hash20:bbbbbbbbbbbbbbbbbbbb5:token1:x".into()),
        (203, "announce_peer", "9:info_hash20:bbbbbbbbbbbbbbbbbbbb4:porti70000e5:token1:x".into()),
        (203, "announce_peer", "9:info_hash20:bbbbbbbbbbbbbbbbbbbb4:porti7000e".into()),
        (203, "put", small.clone()),
        (203, "put", token.into()),
        (203, "put", format!("{token}1:vi007e")),
        (203, "put", format!("{token}1:vd1:bi1e1:ai1ee")),
        (205, "put", format!("{token}{}", value(997))),
        (207, "put", format!("{key}{}3:seqi1e{signature}{token}{small}", salt(65))),
        // An item with incomplete signature fields must be rejected, and not treated as immutable.
        (203, "put", format!("{key}{token}{small}")),
        (203, "put", format!("{signature}{token}{small}")),
        (203, "put", format!("{key}3:seqi1e{token}{small}")),
        (203, "put", format!("3:seqi1e{signature}{token}{small}")),
        (203, "put", format!("{key}{signature}{token}{small}")),
        (203, "put", format!("{key}3:seqi-1e{signature}{token}{small}")),
        (203, "put", format!("1:k3:abc3:seqi1e{signature}{token}{small}")),
        (203, "put", format!("1:ki1e3:seqi1e{token}{small}")),
    ] {
        assert_eq!(query(method, &arguments).unwrap_err().code, code, "{method} {arguments}");
    }
    assert!(query("put", &format!("{token}{}", value(996))).is_ok(), "1,000 bytes with their length");
    assert!(query("put", &format!("{key}{}3:seqi1e{signature}{token}{small}", salt(64))).is_ok());
    let with_seq = query("put", &format!("3:seqi1e{token}{small}")).unwrap();
    assert_matches!(with_seq, Method::Put { item: Item { signed: None, .. }, .. }, "some send it with immutable items");
}

#[test]
fn query_without_id_or_arguments_is_rejected() {
    for text in [
        "d1:q4:ping1:t2:aa1:y1:qe",
        "d1:ade1:q4:ping1:t2:aa1:y1:qe",
        "d1:ai1e1:q4:ping1:t2:aa1:y1:qe",
        "d1:t2:aa1:y1:qe",
    ] {
        let message = decode(text.as_bytes()).unwrap();
        assert_matches!(&message.body, Body::Bad(refusal) if refusal.code == 203, "{text}");
        assert_eq!((&message.transaction[..], usize::from(message.size)), (&b"aa"[..], text.len()));
    }
}

#[test]
fn target_id_is_decoded_even_if_method_is_unknown() {
    let named = Some(Id(*b"bbbbbbbbbbbbbbbbbbbb"));
    assert_eq!(query("sample", "6:target20:bbbbbbbbbbbbbbbbbbbb"), Ok(Method::Unknown { target: named }));
    assert_eq!(query("vote", "9:info_hash20:bbbbbbbbbbbbbbbbbbbb"), Ok(Method::Unknown { target: named }));
    assert_eq!(query("vote", ""), Ok(Method::Unknown { target: None }));
}

#[test]
fn non_canonical_message_is_accepted() {
    let text = format!("d1:y1:q1:xd1:ali1eee2:roi0e1:t3:abc1:v3:old1:q4:ping1:ad5:extrai01e{ID}ee\r\n");
    let message = decode(text.as_bytes()).unwrap();
    assert_eq!((&message.transaction[..], message.client), (&b"abc"[..], None));
    let Body::Query(query) = message.body else { panic!("no query") };
    assert_eq!((query.read_only, query.method), (false, Method::Ping), "only a `ro` that is not zero counts");
}

#[test]
fn decoder_accepts_all_peer_list_formats() {
    let peer = |text: &str| Endpoint::from(text.parse::<std::net::SocketAddr>().unwrap());
    let two = [peer("97.98.99.100:25958"), peer("103.104.105.106:27500")];
    assert_eq!(reply("6:valuesl6:abcdef6:ghijkle").peers, two);
    assert_eq!(reply("6:valuesl12:abcdefghijkle").peers, two, "all in one string");
    assert_eq!(reply("6:values12:abcdefghijkl").peers, two, "and no list");
    let mixed = reply("6:valuesl6:abcdef18:aaaaaaaaaaaaaaaabbi7e0:e").peers;
    assert_eq!(mixed, [two[0], peer("[6161:6161:6161:6161:6161:6161:6161:6161]:25186")]);
}

#[test]
fn malformed_entries_in_node_list_are_ignored() {
    let node = "nnnnnnnnnnnnnnnnnnnnabcdef";
    assert_eq!(reply(&format!("5:nodes30:{node}rest")).nodes.len(), 1);
    assert_eq!(reply("5:nodesi1e6:nodes60:").nodes, []);
    let mapped = [&[b'n'; 20][..], &[0; 10], &[255; 2], b"abcdef"].concat();
    let text = [format!("d1:rd{ID}6:nodes638:").as_bytes(), &mapped, b"e1:t2:aa1:y1:re"].concat();
    let Body::Reply(reply) = decode(&text).unwrap().body else { panic!("no reply") };
    assert_eq!(reply.nodes, [], "an address of IPv4 is none of IPv6");
}

#[test]
fn decoder_accepts_slightly_oversized_item_in_reply() {
    let value = |len: usize| reply(&format!("1:v{len}:{}", "v".repeat(len))).item;
    assert!(value(1000).is_some() && value(1001).is_none());
    assert_eq!(reply(&format!("1:k32:{}1:v1:x", "k".repeat(32))).item, None, "signed, but not completely");
}

#[test]
fn decoder_tolerates_malformed_error_messages() {
    let refusal = |e: &str| match decode(format!("d1:e{e}1:t2:aa1:y1:ee").as_bytes()).unwrap().body {
        Body::Error(refusal) => (refusal.code, refusal.text),
        other @ (Body::Query(_) | Body::Bad(_) | Body::Reply(_)) => panic!("no error: {other:?}"),
    };
    assert_eq!(refusal("li301e3:case"), (301, "cas".into()));
    assert_eq!(refusal("l3:casi301ee"), (301, "cas".into()));
    assert_eq!(refusal("li301ee"), (301, String::new()));
    assert_eq!(refusal("de"), (201, String::new()));
    assert!(decode(b"d1:eli301e1:\xffe1:t2:aa1:y1:ee").is_ok(), "whatever its words are written in");
}

fn id() -> impl Strategy<Value = Id> {
    any::<[u8; 20]>().prop_map(Id)
}

fn at() -> impl Strategy<Value = Endpoint> {
    let v4 = (any::<[u8; 4]>(), any::<u16>()).prop_map(|(ip, port)| Endpoint::new(IpAddr::from(ip), port));
    prop_oneof![3 => v4, 1 => (any::<[u8; 16]>(), any::<u16>()).prop_map(|(ip, port)| Endpoint::new(IpAddr::from(ip), port))]
}

/// Generates a list of nodes. The IPv4 nodes come before the IPv6 nodes, because the decoder returns them in this order.
fn nodes() -> impl Strategy<Value = Vec<Contact>> {
    let node = (id(), at()).prop_map(|(id, at)| Contact { id, at });
    vec(node, 0..40).prop_map(|mut nodes| {
        nodes.sort_by_key(|node| node.at.family());
        nodes
    })
}

fn item(salted: bool) -> impl Strategy<Value = Item> {
    let value = vec(any::<u8>(), 0..990).prop_map(|string| {
        let mut value = BytesMut::new();
        put_string(&mut value, &string);
        value.freeze()
    });
    let signed = (any::<[u8; 32]>(), bytes(0..MAX_SALT + 1), 0..i64::MAX);
    (value, of(signed)).prop_map(move |(value, signed)| match signed {
        None => Item::immutable(value),
        Some((key, salt, seq)) => {
            Item::mutable(&SigningKey::from_bytes(&key), if salted { salt } else { Bytes::new() }, seq, value)
        }
    })
}

fn method() -> impl Strategy<Value = Method> {
    prop_oneof![
        Just(Method::Ping),
        id().prop_map(|target| Method::FindNode { target }),
        id().prop_map(|info_hash| Method::GetPeers { info_hash }),
        (id(), of(1..u16::MAX), bytes(0..30)).prop_map(|(info_hash, port, token)| Method::AnnouncePeer {
            info_hash,
            port,
            token
        }),
        (id(), of(any::<i64>())).prop_map(|(target, seq)| Method::Get { target, seq }),
        (bytes(0..30), item(true), of(any::<i64>())).prop_map(|(token, item, cas)| Method::Put { token, item, cas }),
        (bytes(0..30), item(true), any::<u32>()).prop_map(|(token, item, seconds)| Method::HandOver {
            token,
            item,
            seconds
        }),
        of(id()).prop_map(|target| Method::Unknown { target }),
    ]
}

fn any_reply() -> impl Strategy<Value = Reply> {
    (id(), nodes(), of(bytes(0..30)), vec(at(), 0..60), of(item(false)), of(any::<i64>())).prop_map(
        |(id, nodes, token, peers, item, seq)| {
            let seq = item.as_ref().and_then(Item::seq).or(seq);
            Reply { id, nodes, token, peers, item, seq }
        },
    )
}

fn message() -> impl Strategy<Value = Message> {
    let query = (id(), any::<[bool; 3]>(), method()).prop_map(|(id, [read_only, v4, v6], method)| {
        Body::Query(Query { id, read_only, want: Want { v4, v6 }, method })
    });
    let error = (any::<i64>(), ".{0,30}").prop_map(|(code, text)| Body::Error(Refusal { code, text }));
    let body = prop_oneof![query, any_reply().prop_map(Body::Reply), error];
    (bytes(0..20), of(any::<[u8; 4]>()), of(at()), body).prop_map(|(transaction, client, you_are, body)| Message {
        transaction,
        client,
        you_are,
        size: 0,
        body,
    })
}

proptest! {
    #[test]
    fn message_round_trips(message in message()) {
        let bytes = encoded(&message);
        prop_assert_eq!(check_canonical(&bytes), Ok(()), "keys are in order");
        prop_assert_eq!(bytes.len(), message.encoded_len());
        let size = u16::try_from(bytes.len()).unwrap();
        prop_assert_eq!(Message::decode(bytes), Ok(Message { size, ..message }));
    }

    #[test]
    fn oversized_reply_is_trimmed_to_fit_one_datagram(message in message(), to_v6: bool) {
        let to = if to_v6 { Family::V6 } else { Family::V4 };
        let mut cut = message.clone();
        let bytes = cut.shrink(to, to.room());
        prop_assert_eq!(bytes, encoded(&cut).len());
        if message.encoded_len() <= to.room() {
            prop_assert_eq!(&cut, &message, "what fits stays whole");
        }
        if let (Body::Reply(cut), Body::Reply(whole)) = (&cut.body, &message.body) {
            prop_assert!(bytes <= to.room());
            prop_assert_eq!((&cut.item, &cut.token, cut.seq), (&whole.item, &whole.token, whole.seq));
            prop_assert!(whole.peers.starts_with(&cut.peers));
            let has = |reply: &Reply, family| reply.nodes.iter().filter(|node| node.at.family() == family).count();
            let lost = |family| has(whole, family) > has(cut, family);
            prop_assert!(!lost(to) || has(cut, to.other()) == 0, "nodes of the other network go first");
            prop_assert!(cut.peers.len() == whole.peers.len() || cut.nodes.len() <= 8, "peers go before the last eight nodes");
        }
    }

    #[test]
    fn decoder_does_not_panic_on_corrupt_message(message in message(), damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..8)) {
        let mut bytes = encoded(&message).to_vec();
        for (at, byte) in damage {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        if let Ok(read) = decode(&bytes) {
            prop_assert!(Message::decode(encoded(&read)).is_ok(), "what is understood can be said");
        }
    }
}
