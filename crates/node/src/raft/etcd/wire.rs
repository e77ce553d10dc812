//! The two encodings of a message: protobuf for gRPC, and JSON for the gateway.
//!
//! [`messages!`] generates only a struct and a [`Table`] of its fields. The codecs take any table as a trait object, so
//! that they are compiled once instead of once for each message. Only the encoder of protobuf is generated, because
//! each response needs it.
//!
//! prost 0.14 limits the depth of a message, but not its memory: an empty `RequestOp` takes 2 bytes on the wire, and
//! over 100 in a list. buffa 0.10 has a memory limit, but its generated types do not apply it to JSON.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use bytes::{Bytes, BytesMut};
use serde_json::Value as Json;

use super::varint::{self, WireType};

/// Maximum nesting of messages. A nested transaction takes two levels.
const MAX_DEPTH: u32 = 64;
/// The lists of any message can take this much memory, which is enough for a transaction with the most operations.
const FREE_MEMORY: usize = 256 << 10;
/// Each byte of protobuf permits this much more. The densest genuine message is a list of events with one-byte keys.
const MEMORY_PER_BYTE: usize = 24;

pub(crate) trait Message: Table + Send + 'static {
    /// Fields of bytes share the memory of `input`.
    fn decode(input: Bytes) -> Result<Self, Invalid>
    where
        Self: Sized;
    fn encode(&self, out: &mut BytesMut);
    fn encoded_len(&self) -> usize;
    fn from_json(json: &Json) -> Result<Self, Invalid>
    where
        Self: Sized;
    fn to_json(&self) -> String;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Invalid {
    #[error("the message is not valid protobuf")]
    Protobuf,
    #[error("the message is nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    #[error("the lists in the message have too many elements")]
    TooMany,
    #[error("{field} must be {expected}")]
    Json { field: &'static str, expected: &'static str },
}

/// The fields of a message.
pub(crate) trait Table: Sync {
    /// Returns the number and the JSON name of each field.
    fn names(&self) -> &'static [(u32, &'static str)];
    fn field(&self, number: u32) -> Option<&dyn Field>;
    fn field_mut(&mut self, number: u32) -> Option<&mut dyn Field>;
    fn fields_size(&self) -> usize;
    fn put_fields(&self, out: &mut BytesMut);
    /// Maximum memory of all lists in a message that is decoded.
    fn max_memory(&self) -> usize;
}

/// A field with no, one or many values.
pub(crate) trait Field: Sync {
    fn size(&self, number: u32) -> usize;
    fn put(&self, number: u32, out: &mut BytesMut);
    fn merge(&mut self, raw: Raw, decoder: &mut Decoder) -> Result<(), Invalid>;
    fn is_left_out(&self) -> bool;
    fn put_json(&self, out: &mut String);
    fn merge_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid>;
    /// Returns the value at `index`, if it exists and can be large.
    fn element(&self, index: usize) -> Option<Element<'_>>;
    fn is_list(&self) -> bool {
        false
    }
}

/// A value that can be encoded piece by piece.
#[derive(Clone, Copy)]
pub(crate) enum Element<'a> {
    Bytes(&'a Bytes),
    Message(&'a dyn Table),
}

/// A scalar or a message.
pub(crate) trait Value: Default + Sync {
    const WIRE_TYPE: WireType = WireType::LengthDelimited;
    /// Returns the number of a varint, or else the length of the content.
    fn varint(&self) -> u64;
    fn put_content(&self, _out: &mut BytesMut) {}
    fn read(&mut self, raw: Raw, decoder: &mut Decoder) -> Result<(), Invalid>;
    fn write_json(&self, out: &mut String);
    fn read_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid>;
    fn as_element(&self) -> Option<Element<'_>> {
        None
    }
}

/// A value as it is on the wire.
pub(crate) enum Raw {
    Varint(u64),
    Content(Bytes),
    Fixed,
}

