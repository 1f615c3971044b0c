//! UpdateFeatures (KIP-584, KIP-778): changes feature levels.

use std::collections::BTreeMap;

use chronik_core::metadata::{Command, FeatureUpdate, Image, Refused};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::update_features_request::FeatureUpdateKey;
use kafka_wire::update_features_response::UpdatableFeatureResult;
use kafka_wire::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::RequestContext;
use crate::common::controller_client::{ControllerClient, RequestDeadline};
use crate::common::errors::{ApiError, error_fields};
use crate::common::features::{FEATURES, METADATA_VERSION};

/// The upgrade types of a request (`UpgradeType` in Kafka).
const UPGRADE: i8 = 1;
const UNSAFE_DOWNGRADE: i8 = 3;

pub async fn handle(
    context: &RequestContext,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    respond(
        ControllerClient::new(&context.broker),
        &request,
        context.version,
    )
    .await
}

pub(super) fn error_response(
    _: &UpdateFeaturesRequest,
    error: &ApiError,
    _: i16,
) -> UpdateFeaturesResponse {
    message!(UpdateFeaturesResponse {
        error_code: error.code.code(),
        error_message: error.message_field()
    })
}

async fn respond(
    controller: ControllerClient<'_>,
    request: &UpdateFeaturesRequest,
    version: i16,
) -> UpdateFeaturesResponse {
    let outcome = update(controller, request).await;
    let (error_code, error_message) = error_fields(&outcome);
    let mut response = message!(UpdateFeaturesResponse {
        error_code,
        error_message
    });
    // Old versions list the features. As in Kafka, the list is empty after an error.
    if version <= 1 && outcome.is_ok() {
        let result = |update: &FeatureUpdateKey| {
            message!(UpdatableFeatureResult {
                feature: update.feature.clone(),
                // Kafka sends the name of the error code.
                error_message: Some("NONE".into())
            })
        };
        response.results = request.feature_updates.iter().map(result).collect();
    }
    response
}

async fn update(
    controller: ControllerClient<'_>,
    request: &UpdateFeaturesRequest,
) -> Result<(), ApiError> {
    let deadline = RequestDeadline::from_timeout_ms(request.timeout_ms);
    let image = controller.metadata.image();
    // If a feature is named twice, the last update counts, as in Kafka.
    let by_name: BTreeMap<_, _> = request
        .feature_updates
        .iter()
        .map(|update| (update.feature.as_str(), update))
        .collect();
    let mut updates = Vec::new();
    for update in by_name.into_values() {
        updates.extend(check(&image, update)?);
    }
    if request.validate_only || updates.is_empty() {
        return Ok(());
    }
    controller
        .propose(Command::UpdateFeatures(updates), deadline)
        .await
}

