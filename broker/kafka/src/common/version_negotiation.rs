//! Builds the responses to ApiVersions (KIP-35, KIP-511, KIP-584, KIP-1242), for its handler, for
//! the login, and for a connection that receives an unsupported version.

use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_wire::{ApiVersionsRequest, ApiVersionsResponse};

use super::features::{self, FeatureLevels};
use crate::Broker;
use crate::api_spec::{API_VERSIONS_KEY, APIS, ApiSpec};

/// Also answers clients that have not logged in.
pub(crate) fn respond(
    broker: &Broker,
    request: &ApiVersionsRequest,
    version: i16,
) -> ApiVersionsResponse {
    let image = broker.metadata.image();
    match check(request, version, image.cluster_id(), broker.node.get()) {
        Ok(()) => listing(version, &image),
        Err(error) => message!(ApiVersionsResponse {
            error_code: error.code()
        }),
    }
}

/// The response to an unsupported version of ApiVersions. It is encoded in version 0, and lists only
/// the supported versions of ApiVersions itself (KIP-511).
pub(crate) fn unsupported_version() -> ApiVersionsResponse {
    let own = APIS
        .iter()
        .filter(|api| api.key == API_VERSIONS_KEY)
        .map(entry)
        .collect();
    message!(ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: own
    })
}

fn check(
    request: &ApiVersionsRequest,
    version: i16,
    cluster_id: &str,
    node: i32,
) -> Result<(), ErrorCode> {
    if version >= 3
        && !(is_software_name(&request.client_software_name)
            && is_software_name(&request.client_software_version))
    {
        return Err(ErrorCode::InvalidRequest);
    }
    match (&request.cluster_id, request.node_id) {
        (None, -1) => Ok(()),
        // KIP-1242 requires both or neither.
        (None, _) | (Some(_), -1) => Err(ErrorCode::InvalidRequest),
        (Some(cluster), id) if cluster.as_str() == cluster_id && id == node => Ok(()),
        // The client intended to connect to another broker or another cluster.
        (Some(_), _) => Err(ErrorCode::RebootstrapRequired),
    }
}

/// Names have letters and digits, and `-` and `.` between them (KIP-511).
fn is_software_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else {
        return false;
    };
    first.is_ascii_alphanumeric()
        && last.is_ascii_alphanumeric()
        && bytes
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'))
}

fn listing(version: i16, image: &Image) -> ApiVersionsResponse {
    let enabled = APIS.iter().filter(|api| api.is_enabled(image));
    let mut response = message!(ApiVersionsResponse {
        api_keys: enabled.map(entry).collect()
    });
    if version >= 3 {
        let supported = |feature: &FeatureLevels| {
            let (min_version, max_version) = (feature.min, feature.max);
            message!(SupportedFeatureKey {
                name: feature.name.into(),
                min_version,
                max_version
            })
        };
        let finalized = |feature: &FeatureLevels| {
            let (min_version_level, max_version_level) = (feature.finalized, feature.finalized);
            message!(FinalizedFeatureKey {
                name: feature.name.into(),
                min_version_level,
                max_version_level
            })
        };
        let features = features::advertised(image);
        // Clients before version 4 fail on a range that begins at 0 (KAFKA-17011).
        let readable = features.iter().filter(|it| version >= 4 || it.min > 0);
        response.supported_features = readable.map(supported).collect();
        // Clients believe the node with the highest epoch.
        response.finalized_features_epoch = image.index() as i64;
        let enabled = features.iter().filter(|it| it.finalized > 0);
        response.finalized_features = enabled.map(finalized).collect();
    }
    response
}