impl Raw {
    fn take(input: &mut Bytes, wire_type: WireType) -> Result<Self, Invalid> {
        let split = |input: &mut Bytes, len: u64| {
            (len <= input.len() as u64).then(|| input.split_to(len as usize)).ok_or(Invalid::Protobuf)
        };
        match wire_type {
            WireType::Varint => Ok(Self::Varint(varint::take(input).ok_or(Invalid::Protobuf)?)),
            WireType::LengthDelimited => {
                let len = varint::take(input).ok_or(Invalid::Protobuf)?;
                split(input, len).map(Self::Content)
            }
            WireType::Fixed32 => split(input, 4).map(|_| Self::Fixed),
            WireType::Fixed64 => split(input, 8).map(|_| Self::Fixed),
        }
    }

    pub(super) fn varint(self) -> Result<u64, Invalid> {
        if let Self::Varint(number) = self { Ok(number) } else { Err(Invalid::Protobuf) }
    }

    fn content(self) -> Result<Bytes, Invalid> {
        if let Self::Content(content) = self { Ok(content) } else { Err(Invalid::Protobuf) }
    }
}

/// Bounds the depth and the memory of one message.
pub(crate) struct Decoder {
    depth: u32,
    memory_left: usize,
    /// The JSON field that is being read, for errors.
    field: &'static str,
}

impl Decoder {
    const fn new(memory: usize) -> Self {
        Self { depth: 0, memory_left: memory, field: "the message" }
    }

    pub(super) const fn expected(&self, expected: &'static str) -> Invalid {
        Invalid::Json { field: self.field, expected }
    }

    fn nest(&mut self, read: impl FnOnce(&mut Self) -> Result<(), Invalid>) -> Result<(), Invalid> {
        if self.depth == MAX_DEPTH {
            return Err(Invalid::TooDeep);
        }
        self.depth += 1;
        read(self)?;
        self.depth -= 1;
        Ok(())
    }

    /// Appends an empty element to `list`, and returns it.
    fn append<'a, T: Default>(&mut self, list: &'a mut Vec<T>) -> Result<&'a mut T, Invalid> {
        self.memory_left = self.memory_left.checked_sub(size_of::<T>()).ok_or(Invalid::TooMany)?;
        if list.is_empty() {
            list.reserve_exact(1); // instead of four, so that a list never takes more than twice the memory that is counted
        } else if list.len() == list.capacity() {
            list.reserve_exact(list.len());
        }
        list.push(T::default());
        Ok(list.last_mut().expect("an element was just pushed"))
    }

    fn read(&mut self, table: &mut dyn Table, mut input: Bytes) -> Result<(), Invalid> {
        self.nest(|decoder| {
            while !input.is_empty() {
                let (number, wire_type) = varint::take_key(&mut input).ok_or(Invalid::Protobuf)?;
                let raw = Raw::take(&mut input, wire_type)?;
                if let Some(field) = table.field_mut(number) {
                    field.merge(raw, decoder)?;
                }
            }
            Ok(())
        })
    }

    /// Ignores unknown names, as etcd does.
    fn read_json(&mut self, table: &mut dyn Table, json: &Json) -> Result<(), Invalid> {
        let object = json.as_object().ok_or(self.expected("an object"))?;
        self.nest(|decoder| {
            for (key, json) in object.iter().filter(|(_, json)| !json.is_null()) {
                let known = table.names().iter().find(|(_, name)| name == key || is_camel_case_of(key, name));
                if let Some(&(number, name)) = known
                    && let Some(field) = table.field_mut(number)
                {
                    decoder.field = name;
                    field.merge_json(json, decoder)?;
                }
            }
            Ok(())
        })
    }
}

fn is_camel_case_of(key: &str, name: &str) -> bool {
    let mut after_underscore = false;
    key.bytes().eq(name.bytes().filter_map(|byte| {
        let is_capital = std::mem::replace(&mut after_underscore, byte == b'_');
        (byte != b'_').then_some(if is_capital { byte.to_ascii_uppercase() } else { byte })
    }))
}

pub(super) fn fields(table: &dyn Table) -> impl Iterator<Item = (u32, &'static str, &dyn Field)> {
    table.names().iter().filter_map(|&(number, name)| Some((number, name, table.field(number)?)))
}

