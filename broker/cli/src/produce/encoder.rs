//! `produce --key-schema` and `--value-schema`: encodes JSON with a schema of a registry.

use bytes::Bytes;
use chronik_base::io::text::decode_text;
use chronik_client::json_record::ImportedRecord;
use chronik_client::schema_registry::RegistryClient;
use chronik_schema::{Format, KEY_HEADER, Schema, SchemaId, VALUE_HEADER, is_blank};
use clap::Args;

use crate::Failure;
use crate::args::{GlobalArgs, ZERO_BYTE};
use crate::registry_access::{RegistryArgs, Selector, parse};

#[derive(Debug, Args)]
pub(super) struct EncoderArgs {
    /// Values are JSON: encode them with this schema of the registry, by default in its latest version
    #[arg(long, value_name = "SUBJECT[:VERSION]")]
    value_schema: Option<Selector>,
    /// The same for keys
    #[arg(long, value_name = "SUBJECT[:VERSION]")]
    key_schema: Option<Selector>,
    /// The Protobuf message of the values (default: the first one in the schema)
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    message: Option<String>,
    /// The same for keys
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
    #[command(flatten)]
    registry: RegistryArgs,
}

impl EncoderArgs {
    pub(super) fn encodes_values(&self) -> bool {
        self.value_schema.is_some()
    }
}

pub(super) struct Encoder {
    key: Option<PartEncoder>,
    value: Option<PartEncoder>,
}

/// Encodes either keys or values.
struct PartEncoder {
    /// `SUBJECT:VERSION`
    name: String,
    id: i32,
    schema: Schema,
    message: Option<String>,
}

impl Encoder {
    /// `None` if no schema is asked for.
    pub(super) async fn load(
        args: &EncoderArgs,
        global: &GlobalArgs,
    ) -> Result<Option<Self>, Failure> {
        if args.key_schema.is_none() && args.value_schema.is_none() {
            return Ok(None);
        }
        let registry = args.registry.client(global)?;
        Ok(Some(Self {
            key: PartEncoder::load(
                &registry,
                args.key_schema.as_ref(),
                args.key_message.clone(),
            )
            .await?,
            value: PartEncoder::load(&registry, args.value_schema.as_ref(), args.message.clone())
                .await?,
        }))
    }

    pub(super) fn encode(&self, record: &mut ImportedRecord) -> Result<(), String> {
        for (part, encoder, header, data) in [
            ("key", &self.key, KEY_HEADER, &mut record.key),
            ("value", &self.value, VALUE_HEADER, &mut record.value),
        ] {
            if let (Some(encoder), Some(json)) = (encoder, &data) {
                let explain = |why| format!("the {part} does not fit {}: {why}", encoder.name);
                *data = encoder.encode(json).map_err(explain)?;
                // Readers would believe such a header, and take the prefix for data.
                record.headers.retain(|it| it.0 != header);
            }
        }
        Ok(())
    }
}

impl PartEncoder {
    async fn load(
        registry: &RegistryClient,
        selector: Option<&Selector>,
        message: Option<String>,
    ) -> Result<Option<Self>, Failure> {
        let Some(Selector { subject, version }) = selector else {
            return Ok(None);
        };
        let found = registry
            .version(subject, version.unwrap_or_default(), false)
            .await?;
        let name = format!("{subject}:{}", found.version);
        let failed = |why: &str| Failure::Failed(format!("can't encode with {name}: {why}"));
        // A rule may say that fields must be encrypted.
        if !is_blank(&found.schema.rule_set) {
            return Err(failed("it has a rule set, which is not supported"));
        }
        let schema = parse(registry, &found.schema)
            .await?
            .map_err(|why| failed(&why))?;
        if message.is_some() && schema.format() != Format::Protobuf {
            return Err(Failure::Usage(format!(
                "{name} is not Protobuf, so it has no messages to choose from"
            )));
        }
        Ok(Some(Self {
            name,
            id: found.id,
            schema,
            message,
        }))
    }

    /// JSON's null becomes Kafka's, as with Confluent's serializers.
    fn encode(&self, json: &[u8]) -> Result<Option<Bytes>, String> {
        let json = decode_text(json).map_err(|_| "it is not text")?;
        match json.trim() {
            "" => Err("it is empty, which is not JSON".to_owned()),
            "null" => Ok(None),
            text if text.contains('\0') => Err(format!("it {ZERO_BYTE}")),
            _ => {
                let encoded = self.schema.encode(&json, self.message.as_deref());
                let encoded = encoded.map_err(|why| why.to_string())?;
                Ok(Some(encoded.with_prefix(SchemaId::Id(self.id)).into()))
            }
        }
    }
}