/// Checks an update, in the same order as Kafka. `None` if there is nothing to store.
fn check(image: &Image, update: &FeatureUpdateKey) -> Result<Option<FeatureUpdate>, ApiError> {
    let name = update.feature.as_str();
    let level = update.max_version_level;
    let refuse = |why: &str| {
        let message = format!(
            "The update failed for all features since the following feature had an error: Invalid update version {level} \
             for feature {name}. {why}"
        );
        Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message))
    };
    if !(UPGRADE..=UNSAFE_DOWNGRADE).contains(&update.upgrade_type) {
        return refuse("The controller does not support the given upgrade type.");
    }
    if level < 0 {
        return refuse("A feature version cannot be less than 0.");
    }
    let refuse_level =
        |min: i16, max: i16| refuse(&format!("This cluster only supports versions {min}-{max}"));
    if name == METADATA_VERSION.name {
        if level != METADATA_VERSION.finalized {
            return refuse_level(METADATA_VERSION.min, METADATA_VERSION.max);
        }
        return Ok(None);
    }
    let Some(&feature) = FEATURES.iter().find(|feature| feature.name() == name) else {
        return refuse("This cluster does not support this feature.");
    };
    let update = FeatureUpdate {
        feature,
        level,
        downgrade: update.allow_downgrade || update.upgrade_type != UPGRADE,
    };
    match image.check_feature_update(update) {
        Ok(()) => Ok(Some(update)),
        Err(Refused::UnsupportedFeatureLevel) => refuse_level(0, image.max_feature_level(feature)),
        Err(Refused::ClusterVersionTooOld) => {
            refuse("The feature needs a newer cluster version: run `chronik cluster upgrade`.")
        }
        Err(why) => refuse(&format!(
            "Its level is {}: {why}.",
            image.feature_level(feature)
        )),
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::testing::InMemoryMetadata;
    use chronik_core::metadata::{ClusterVersion, Feature};
    use chronik_protocol::EncodeResponse;

    use super::*;
    use crate::test_controller::TestController;

    fn request(updates: &[(&str, i16, i8)]) -> UpdateFeaturesRequest {
        let update = |&(name, max_version_level, upgrade_type): &(&str, i16, i8)| {
            message!(FeatureUpdateKey {
                feature: name.into(),
                max_version_level,
                upgrade_type
            })
        };
        let feature_updates = updates.iter().map(update).collect();
        message!(UpdateFeaturesRequest { feature_updates })
    }

    async fn send(updates: &[(&str, i16, i8)], version: i16) -> UpdateFeaturesResponse {
        let controller = TestController::new(&[]);
        let response = respond(controller.client(), &request(updates), version).await;
        response
            .clone()
            .encode(version)
            .unwrap_or_else(|error| panic!("v{version}: {error}"));
        response
    }

    #[tokio::test]
    async fn a_level_is_stored_unless_the_request_only_validates() {
        let controller = TestController::new(&[]);
        let mut request = request(&[("transaction.version", 9, 1), ("transaction.version", 1, 2)]);
        for (validate_only, level) in [(true, 2), (false, 1)] {
            request.validate_only = validate_only;
            assert_eq!(update(controller.client(), &request).await, Ok(()));
            assert_eq!(
                controller.image().feature_level(Feature::Transaction),
                level
            );
        }
    }

    #[tokio::test]
    async fn an_old_cluster_names_the_command_that_upgrades_it() {
        let mut controller = TestController::new(&[]);
        controller.metadata = InMemoryMetadata::at(ClusterVersion::FIRST);
        let outcome = update(controller.client(), &request(&[("group.version", 1, 1)])).await;
        let error = outcome.expect_err("version 1 has no features");
        assert_eq!(error.code, ErrorCode::InvalidUpdateVersion);
        assert!(
            error
                .message
                .is_some_and(|it| it.contains("chronik cluster upgrade"))
        );
    }

    #[tokio::test]
    async fn only_supported_levels_are_granted() {
        for (update, granted) in [
            (("metadata.version", 33, 1), true),
            (("metadata.version", 33, 2), true),
            (("metadata.version", 34, 1), false),
            (("metadata.version", 32, 2), false),
            (("metadata.version", -1, 1), false),
            (("metadata.version", 33, 0), false),
            (("group.version", 0, 2), true),
            (("group.version", 0, 3), true),
            (("group.version", 0, 1), false),
            (("group.version", 2, 1), false),
            (("no.such.feature", 1, 1), false),
            (("", 1, 1), false),
        ] {
            let expected = if granted {
                0
            } else {
                ErrorCode::InvalidUpdateVersion.code()
            };
            for version in 0..=2 {
                assert_eq!(
                    send(&[update], version).await.error_code,
                    expected,
                    "{update:?}"
                );
            }
        }
    }

    #[tokio::test]
    async fn one_error_fails_all_and_old_versions_name_each_that_is_granted() {
        let granted = ("metadata.version", 33, 1);
        for version in 0..=2 {
            let refused = send(&[granted, ("no.such.feature", 1, 1)], version).await;
            assert_eq!(refused.error_code, ErrorCode::InvalidUpdateVersion.code());
            assert_eq!(refused.results, []);
            let codes: Vec<_> = send(&[granted], version)
                .await
                .results
                .iter()
                .map(|it| it.error_code)
                .collect();
            assert_eq!(codes, vec![0; usize::from(version <= 1)]);
        }
    }

    #[tokio::test]
    async fn a_request_without_time_is_carried_out() {
        let request = message!(UpdateFeaturesRequest { timeout_ms: 0 });
        assert_eq!(
            respond(TestController::new(&[]).client(), &request, 2)
                .await
                .error_code,
            0
        );
    }
}