pub(super) fn put_table_json(table: &dyn Table, out: &mut String) {
    out.push('{');
    for (index, (_, name, field)) in fields(table).filter(|(.., field)| !field.is_left_out()).enumerate() {
        out.extend([if index == 0 { "\"" } else { ",\"" }, name, "\":"]);
        field.put_json(out);
    }
    out.push('}');
}

impl<T: Table + Default + Send + 'static> Message for T {
    fn decode(input: Bytes) -> Result<Self, Invalid> {
        let mut message = Self::default();
        let memory = message.max_memory().min(FREE_MEMORY + MEMORY_PER_BYTE * input.len());
        Decoder::new(memory).read(&mut message, input)?;
        Ok(message)
    }

    fn encode(&self, out: &mut BytesMut) {
        self.put_fields(out);
    }

    fn encoded_len(&self) -> usize {
        self.fields_size()
    }

    fn from_json(json: &Json) -> Result<Self, Invalid> {
        let mut message = Self::default();
        Decoder::new(message.max_memory()).read_json(&mut message, json)?;
        Ok(message)
    }

    fn to_json(&self) -> String {
        let mut out = String::new();
        put_table_json(self, &mut out);
        out
    }
}

impl<T: Table + Default> Value for T {
    fn varint(&self) -> u64 {
        self.fields_size() as u64
    }

    fn put_content(&self, out: &mut BytesMut) {
        self.put_fields(out);
    }

    fn read(&mut self, raw: Raw, decoder: &mut Decoder) -> Result<(), Invalid> {
        decoder.read(self, raw.content()?)
    }

    fn write_json(&self, out: &mut String) {
        put_table_json(self, out);
    }

    fn read_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid> {
        decoder.read_json(self, json)
    }

    fn as_element(&self) -> Option<Element<'_>> {
        Some(Element::Message(self))
    }
}

impl Value for Bytes {
    fn varint(&self) -> u64 {
        self.len() as u64
    }

    fn put_content(&self, out: &mut BytesMut) {
        out.extend_from_slice(self);
    }

    fn read(&mut self, raw: Raw, _: &mut Decoder) -> Result<(), Invalid> {
        raw.content().map(|content| *self = content)
    }

    fn write_json(&self, out: &mut String) {
        out.push('"');
        STANDARD.encode_string(self, out);
        out.push('"');
    }

    fn read_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid> {
        // etcd also accepts line breaks, the alphabet for URLs, and text without padding.
        let lenient = |text: &str| text.replace(['\r', '\n', '='], "").replace('-', "+").replace('_', "/");
        let decode = |text| STANDARD.decode(text).or_else(|_| STANDARD_NO_PAD.decode(lenient(text))).ok();
        let bytes = json.as_str().and_then(decode);
        bytes.map(|bytes| *self = bytes.into()).ok_or(decoder.expected("a string in base64"))
    }

    fn as_element(&self) -> Option<Element<'_>> {
        Some(Element::Bytes(self))
    }
}

impl Value for String {
    fn varint(&self) -> u64 {
        self.len() as u64
    }

    fn put_content(&self, out: &mut BytesMut) {
        out.extend_from_slice(self.as_bytes());
    }

    fn read(&mut self, raw: Raw, _: &mut Decoder) -> Result<(), Invalid> {
        Self::from_utf8(raw.content()?.to_vec()).map(|text| *self = text).map_err(|_| Invalid::Protobuf)
    }

    fn write_json(&self, out: &mut String) {
        out.push_str(&Json::from(self.as_str()).to_string());
    }

    fn read_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid> {
        json.as_str().map(|text| text.clone_into(self)).ok_or(decoder.expected("a string"))
    }
}

impl Value for bool {
    const WIRE_TYPE: WireType = WireType::Varint;

    fn varint(&self) -> u64 {
        u64::from(*self)
    }

    fn read(&mut self, raw: Raw, _: &mut Decoder) -> Result<(), Invalid> {
        raw.varint().map(|number| *self = number != 0)
    }

    fn write_json(&self, out: &mut String) {
        out.push_str(if *self { "true" } else { "false" });
    }

    fn read_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid> {
        json.as_bool().map(|flag| *self = flag).ok_or(decoder.expected("true or false"))
    }
}