fn entry(api: &ApiSpec) -> ApiVersion {
    message!(ApiVersion {
        api_key: api.key,
        min_version: api.advertised_min(),
        max_version: api.max
    })
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::testing::{Cluster, downgrade};
    use chronik_core::metadata::{ClusterVersion, Feature};
    use chronik_protocol::{DecodeRequest, ResponseBody, StrBytes};

    use super::*;

    /// Verified with Apache Kafka 4.4.0.
    #[test]
    fn software_names_are_checked_as_kafka_does() {
        for good in ["a", "a-b", "a.b", "9a", "apache-kafka-java", "4.4.0"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", ".a", "a.", "a_b", "a b", " ", "é"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }

    #[test]
    fn a_misrouted_connection_is_told_so() {
        let send = |cluster: Option<&str>, node_id| {
            let request = message!(ApiVersionsRequest {
                client_software_name: StrBytes::from("me"),
                client_software_version: StrBytes::from("1"),
                cluster_id: cluster.map(StrBytes::from),
                node_id,
            });
            check(&request, 5, "ours", 7)
        };
        assert_eq!(send(None, -1), Ok(()));
        assert_eq!(send(Some("ours"), 7), Ok(()));
        assert_eq!(send(None, 7), Err(ErrorCode::InvalidRequest));
        assert_eq!(send(Some("ours"), -1), Err(ErrorCode::InvalidRequest));
        assert_eq!(send(Some("ours"), 8), Err(ErrorCode::RebootstrapRequired));
        assert_eq!(send(Some("theirs"), 7), Err(ErrorCode::RebootstrapRequired));
        assert_eq!(send(Some(""), 7), Err(ErrorCode::RebootstrapRequired));
    }

    #[test]
    fn old_versions_carry_no_software_name() {
        for version in 0..=2 {
            let request = ApiVersionsRequest::decode(bytes::Bytes::new(), version).unwrap();
            assert_eq!(check(&request, version, "ours", 7), Ok(()));
        }
    }

    #[test]
    fn every_version_of_the_answer_can_be_encoded() {
        for version in 0..=5 {
            let body = ResponseBody::encode(&listing(version, &Image::empty("c")), version)
                .unwrap()
                .to_bytes();
            assert_eq!(body[..2], [0, 0]);
        }
    }

    #[test]
    fn produce_is_advertised_from_version_0_but_served_from_3() {
        let listed = listing(0, &Image::empty("c")).api_keys;
        let produce = listed.iter().find(|api| api.api_key == 0).unwrap();
        assert_eq!((produce.min_version, produce.max_version), (0, 13));
    }

    /// The response of Apache Kafka 4.4.0 to version 6.
    #[test]
    fn an_unknown_version_is_answered_at_version_0_with_the_versions_to_choose_from() {
        let body = ResponseBody::encode(&unsupported_version(), 0)
            .unwrap()
            .to_bytes();
        assert_eq!(&body[..], [0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5]);
    }

    /// An API in which other nodes take part must stay hidden while they may run the first release.
    #[test]
    fn cluster_version_1_hides_the_new_apis_and_features() {
        let response = listing(4, &Image::empty_at("c", ClusterVersion::FIRST));
        let keys: Vec<i16> = response.api_keys.iter().map(|api| api.api_key).collect();
        let released = [0..=3, 8..=16, 18..=23, 32..=35, 37..=37, 42..=47];
        let released = released
            .into_iter()
            .flatten()
            .chain([55, 57, 60, 64, 74, 75]);
        // Those of them that write metadata refuse to do so below cluster version 3.
        let mut expected: Vec<i16> = released
            .chain([17, 29, 30, 31, 36, 48, 49, 50, 51])
            .collect();
        expected.sort_unstable();
        assert_eq!(keys, expected);
        assert_eq!(response.supported_features.len(), 1);
        assert_eq!(response.finalized_features.len(), 1);
        assert_eq!(listing(4, &Image::empty("c")).api_keys.len(), APIS.len());
    }

    #[test]
    fn a_changed_level_is_reported_with_a_higher_epoch() {
        let name = Feature::Transaction.name();
        let mut cluster = Cluster::of(1);
        let mut epoch = -1;
        for (level, reported) in [(2, Some(2)), (1, Some(1)), (0, None)] {
            cluster.done(downgrade(Feature::Transaction, level));
            let response = listing(4, &cluster.image());
            let finalized = response
                .finalized_features
                .iter()
                .find(|it| it.name.as_str() == name);
            assert_eq!(finalized.map(|it| it.max_version_level), reported);
            let supported = response
                .supported_features
                .iter()
                .find(|it| it.name.as_str() == name);
            assert_eq!(
                supported.map(|it| (it.min_version, it.max_version)),
                Some((0, 2))
            );
            assert!(response.finalized_features_epoch > epoch);
            epoch = response.finalized_features_epoch;
        }
        assert_eq!(listing(3, &cluster.image()).supported_features.len(), 1);
    }
}
