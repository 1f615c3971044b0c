//! Bounds in the schemas of types that Kubernetes defines. Its API server checks them in its own
//! objects, but the generated schemas lack them. Without them it would store resources that can't be
//! read, or pods that can't be created.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSON, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};

/// A date and time in RFC 3339 format with up to nine decimals. The API server's own check also
/// accepts other decimal separators, and offsets of up to 99 hours.
const DATE_TIME: &str = r"^[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt][0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?([Zz]|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$";

/// A quantity that is not negative.
const QUANTITY: &str =
    r"^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$";
/// Quantities and label values are short. A known bound keeps the validation rules cheap.
const MAX_QUANTITY_LENGTH: i64 = 32;
const MAX_LABEL_LENGTH: i64 = 63;

/// The value of a label.
const LABEL_VALUE: &str = "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$";
/// The same in a listener, where `{nodeId}` stands for digits or letters.
const LISTENER_LABEL_VALUE: &str =
    r"^(([A-Za-z0-9]|\{nodeId\})(([-A-Za-z0-9_.]|\{nodeId\})*([A-Za-z0-9]|\{nodeId\}))?)?$";

/// The lowest and the highest value of an `int32`.
pub(super) const INT32_RANGE: (f64, f64) = (-2_147_483_648.0, 2_147_483_647.0);

/// The values of fields, by the end of their path. The first entry that fits counts. Kubernetes takes
/// an empty string as the default.
const ENUMERATIONS: [(&str, &[&str]); 9] = [
    (".tolerations.operator", &["", "Equal", "Exists"]),
    (
        ".tolerations.effect",
        &["", "NoExecute", "NoSchedule", "PreferNoSchedule"],
    ),
    (".whenUnsatisfiable", &["DoNotSchedule", "ScheduleAnyway"]),
    (".nodeAffinityPolicy", &["Honor", "Ignore"]),
    (".nodeTaintsPolicy", &["Honor", "Ignore"]),
    (
        ".nodeSelectorTerms.matchExpressions.operator",
        NODE_OPERATORS,
    ),
    (".preference.matchExpressions.operator", NODE_OPERATORS),
    (
        ".matchExpressions.operator",
        &["DoesNotExist", "Exists", "In", "NotIn"],
    ),
    (".matchFields.operator", &["In", "NotIn"]),
];
const NODE_OPERATORS: &[&str] = &["DoesNotExist", "Exists", "Gt", "In", "Lt", "NotIn"];

/// The lowest and the highest value of fields, by the end of their path.
const RANGES: [(&str, f64, f64); 3] = [
    (".maxSkew", 1.0, INT32_RANGE.1),
    (".minDomains", 1.0, INT32_RANGE.1),
    (".weight", 1.0, 100.0),
];

/// The ends of the paths of maps whose values are labels.
const LABEL_MAPS: [&str; 3] = [".labels", ".matchLabels", ".nodeSelector"];

/// Adds the bounds to the schema of a resource.
pub(super) fn add_bounds(schema: &mut JSONSchemaProps) {
    add_bounds_at("", schema);
}

/// Adds the bounds to the schema at a path, and to all schemas in it.
fn add_bounds_at(path: &str, schema: &mut JSONSchemaProps) {
    match schema.format.as_deref() {
        Some("int32") => bound_number(schema, INT32_RANGE),
        Some("date-time") => {
            schema.pattern.get_or_insert_with(|| DATE_TIME.to_owned());
        }
        _ => {}
    }
    if let Some((_, values)) = ENUMERATIONS.iter().find(|(end, _)| path.ends_with(end)) {
        let values = values.iter().map(|value| JSON((*value).into()));
        schema.enum_.get_or_insert_with(|| values.collect());
    }
    if let Some((_, min, max)) = RANGES.iter().find(|(end, ..)| path.ends_with(end)) {
        (schema.minimum, schema.maximum) = (Some(*min), Some(*max));
    }
    // Settings are read as text, and many need 64 bits.
    if schema.x_kubernetes_int_or_string == Some(true) && !path.starts_with(".spec.config.") {
        bound_int_or_string(schema);
    }
    if LABEL_MAPS.iter().any(|end| path.ends_with(end))
        && let Some(JSONSchemaPropsOrBool::Schema(value)) = &mut schema.additional_properties
    {
        let pattern = match path {
            ".spec.listeners.labels" => LISTENER_LABEL_VALUE,
            _ => LABEL_VALUE,
        };
        value.pattern = Some(pattern.to_owned());
        value.max_length = Some(MAX_LABEL_LENGTH);
    }
    for (name, field) in schema.properties.iter_mut().flatten() {
        add_bounds_at(&format!("{path}.{name}"), field);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &mut schema.items {
        add_bounds_at(path, items);
    }
    if let Some(JSONSchemaPropsOrBool::Schema(values)) = &mut schema.additional_properties {
        add_bounds_at(path, values);
    }
}

fn bound_number(schema: &mut JSONSchemaProps, (min, max): (f64, f64)) {
    schema.minimum.get_or_insert(min);
    schema.maximum.get_or_insert(max);
}

/// Only the descriptions tell quantities from names or numbers of ports.
fn bound_int_or_string(schema: &mut JSONSchemaProps) {
    let description = schema.description.get_or_insert_default();
    if description.starts_with("Quantity ") {
        "A number with a unit, such as `500m` or `4Gi`.".clone_into(description);
        schema.minimum = Some(0.0);
        schema.pattern = Some(QUANTITY.to_owned());
        schema.max_length = Some(MAX_QUANTITY_LENGTH);
    } else {
        bound_number(schema, INT32_RANGE);
    }
}
