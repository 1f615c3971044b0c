//! Converts JSON to Avro's binary encoding.
//!
//! Bytes are base64, and decimals are numbers. In Avro's own JSON both are strings with a character for each
//! byte, so a string can have two meanings. It is refused unless it is clear which one is meant.

use base64::Engine;
use indexmap::IndexMap;

use super::logical::Logical;
use super::{Avro, Field, Id, Kind, Type};
use crate::error::{Error, Result, attempt, brief};
use crate::json::{BASE64, Json, Members};
use crate::limits::{Budget, MAX_RECORD_BYTES, check_size};
use crate::varint;

impl Avro {
    pub(crate) fn encode(&self, value: &Json) -> Result<Vec<u8>> {
        let mut encoder = Encoder {
            schema: self,
            out: Vec::new(),
            is_default: false,
            is_avro_json: false,
            is_in_unnamed_branch: false,
            budget: Budget::new(),
        };
        let root = &self.types[self.root];
        // Serializers write no length if the bytes are the whole record.
        if matches!(root.kind, Kind::Bytes) {
            return encoder.bytes(root, value, None);
        }
        encoder.value(self.root, value, 0)?;
        // That may have turned out only after some bytes.
        if encoder.is_avro_json {
            (encoder.out, encoder.budget) = (Vec::new(), Budget::new());
            encoder.value(self.root, value, 0)?;
        }
        Ok(encoder.out)
    }
}

struct Encoder<'a> {
    schema: &'a Avro,
    out: Vec<u8>,
    /// Whether the value is a field's default. There, each character of a string stands for a byte, and
    /// unions name no types.
    is_default: bool,
    /// Whether the record names a type where Avro's own JSON does, and decoding does not.
    is_avro_json: bool,
    /// Whether the value is in a union without the name of its type, which Avro's own JSON would have.
    is_in_unnamed_branch: bool,
    budget: Budget,
}

