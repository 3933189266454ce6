//! Finds the value of a field that the API omits, from the OpenAPI schema of its resource.

use kube::Client;
use kube::api::ApiResource;
use serde_json::{Value, json};

use crate::host::Result;

/// The zero of one field. It is looked up once, because the document has megabytes.
#[derive(Default)]
pub(super) struct Zero(Option<Option<Value>>);

impl Zero {
    /// Returns `None` if the schema lacks the field, or it is no number, boolean or text.
    pub(super) async fn of(
        &mut self,
        client: &Client,
        resource: &ApiResource,
        path: &str,
    ) -> Result<Option<Value>> {
        if self.0.is_none() {
            let root = if resource.group.is_empty() { "api" } else { "apis" };
            let request =
                http::Request::get(format!("/openapi/v3/{root}/{}", resource.api_version));
            let request = request.body(Vec::new()).map_err(kube::Error::HttpError)?;
            self.0 = Some(zero(&client.request(request).await?, &resource.kind, path));
        }
        Ok(self.0.clone().flatten())
    }
}

fn zero(document: &Value, kind: &str, path: &str) -> Option<Value> {
    let is_of_kind = |schema: &&Value| {
        let kinds = schema.get("x-kubernetes-group-version-kind").and_then(Value::as_array);
        kinds.into_iter().flatten().any(|known| known["kind"] == kind)
    };
    let mut schemas = document.pointer("/components/schemas")?.as_object()?.values();
    let mut schema = schemas.find(is_of_kind)?;
    for key in path.split('.') {
        schema = match key.parse::<usize>() {
            Ok(_) => schema.get("items")?,
            Err(_) => schema.get("properties")?.get(key)?,
        };
        // Kubernetes wraps a reference in allOf if the field has a description.
        if let Some(reference) = schema.pointer("/allOf/0/$ref").or_else(|| schema.get("$ref")) {
            schema = document.pointer(reference.as_str()?.strip_prefix('#')?)?;
        }
    }
    match schema.get("type")?.as_str()? {
        "integer" | "number" => Some(json!(0)),
        "boolean" => Some(json!(false)),
        "string" => Some(json!("")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_scalar_of_the_schema_has_a_zero() {
        let document = json!({"components": {"schemas": {
            "DaemonSet": {
                "x-kubernetes-group-version-kind": [{"kind": "DaemonSet"}],
                "properties": {"status": {"allOf": [{"$ref": "#/components/schemas/Status"}]}},
            },
            "Status": {"type": "object", "properties": {"numberUnavailable": {"type": "integer"}}},
        }}});
        let of = |path| zero(&document, "DaemonSet", path);
        assert_eq!(of("status.numberUnavailable"), Some(json!(0)));
        assert_eq!([of("status.numberUnavalable"), of("status")], [None, None]);
    }
}
