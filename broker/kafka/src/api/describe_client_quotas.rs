//! DescribeClientQuotas (KIP-546): lists the quotas of the entities that match a filter.

use std::collections::BTreeMap;

use chronik_base::security::quota::{
    EntityName, EntityType, QuotaEntity, QuotaFilter, QuotaKey, QuotaValue,
};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::describe_client_quotas_request::ComponentData;
use kafka_wire::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_wire::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use crate::RequestContext;
use crate::common::errors::ApiError;

/// The match types of a component.
const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

pub async fn handle(
    context: &RequestContext,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let filter = match filter(&request) {
        Ok(filter) => filter,
        Err(error) => return error_response(&request, &error, context.version),
    };
    let image = context.broker.metadata.image();
    let entries = (image.client_quotas().iter())
        .filter(|(entity, _)| filter.matches(entity))
        .map(|(entity, quotas)| entry(entity, quotas));
    message!(DescribeClientQuotasResponse {
        entries: Some(entries.collect())
    })
}

pub(super) fn error_response(
    _request: &DescribeClientQuotasRequest,
    error: &ApiError,
    _version: i16,
) -> DescribeClientQuotasResponse {
    message!(DescribeClientQuotasResponse {
        error_code: error.code.code(),
        error_message: error.message_field(),
        entries: None,
    })
}

fn filter(request: &DescribeClientQuotasRequest) -> Result<QuotaFilter, ApiError> {
    let mut filter = QuotaFilter::new(request.strict);
    for component in &request.components {
        filter
            .require(entity_type(component)?, name(component)?)
            .map_err(|error| invalid(error.to_string()))?;
    }
    Ok(filter)
}

fn entity_type(component: &ComponentData) -> Result<EntityType, ApiError> {
    match component.entity_type.as_str() {
        "" => Err(invalid("Invalid empty entity type.")),
        name => EntityType::from_name(name).ok_or_else(|| {
            let message = format!("Unsupported entity type {name}");
            ApiError::new(ErrorCode::UnsupportedVersion, message)
        }),
    }
}

/// The name that a component asks for. `None` is any name.
fn name(component: &ComponentData) -> Result<Option<EntityName>, ApiError> {
    match (component.match_type, component.match_.as_deref()) {
        (MATCH_EXACT, name @ Some(_)) | (MATCH_DEFAULT, name @ None) => Ok(Some(name.into())),
        (MATCH_ANY, None) => Ok(None),
        (MATCH_EXACT, None) => Err(invalid("An exact match needs a name.")),
        (MATCH_DEFAULT | MATCH_ANY, Some(_)) => Err(invalid("Only an exact match has a name.")),
        (other, _) => Err(invalid(format!("Unknown match type {other}"))),
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn entry(entity: &QuotaEntity, quotas: &BTreeMap<QuotaKey, QuotaValue>) -> EntryData {
    let parts = entity.parts().map(|(entity_type, name)| {
        message!(EntityData {
            entity_type: entity_type.name().into(),
            entity_name: name.get().map(Into::into),
        })
    });
    let values = quotas.iter().map(|(key, value)| {
        message!(ValueData {
            key: key.name().into(),
            value: value.get(),
        })
    });
    message!(EntryData {
        entity: parts.collect(),
        values: values.collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestBroker;

    type Component<'a> = (&'a str, i8, Option<&'a str>);

    async fn describe(
        test: &TestBroker,
        components: &[Component<'_>],
        strict: bool,
    ) -> DescribeClientQuotasResponse {
        let components = components.iter().map(|&(entity_type, match_type, name)| {
            message!(ComponentData {
                entity_type: entity_type.into(),
                match_type,
                match_: name.map(Into::into),
            })
        });
        let request = message!(DescribeClientQuotasRequest {
            components: components.collect(),
            strict
        });
        handle(&test.context::<DescribeClientQuotasRequest>(1), request).await
    }

    #[tokio::test]
    async fn a_filter_selects_entities_by_type_and_name() {
        let test = TestBroker::start();
        let (alice, app) = (("user", Some("alice")), ("client-id", Some("app")));
        // The value tells the entities apart.
        test.set_quota(&[("user", None)], "request_percentage", Some(1.0));
        test.set_quota(&[alice], "request_percentage", Some(2.0));
        test.set_quota(&[app], "request_percentage", Some(3.0));
        test.set_quota(&[alice, app], "request_percentage", Some(4.0));
        let ip = ("ip", Some("::1"));
        test.set_quota(&[ip], "connection_creation_rate", Some(5.0));
        let any_user = ("user", MATCH_ANY, None);
        let cases: [(&[Component<'_>], bool, &[u8]); 8] = [
            (&[], false, &[1, 2, 3, 4, 5]),
            (&[], true, &[]),
            (&[any_user], false, &[1, 2, 4]),
            (&[any_user], true, &[1, 2]),
            (&[("user", MATCH_DEFAULT, None)], false, &[1]),
            (&[("user", MATCH_EXACT, Some("alice"))], true, &[2]),
            (
                &[("client-id", MATCH_EXACT, Some("app")), any_user],
                true,
                &[4],
            ),
            (&[("ip", MATCH_EXACT, Some("0:0:0:0:0:0:0:1"))], true, &[5]),
        ];
        for (components, strict, expected) in cases {
            let entries = describe(&test, components, strict).await.entries.unwrap();
            let found: Vec<u8> = entries.iter().map(|it| it.values[0].value as u8).collect();
            assert_eq!(found, expected, "{components:?}, strict: {strict}");
        }
        let defaults = describe(&test, &[("user", MATCH_DEFAULT, None)], true).await;
        let entry = &defaults.entries.unwrap()[0];
        assert_eq!(entry.entity[0].entity_type.as_str(), "user");
        assert_eq!(entry.entity[0].entity_name, None);
        assert_eq!(entry.values[0].key.as_str(), "request_percentage");
    }

    #[tokio::test]
    async fn an_invalid_filter_gets_kafkas_error() {
        let test = TestBroker::start();
        let any_user = ("user", MATCH_ANY, None);
        let cases: [(&[Component<'_>], i16); 7] = [
            (&[("", MATCH_ANY, None)], 42),
            (&[("group", MATCH_ANY, None)], 35),
            (&[any_user, any_user], 42),
            (&[any_user, ("ip", MATCH_ANY, None)], 42),
            (&[("user", MATCH_EXACT, None)], 42),
            (&[("user", MATCH_DEFAULT, Some("alice"))], 42),
            (&[("user", 3, None)], 42),
        ];
        for (components, code) in cases {
            let response = describe(&test, components, false).await;
            assert_eq!((response.error_code, response.entries), (code, None));
        }
    }
}