/// In JSON, an integer of 64 bits is written as a string. Each integer is read from a string or a number.
macro_rules! integers {
    ($($integer:ty),*) => {$(
        impl Value for $integer {
            const WIRE_TYPE: WireType = WireType::Varint;

            fn varint(&self) -> u64 {
                *self as u64
            }

            fn read(&mut self, raw: Raw, _: &mut Decoder) -> Result<(), Invalid> {
                raw.varint().map(|number| *self = number as Self)
            }

            fn write_json(&self, out: &mut String) {
                let quote = if Self::BITS == 64 { "\"" } else { "" };
                out.extend([quote, &self.to_string(), quote]);
            }

            fn read_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid> {
                let number = match json {
                    Json::String(text) => text.parse().ok(),
                    _ => json.as_number().and_then(|number| number.as_i128()?.try_into().ok()),
                };
                number.map(|number| *self = number).ok_or(decoder.expected("an integer within its range"))
            }
        }
    )*};
}

integers!(i64, u64, u32);

pub(super) fn value_size<T: Value>(number: u32, value: &T) -> usize {
    let varint = value.varint();
    let content = if T::WIRE_TYPE == WireType::Varint { 0 } else { varint as usize };
    varint::len(varint::key(number, T::WIRE_TYPE)) + varint::len(varint) + content
}

fn put_value<T: Value>(number: u32, value: &T, out: &mut BytesMut) {
    varint::put(varint::key(number, T::WIRE_TYPE), out);
    varint::put(value.varint(), out);
    value.put_content(out);
}

/// A plain field is left out if it is zero or empty.
impl<T: Value> Field for T {
    fn size(&self, number: u32) -> usize {
        if self.varint() == 0 { 0 } else { value_size(number, self) }
    }

    fn put(&self, number: u32, out: &mut BytesMut) {
        if self.varint() != 0 {
            put_value(number, self, out);
        }
    }

    fn merge(&mut self, raw: Raw, decoder: &mut Decoder) -> Result<(), Invalid> {
        self.read(raw, decoder)
    }

    fn is_left_out(&self) -> bool {
        self.varint() == 0
    }

    fn put_json(&self, out: &mut String) {
        self.write_json(out);
    }

    fn merge_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid> {
        self.read_json(json, decoder)
    }

    fn element(&self, index: usize) -> Option<Element<'_>> {
        if index == 0 { self.as_element() } else { None }
    }
}

impl<T: Value> Field for Option<T> {
    fn size(&self, number: u32) -> usize {
        self.as_ref().map_or(0, |value| value_size(number, value))
    }

    fn put(&self, number: u32, out: &mut BytesMut) {
        if let Some(value) = self {
            put_value(number, value, out);
        }
    }

    fn merge(&mut self, raw: Raw, decoder: &mut Decoder) -> Result<(), Invalid> {
        self.get_or_insert_default().read(raw, decoder)
    }

    fn is_left_out(&self) -> bool {
        self.is_none()
    }

    fn put_json(&self, out: &mut String) {
        if let Some(value) = self {
            value.write_json(out);
        }
    }

    fn merge_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid> {
        self.get_or_insert_default().read_json(json, decoder)
    }

    fn element(&self, index: usize) -> Option<Element<'_>> {
        self.as_slice().get(index)?.as_element()
    }
}

impl<T: Value> Field for Vec<T> {
    fn size(&self, number: u32) -> usize {
        self.iter().map(|value| value_size(number, value)).sum()
    }

    fn put(&self, number: u32, out: &mut BytesMut) {
        for value in self {
            put_value(number, value, out);
        }
    }

    fn merge(&mut self, raw: Raw, decoder: &mut Decoder) -> Result<(), Invalid> {
        match raw {
            Raw::Content(mut packed) if T::WIRE_TYPE == WireType::Varint => {
                while !packed.is_empty() {
                    decoder.append(self)?.read(Raw::take(&mut packed, WireType::Varint)?, decoder)?;
                }
                Ok(())
            }
            raw => decoder.append(self)?.read(raw, decoder),
        }
    }

    fn is_left_out(&self) -> bool {
        self.is_empty()
    }

