//! Turns JSON into typed Kubernetes objects, always by way of text.
//!
//! The compiler generates the decoder of a type once for each source: text, a `serde_json::Value`,
//! and the buffer that serde uses for watch events. The decoder of a pod covers more than a hundred
//! types, so each source adds megabytes of code to the build. kube decodes responses from text, so that
//! decoder exists anyway.

use std::borrow::Cow;

use kube::Resource;
use kube::api::ObjectMeta;
use serde::Serialize;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error};
use serde_json::Value;

/// Decodes an untyped object, such as a `DynamicObject` or a `Value`.
pub(crate) fn decode<K: DeserializeOwned>(object: &impl Serialize) -> serde_json::Result<K> {
    serde_json::from_str(&serde_json::to_string(object)?)
}

/// A resource that a watch decodes with [`decode`].
#[derive(Debug, Clone)]
pub(crate) struct DecodedResource<K>(pub(crate) K);

impl<'de, K: DeserializeOwned> Deserialize<'de> for DecodedResource<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let object = Value::deserialize(deserializer)?;
        decode(&object).map(Self).map_err(D::Error::custom)
    }
}

impl<K: Resource> Resource for DecodedResource<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(of: &Self::DynamicType) -> Cow<'_, str> {
        K::kind(of)
    }

    fn group(of: &Self::DynamicType) -> Cow<'_, str> {
        K::group(of)
    }

    fn version(of: &Self::DynamicType) -> Cow<'_, str> {
        K::version(of)
    }

    fn plural(of: &Self::DynamicType) -> Cow<'_, str> {
        K::plural(of)
    }

    fn meta(&self) -> &ObjectMeta {
        self.0.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.0.meta_mut()
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use kube::core::WatchEvent;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_watch_has_the_same_path_and_the_same_objects() {
        assert_eq!(
            DecodedResource::<Pod>::url_path(&(), Some("default")),
            "/api/v1/namespaces/default/pods"
        );
        let event = |spec: Value| {
            let metadata = json!({ "name": "events-main-0" });
            let pod =
                json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec });
            decode::<WatchEvent<DecodedResource<Pod>>>(&json!({ "type": "ADDED", "object": pod }))
        };
        let Ok(WatchEvent::Added(pod)) = event(json!({ "containers": [], "nodeName": "a" })) else {
            panic!("the pod is valid");
        };
        assert_eq!(pod.meta().name.as_deref(), Some("events-main-0"));
        assert_eq!(pod.0.spec.and_then(|it| it.node_name).as_deref(), Some("a"));
        assert!(event(json!({ "containers": [], "nodeName": 1 })).is_err());
    }
}
