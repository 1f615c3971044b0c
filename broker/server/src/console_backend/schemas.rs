//! The console's way to a schema registry, and to the process that decodes records.

use std::sync::Arc;

use bytes::Bytes;
use chronik_client::Properties;
use chronik_client::schema_registry::{LocalRegistry, RegistryClient};
use chronik_config::ExternalRegistry;
use chronik_console::backend::{Caller, DecodedRecords, Encoded, ResolvedSchema, SchemaRegistry};
use chronik_registry::{RecordDecoder, Registry, Request};
use futures::future::BoxFuture;
use hyper::Method;

pub(crate) struct Schemas {
    own: Arc<Registry>,
    external: Option<Arc<RegistryClient>>,
    decoder: RecordDecoder,
}

impl Schemas {
    /// Reads the files for an external registry, but does not connect to it.
    pub(crate) fn new(
        external: Option<&ExternalRegistry>,
        own: Arc<Registry>,
    ) -> Result<Self, String> {
        Ok(Self {
            own,
            external: external.map(external_client).transpose()?.map(Arc::new),
            decoder: RecordDecoder::default(),
        })
    }

    pub(super) fn registry(&self, caller: &Caller) -> Option<SchemaRegistry> {
        let own = || {
            let registry = Arc::clone(&self.own);
            let Caller {
                principal,
                groups,
                address,
            } = caller.clone();
            let caller = chronik_registry::Caller {
                principal,
                groups,
                address,
            };
            Arc::new(RegistryClient::of_local(Box::new(CallersRegistry {
                registry,
                caller,
            })))
        };
        Some(SchemaRegistry {
            client: self
                .external
                .clone()
                .or_else(|| self.own.is_on().then(own))?,
            is_external: self.external.is_some(),
        })
    }

    pub(super) async fn decode(
        &self,
        schema: &ResolvedSchema,
        records: &[Encoded<'_>],
    ) -> Result<DecodedRecords, String> {
        let records: Vec<_> = records.iter().map(|it| (it.header, it.data)).collect();
        let (format, text) = (&schema.schema.format, &schema.schema.text);
        self.decoder
            .decode((format, text), &schema.references, &records)
            .await
    }
}

fn external_client(config: &ExternalRegistry) -> Result<RegistryClient, String> {
    let properties = config.properties_file.as_ref().map(|path| {
        let read = std::fs::read(path).map_err(|why| why.to_string());
        let parsed = read.and_then(|it| Properties::parse(&it).map_err(|why| why.to_string()));
        parsed.map_err(|why| {
            format!(
                "cannot read console_schema_registry_file {}: {why}",
                path.display()
            )
        })
    });
    RegistryClient::new(&config.urls, &properties.transpose()?.unwrap_or_default())
        .map_err(|why| format!("cannot use console_schema_registry_url: {why}"))
}

/// The cluster's own registry, which checks the caller's permissions.
struct CallersRegistry {
    registry: Arc<Registry>,
    caller: chronik_registry::Caller,
}

impl LocalRegistry for CallersRegistry {
    fn respond(&self, method: Method, target: &str, body: Bytes) -> BoxFuture<'_, (u16, Bytes)> {
        let request = Request {
            caller: self.caller.clone(),
            method: method.to_string(),
            target: target.to_owned(),
            body,
            accepts_new_fields: true,
        };
        Box::pin(async move {
            let response = self.registry.respond(&request).await;
            (response.status, response.body)
        })
    }
}