impl Encoder<'_> {
    fn value(&mut self, id: Id, value: &Json, depth: usize) -> Result<()> {
        self.budget.visit(depth)?;
        let encoded = &self.schema.types[id];
        match (&encoded.kind, value) {
            (Kind::Union(branches), _) => self.union(branches, value, depth),
            (Kind::Array(id), Json::Array(items)) => self.array(*id, items, depth),
            (Kind::Map(id), Json::Object(members)) => self.map(*id, members, depth),
            (Kind::Record { fields, .. }, Json::Object(members)) => {
                self.record(fields, members, depth)
            }
            _ => self.scalar(encoded, value),
        }
    }

    fn scalar(&mut self, encoded: &Type, value: &Json) -> Result<()> {
        self.budget
            .spend_bytes(value.as_text().map_or(0, str::len))?;
        let mismatch = || value.instead_of(encoded.name());
        match (&encoded.kind, value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(value)) => self.out.push((*value).into()),
            (Kind::Int | Kind::Long, _) => {
                let number = match (encoded.logical, value) {
                    (Some(Logical::Clock(clock)), Json::String(_)) => clock.write(value)?,
                    (Some(Logical::Clock(clock)), _) if !self.is_default => {
                        let count = value.as_integer().ok_or_else(mismatch)?;
                        clock.check_count(count)?;
                        count
                    }
                    _ => value.as_integer().ok_or_else(mismatch)?,
                };
                if matches!(encoded.kind, Kind::Int) && i32::try_from(number).is_err() {
                    return Err(mismatch());
                }
                varint::write_signed(number, &mut self.out);
            }
            (Kind::Float, _) => {
                let number: f32 = value.as_float().ok_or_else(mismatch)?;
                self.out.extend(number.to_le_bytes());
            }
            (Kind::Double, _) => {
                let number: f64 = value.as_float().ok_or_else(mismatch)?;
                self.out.extend(number.to_le_bytes());
            }
            (Kind::String, Json::String(text)) => self.sized(text.as_bytes()),
            (Kind::Bytes, _) => self.sized(&self.bytes(encoded, value, None)?),
            (Kind::Fixed(size), _) => {
                let bytes = self.bytes(encoded, value, Some(*size))?;
                if bytes.len() != *size {
                    let cause = format!("expected {size} bytes, found {}", bytes.len());
                    return Err(Error::invalid(cause));
                }
                self.out.extend(bytes);
            }
            (Kind::Enum { symbols, .. }, Json::String(symbol)) => {
                let unknown = || value.instead_of(&format!("a symbol of {}", encoded.name()));
                self.size(symbols.get_index_of(symbol).ok_or_else(unknown)?);
            }
            _ => return Err(mismatch()),
        }
        check_size("the record", self.out.len(), MAX_RECORD_BYTES)
    }

    fn bytes(&self, encoded: &Type, value: &Json, size: Option<usize>) -> Result<Vec<u8>> {
        let expected = || match size {
            Some(size) => value.instead_of(&format!("{size} bytes in base64")),
            None => value.instead_of("bytes in standard base64 with padding"),
        };
        match (encoded.logical, value) {
            (_, Json::String(text)) if self.is_default => {
                let bytes = text.chars().map(|c| u8::try_from(c).ok());
                bytes.collect::<Option<_>>().ok_or_else(expected)
            }
            (Some(logical), _) => {
                let bytes = logical.write_bytes(value, size)?;
                let is_ambiguous = |text: &str| {
                    // Hardly any bytes look like digits around a point.
                    let is_clear = self.is_in_unnamed_branch || text.contains('.');
                    self.is_avro_json || (!is_clear && logical.is_decimal(text.as_bytes(), size))
                };
                if matches!(logical, Logical::Decimal { .. })
                    && value.as_str().is_some_and(is_ambiguous)
                {
                    return Err(ambiguous(value, "a number without quotes"));
                }
                Ok(bytes)
            }
            // Base64 is longer than its bytes, so the size tells the two meanings apart.
            (None, _) if size.is_some() => {
                let bytes = value.as_bytes().filter(|bytes| Some(bytes.len()) == size);
                bytes.ok_or_else(expected)
            }
            (None, _) => {
                // Too many words would pass without padding, or in the alphabet for URLs.
                let text = value.as_str().filter(|text| text.len().is_multiple_of(4));
                let bytes = text.and_then(|text| BASE64.decode(text).ok());
                let bytes = bytes.ok_or_else(expected)?;
                if self.is_avro_json && !bytes.is_empty() {
                    let form =
                        "base64, and the record's optional values without the names of their types";
                    return Err(ambiguous(value, form));
                }
                Ok(bytes)
            }
        }
    }

    fn size(&mut self, size: usize) {
        varint::write_signed(size as i64, &mut self.out);
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.size(bytes.len());
        self.out.extend(bytes);
    }

    fn array(&mut self, id: Id, items: &[Json], depth: usize) -> Result<()> {
        self.size(items.len());
        for (index, item) in items.iter().enumerate() {
            self.value(id, item, depth + 1).map_err(|e| e.at(index))?;
        }
        self.out.extend((!items.is_empty()).then_some(0));
        Ok(())
    }

    fn map(&mut self, id: Id, members: &Members, depth: usize) -> Result<()> {
        self.size(members.len());
        for (key, value) in members {
            self.budget.spend_bytes(key.len())?;
            self.sized(key.as_bytes());
            self.value(id, value, depth + 1)
                .map_err(|e| e.within(key))?;
        }
        self.out.extend((!members.is_empty()).then_some(0));
        Ok(())
    }

    fn record(
        &mut self,
        fields: &IndexMap<String, Field>,
        members: &Members,
        depth: usize,
    ) -> Result<()> {
        for key in members.keys() {
            self.budget.spend(1 + key.len() / 32)?;
            if !fields.contains_key(key) {
                return Err(Error::invalid("the schema has no such field").within(key));
            }
        }
        for (name, field) in fields {
            let result = match members.get(name) {
                Some(value) => self.value(field.id, value, depth + 1),
                None => self.default(field, depth + 1),
            };
            result.map_err(|e| e.within(name))?;
        }
        Ok(())
    }

    fn default(&mut self, field: &Field, depth: usize) -> Result<()> {
        let Some(default) = &field.default else {
            return Err(Error::invalid("the field is missing, and has no default"));
        };
        let was_default = std::mem::replace(&mut self.is_default, true);
        let result = self.value(field.id, default, depth);
        self.is_default = was_default;
        attempt(result)?.map_err(|_| {
            Error::invalid("the field is missing, and its default does not fit its type")
        })
    }

    /// Takes the branch that fits best. A value can look like one with the name of its type. Then the
    /// form that decoding gives goes first.
    fn union(&mut self, branches: &[Id], value: &Json, depth: usize) -> Result<()> {
        self.budget.spend(branches.len())?;
        let types = &self.schema.types;
        let only_member = value.as_object().filter(|all| all.len() == 1);
        let named = only_member.and_then(|members| {
            let (name, inner) = members.first().filter(|_| !self.is_default)?;
            let index = branches.iter().position(|&id| types[id].name() == name)?;
            Some((index, inner))
        });
        let (first, last) = if self.schema.is_optional(branches) {
            (None, named)
        } else {
            (named, None)
        };
        let mut plain: Vec<_> = (0..branches.len()).map(|index| (index, value)).collect();
        if !self.is_default {
            plain.sort_by_key(|&(index, _)| lossiness(&types[branches[index]]));
        }
        let start = self.out.len();
        let mut best: Option<Error> = None;
        for (index, value) in first.into_iter().chain(plain).chain(last) {
            self.size(index);
            let is_named = named.is_some_and(|(_, inner)| std::ptr::eq(value, inner));
            let result = self.branch(branches, index, is_named, value, depth + 1);
            let Err(error) = attempt(result)? else {
                return Ok(());
            };
            self.out.truncate(start);
            self.budget.spend_bytes(error.path.len())?;
            // The error of the branch that seems to be meant says more than one about the union.
            let is_meant = match named {
                Some(_) => is_named,
                None => self.is_likely(branches, index, &error),
            };
            if is_meant && best.is_none() {
                best = Some(error);
            }
        }
        Err(best.unwrap_or_else(|| {
            let names: Vec<&str> = branches
                .iter()
                .take(20)
                .map(|&id| types[id].name())
                .collect();
            value.instead_of(&format!("one of {}", brief(&names.join(", "))))
        }))
    }

    /// Tries one branch, and notes what the form of its value says about the record's.
    fn branch(
        &mut self,
        branches: &[Id],
        index: usize,
        is_named: bool,
        value: &Json,
        depth: usize,
    ) -> Result<()> {
        let (was_avro_json, was_unnamed) = (self.is_avro_json, self.is_in_unnamed_branch);
        let logical = self.schema.types[branches[index]].logical;
        let is_quoted_decimal = matches!(
            (logical, value),
            (Some(Logical::Decimal { .. }), Json::String(_))
        );
        self.is_avro_json |= is_named && (self.schema.is_optional(branches) || is_quoted_decimal);
        self.is_in_unnamed_branch |= !is_named;
        let result = self.value(branches[index], value, depth);
        self.is_in_unnamed_branch = was_unnamed;
        result.inspect_err(|_| self.is_avro_json = was_avro_json)
    }

    /// Whether the value got into a branch before it failed, or has no other branch to go to.
    fn is_likely(&self, branches: &[Id], index: usize, error: &Error) -> bool {
        let is_null = matches!(self.schema.types[branches[index]].kind, Kind::Null);
        !error.path.is_empty() || (self.schema.is_optional(branches) && !is_null)
    }
}

/// The kind of this error keeps a union from giving the value to another branch.
fn ambiguous(value: &Json, form: &str) -> Error {
    Error::unsupported(format!(
        "{} may be meant as in Avro's own JSON, with a character for each byte, which is not supported: \
         write {form}",
        value.describe()
    ))
}

/// Orders the branches that take a value by how much they may change it.
fn lossiness(branch: &Type) -> u8 {
    match (&branch.kind, branch.logical) {
        (Kind::Double, _) => 1,
        (Kind::Float, _) => 2,
        // Many words are valid base64.
        (Kind::Bytes | Kind::Fixed(_), None) => 3,
        _ => 0,
    }
}
