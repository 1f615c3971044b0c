//! A schema of any format.

use std::collections::BTreeMap;
use std::str::FromStr;

use crate::avro::Avro;
use crate::compatibility::{Reason, Reasons};
use crate::error::{Error, Result, brief};
use crate::framing::{Encoded, Framed};
use crate::identity::{Aliases, Form, Forms, Normalizer, key};
use crate::json::Json;
use crate::json_schema::JsonSchema;
use crate::limits::{
    Budget, MAX_RECORD_BYTES, MAX_REFERENCE_BYTES, MAX_REFERENCES, MAX_SCHEMA_BYTES, check_size,
};
use crate::protobuf::Protobuf;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Format {
    Avro,
    Protobuf,
    Json,
}

impl Format {
    pub const ALL: [Self; 3] = [Self::Avro, Self::Protobuf, Self::Json];

    /// The `schemaType` in the REST API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }
}

impl FromStr for Format {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        let mut formats = Self::ALL.into_iter();
        let format = formats.find(|format| format.name().eq_ignore_ascii_case(name));
        format.ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            Error::invalid(format!("the type `{}` is none of {names}", brief(name)))
        })
    }
}

/// The texts of a schema's references and of theirs, by the references' names.
pub type Resolved = BTreeMap<String, String>;

/// A valid schema, with everything that it refers to.
#[derive(Debug)]
pub struct Schema {
    canonical: String,
    parsed: Parsed,
}

#[derive(Debug)]
enum Parsed {
    Avro(Avro),
    Protobuf(Box<Protobuf>),
    Json(JsonSchema),
}

impl Schema {
    /// A Protobuf schema, and each of its references, may also be a `FileDescriptorProto` in base64.
    pub fn parse(format: Format, text: &str, references: &Resolved) -> Result<Self> {
        check_sizes(text, references)?;
        let (parsed, canonical) = match format {
            Format::Avro => {
                let (schema, canonical) = Avro::parse(text, references)?;
                (Parsed::Avro(schema), canonical)
            }
            Format::Protobuf => {
                let (schema, canonical) = Protobuf::parse(text, references)?;
                (Parsed::Protobuf(Box::new(schema)), canonical)
            }
            Format::Json => {
                let (schema, canonical) = JsonSchema::parse(text, references)?;
                (Parsed::Json(schema), canonical)
            }
        };
        check_size("the canonical text", canonical.len(), MAX_SCHEMA_BYTES)?;
        Ok(Self { canonical, parsed })
    }

    pub fn format(&self) -> Format {
        match self.parsed {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The text to store. Schemas are equal if their formats, references and canonical texts are.
    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    /// The text to store with `normalize=true`: the canonical one, with everything sorted whose order
    /// has no meaning. Such a request also sorts its references, by subject and version.
    pub fn normalized(&self) -> Result<String> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.normalized(),
            Parsed::Protobuf(schema) => schema.normalized(Normalizer::Client),
            Parsed::Json(_) => {
                let document = Json::parse(&self.canonical, &mut Budget::new())?;
                let sorted = document.rewritten(true, |text| Json::number(text));
                Ok(sorted.to_text())
            }
        }
    }

    /// What to search for this schema, if a client has sent it.
    pub fn forms(&self, normalizer: Option<Normalizer>) -> Result<Forms> {
        if let Parsed::Protobuf(schema) = &self.parsed {
            return schema.forms(&self.canonical, normalizer);
        }
        let mut forms = Forms::default();
        if normalizer.is_some() {
            forms.current.push(Form::normalized(self.normalized()?));
        }
        forms.current.push(Form::plain(self.canonical.clone()));
        if matches!(&self.parsed, Parsed::Avro(schema) if !schema.has_references()) {
            forms.aliases.extend(self.inlined().map(Form::plain));
        }
        Ok(forms)
    }

    /// What finds this schema, if it is stored as `text`.
    pub fn aliases(&self, text: &str) -> Result<Aliases> {
        let mut texts = vec![self.canonical.clone()];
        if let Parsed::Protobuf(schema) = &self.parsed {
            texts.extend(schema.aliases(text == self.canonical)?);
        }
        let inlined = self.inlined();
        Ok(Aliases { texts, inlined })
    }