    fn put_json(&self, out: &mut String) {
        for (index, value) in self.iter().enumerate() {
            out.push(if index == 0 { '[' } else { ',' });
            value.write_json(out);
        }
        out.push(']');
    }

    fn merge_json(&mut self, json: &Json, decoder: &mut Decoder) -> Result<(), Invalid> {
        for json in json.as_array().ok_or(decoder.expected("a list"))? {
            decoder.append(self)?.read_json(json, decoder)?;
        }
        Ok(())
    }

    fn element(&self, index: usize) -> Option<Element<'_>> {
        self.get(index)?.as_element()
    }

    fn is_list(&self) -> bool {
        true
    }
}

/// Defines messages. A field is `NUMBER name: Type`, followed by `= "NAME"` if its name in JSON differs. A nested message and each member of
/// a `oneof` is an `Option`.
macro_rules! messages {
    (max_memory: $max_memory:expr; $($name:ident { $($number:literal $field:ident: $type:ty $(= $json:literal)?),* $(,)? })*) => {$(
        #[derive(Clone, Debug, Default)]
        pub(crate) struct $name {
            $(pub(crate) $field: $type,)*
        }

        impl $crate::raft::etcd::wire::Table for $name {
            fn names(&self) -> &'static [(u32, &'static str)] {
                const { &[$(($number, [$($json,)? stringify!($field)][0])),*] }
            }

            fn field(&self, number: u32) -> Option<&dyn $crate::raft::etcd::wire::Field> {
                match number {
                    $($number => Some(&self.$field),)*
                    _ => None,
                }
            }

            fn field_mut(&mut self, number: u32) -> Option<&mut dyn $crate::raft::etcd::wire::Field> {
                match number {
                    $($number => Some(&mut self.$field),)*
                    _ => None,
                }
            }

            fn fields_size(&self) -> usize {
                0 $(+ $crate::raft::etcd::wire::Field::size(&self.$field, $number))*
            }

            fn put_fields(&self, _out: &mut bytes::BytesMut) {
                $($crate::raft::etcd::wire::Field::put(&self.$field, $number, _out);)*
            }

            fn max_memory(&self) -> usize {
                $max_memory
            }
        }
    )*};
}

/// Defines enumerations, whose variants are numbered from 0. Each other number becomes `Unknown`.
macro_rules! enumerations {
    ($($name:ident { $first:ident = $first_json:literal $(, $variant:ident = $json:literal)* $(,)? })*) => {$(
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub(crate) enum $name {
            #[default]
            $first,
            $($variant,)*
            Unknown,
        }

        impl $name {
            const KNOWN: &[(Self, &str)] = &[(Self::$first, $first_json), $((Self::$variant, $json)),*];

            fn numbered(number: u64) -> Self {
                let known = usize::try_from(number).ok().and_then(|number| Self::KNOWN.get(number));
                known.map_or(Self::Unknown, |(variant, _)| *variant)
            }
        }

        const _: () = {
            use $crate::raft::etcd::varint::WireType;
            use $crate::raft::etcd::wire::{Decoder, Invalid, Raw, Value};

            impl Value for $name {
                const WIRE_TYPE: WireType = WireType::Varint;

                fn varint(&self) -> u64 {
                    *self as u64
                }

                fn read(&mut self, raw: Raw, _: &mut Decoder) -> Result<(), Invalid> {
                    raw.varint().map(|number| *self = Self::numbered(number))
                }

                fn write_json(&self, out: &mut String) {
                    match Self::KNOWN.get(*self as usize) {
                        Some((_, name)) => out.extend(["\"", name, "\""]),
                        None => out.push_str("-1"),
                    }
                }

                fn read_json(&mut self, json: &serde_json::Value, decoder: &mut Decoder) -> Result<(), Invalid> {
                    let named = Self::KNOWN.iter().find(|(_, name)| json == name).map(|(variant, _)| *variant);
                    let variant = named.or_else(|| json.as_i64().map(|number| Self::numbered(number as u64)));
                    variant.map(|variant| *self = variant).ok_or(decoder.expected("a number or a known name"))
                }
            }
        };
    )*};
}

pub(super) use enumerations;
pub(super) use messages;