    /// Only Avro has it, and only if it is within the limits: no client could send it otherwise.
    fn inlined(&self) -> Option<String> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.inlined().and_then(|it| key("inlined", it)).ok(),
            _ => None,
        }
    }

    /// What can go wrong with the records of this schema, and what to do about it. Empty if all is well.
    pub fn warnings(&self) -> Vec<String> {
        match &self.parsed {
            Parsed::Protobuf(schema) => schema.warnings(),
            _ => Vec::new(),
        }
    }

    /// The answer to `format=serialized`: a `FileDescriptorProto` in base64. Only Protobuf has one.
    pub fn serialized(&self) -> Option<String> {
        match &self.parsed {
            Parsed::Protobuf(schema) => Some(schema.serialized()),
            _ => None,
        }
    }

    /// The names from which serializers build a subject with `RecordNameStrategy`: the full name of an
    /// Avro type, those of all messages in a Protobuf file, or the title of a JSON schema.
    pub fn record_names(&self) -> Result<Vec<String>> {
        Ok(match &self.parsed {
            Parsed::Avro(schema) => vec![schema.name().to_owned()],
            Parsed::Protobuf(schema) => schema.message_names(),
            Parsed::Json(_) => {
                let document = Json::parse(&self.canonical, &mut Budget::new())?;
                let title = document.get("title").and_then(Json::as_str);
                title.map(str::to_owned).into_iter().collect()
            }
        })
    }

    /// As a reader, the schema then assumes that a writer writes only the properties that its own schema
    /// describes. That is `compatibilityPolicy=LENIENT`, which matters only for JSON Schema.
    #[must_use]
    pub fn lenient(mut self) -> Self {
        if let Parsed::Json(schema) = &mut self.parsed {
            schema.is_lenient = true;
        }
        self
    }

    /// Why this schema, as the reader, can't read all records of `writer`. Empty if it can.
    pub fn incompatibilities(&self, writer: &Self) -> Vec<Reason> {
        let mut reasons = self.mismatches(writer);
        self.add_changes_of_meaning(writer, &[], &mut reasons);
        reasons
    }

    /// Those [incompatibilities](Self::incompatibilities) that no reader notices, such as another scale of a
    /// decimal or another unit of time.
    pub fn changes_of_meaning(&self, writer: &Self) -> Result<Vec<Reason>> {
        let reasons = match (&self.parsed, &writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.changes_of_meaning(writer)?,
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.changes_of_meaning(writer)?,
            // Protobuf's decimals and times are messages that carry their scale and their unit.
            _ => Reasons::default(),
        };
        Ok(reasons.0)
    }

    fn add_changes_of_meaning(
        &self,
        writer: &Self,
        accepted: &[Reason],
        reasons: &mut Vec<Reason>,
    ) {
        match self.changes_of_meaning(writer) {
            Ok(changes) => reasons.extend(changes.into_iter().filter(|it| !accepted.contains(it))),
            Err(error) if reasons.is_empty() => *reasons = undecided(&error).0,
            // The schemas are incompatible whatever the result would be.
            Err(_) => {}
        }
    }

    /// Why the reader fails at some records.
    fn mismatches(&self, writer: &Self) -> Vec<Reason> {
        let reasons = match (&self.parsed, &writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.compare(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.compare(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.compare(writer),
            _ => Ok(Reasons::of(format!(
                "the reader is of the type {}, the writer of {}",
                self.format().name(),
                writer.format().name()
            ))),
        };
        reasons.unwrap_or_else(|error| undecided(&error)).0
    }

    /// The incompatibilities without the Avro defaults and the changes of meaning that an `accepted` pair of a
    /// reader and a writer has too.
    pub(crate) fn new_incompatibilities(&self, writer: &Self, accepted: [&Self; 2]) -> Vec<Reason> {
        let mut reasons =
            match [self, writer, accepted[0], accepted[1]].map(|schema| &schema.parsed) {
                [
                    Parsed::Avro(reader),
                    Parsed::Avro(writer),
                    Parsed::Avro(a),
                    Parsed::Avro(b),
                ] => {
                    let reasons = reader.compare_after(writer, [a, b]);
                    reasons.unwrap_or_else(|error| undecided(&error)).0
                }
                _ => self.mismatches(writer),
            };
        // If that pair can't be compared, it excuses nothing.
        let stored = accepted[0]
            .changes_of_meaning(accepted[1])
            .unwrap_or_default();
        self.add_changes_of_meaning(writer, &stored, &mut reasons);
        reasons
    }

    /// Converts a record that was written with this schema to JSON without white space.
    ///
    /// Keys have the order of the schema, and numbers all their digits. Bytes are base64, and dates and
    /// times ISO 8601. The value of an Avro union is in an object with the name of its type as the key,
    /// unless the only other type is null. A JSON record is not validated, and keeps its own order.
    pub fn decode(&self, record: &Framed<'_>) -> Result<String> {
        check_size("the record", record.payload().len(), MAX_RECORD_BYTES)?;
        let value = match &self.parsed {
            Parsed::Avro(schema) => schema.decode(record.payload())?,
            Parsed::Protobuf(schema) => {
                let (indexes, payload) = record.indexes_and_payload()?;
                schema.decode(&indexes, payload)?
            }
            Parsed::Json(_) => {
                let text = str::from_utf8(record.payload());
                let text = text.map_err(|error| Error::invalid(format!("not JSON: {error}")))?;
                Json::parse(text, &mut Budget::new())?
            }
        };
        Ok(value.to_text())
    }

    /// The inverse of [`Self::decode`]. It also takes the values of Avro's unions with or without the name
    /// of their type, and Protobuf's own form of JSON. It refuses bytes and decimals that may be meant as in
    /// Avro's own JSON.
    ///
    /// `message` names a Protobuf message, with or without its package. The default is the first one.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Encoded> {
        check_size("the record", json.len(), MAX_RECORD_BYTES)?;
        let value = Json::parse(json, &mut Budget::new())?;
        let (indexes, payload) = match &self.parsed {
            Parsed::Protobuf(schema) => schema.encode(value, message)?,
            _ if message.is_some() => {
                return Err(Error::invalid("only Protobuf has messages to choose from"));
            }
            Parsed::Avro(schema) => (Vec::new(), schema.encode(&value)?),
            Parsed::Json(schema) => {
                schema.validate(&value)?;
                (Vec::new(), value.to_text().into_bytes())
            }
        };
        check_size("the record", payload.len(), MAX_RECORD_BYTES)?;
        Ok(Encoded { indexes, payload })
    }
}

fn undecided(error: &Error) -> Reasons {
    Reasons::of(format!("the schemas can't be compared: {error}"))
}

fn check_sizes(text: &str, references: &Resolved) -> Result<()> {
    check_size("the schema", text.len(), MAX_SCHEMA_BYTES)?;
    if references.len() > MAX_REFERENCES {
        return Err(Error::limit(format!(
            "the schema has more than {MAX_REFERENCES} references"
        )));
    }
    let mut total = 0;
    for (name, text) in references {
        check_size("the schema", text.len(), MAX_SCHEMA_BYTES).map_err(|e| e.in_reference(name))?;
        total += name.len() + text.len();
    }
    check_size("the text of all references", total, MAX_REFERENCE_BYTES)
}
