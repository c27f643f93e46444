//! The declaration of a route: the router takes its handler from it, and `/openapi.json` its description.

use std::future::ready;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use serde_json::{Value, json};

use super::client::HttpClient;
use super::request::RequestContext;
use crate::Service;
use crate::boxed;

/// Items of a list if the request does not say how many, and at most.
pub(super) const LIMIT: u32 = 100;
pub(super) const LIMIT_MAX: u32 = 1_000;

/// Serves the requests of a route.
pub(super) type Handler<S> =
    Box<dyn Fn(RequestContext<S>, Request) -> BoxFuture<'static, Response> + Send + Sync>;

/// `serve` takes an [`HttpClient`], or the [`RequestContext`] if its client need not be identified.
pub(super) fn handler<S, C, F>(
    serve: impl Fn(C, Request) -> F + Copy + Send + Sync + 'static,
) -> Handler<S>
where
    C: TryFrom<RequestContext<S>, Error: IntoResponse> + Send + 'static,
    F: Future<Output: IntoResponse> + Send + 'static,
{
    Box::new(move |context, request| match C::try_from(context) {
        Ok(client) => {
            boxed::in_place(|| async move { serve(client, request).await.into_response() })
        }
        Err(refused) => Box::pin(ready(refused.into_response())),
    })
}

/// One method of one path.
pub(super) struct Route<S> {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) handler: Handler<S>,
    /// OpenAPI's operation object.
    pub(super) description: Value,
}

impl<S: Service> Route<S> {
    pub(super) fn get<F: Future<Output: IntoResponse> + Send + 'static>(
        path: &'static str,
        serve: impl Fn(HttpClient<S>, Request) -> F + Copy + Send + Sync + 'static,
    ) -> Self {
        Self::new("GET", path, handler(serve))
    }

    pub(super) fn post<F: Future<Output: IntoResponse> + Send + 'static>(
        path: &'static str,
        serve: impl Fn(HttpClient<S>, Request) -> F + Copy + Send + Sync + 'static,
    ) -> Self {
        Self::new("POST", path, handler(serve))
    }

    fn new(method: &'static str, path: &'static str, handler: Handler<S>) -> Self {
        let error = json!({ "$ref": "#/components/responses/Error" });
        let description = json!({ "tags": ["cluster"], "responses": { "default": error } });
        let route = Self {
            method,
            path,
            handler,
            description,
        };
        path.split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
            .map(|name| json!({ "name": name, "in": "path", "required": true, "schema": text() }))
            .fold(route, Self::parameter)
    }

    fn parameter(mut self, parameter: Value) -> Self {
        match &mut self.description["parameters"] {
            Value::Array(parameters) => parameters.push(parameter),
            none => *none = json!([parameter]),
        }
        self
    }

    /// Generated clients name their method by `id`.
    pub(super) fn named(mut self, id: &str, summary: &str) -> Self {
        self.description["operationId"] = id.into();
        self.description["summary"] = summary.into();
        self
    }

    pub(super) fn query(self, parameters: &[Parameter]) -> Self {
        let described = parameters.iter().map(Parameter::description);
        described.fold(self, Self::parameter)
    }

    pub(super) fn body(mut self, schema: &Value) -> Self {
        self.description["requestBody"] = json!({ "required": true, "content": content(schema) });
        self
    }

    pub(super) fn answer(mut self, description: &str, schema: &Value) -> Self {
        let answer = &mut self.description["responses"]["200"];
        answer["description"] = description.into();
        answer["content"] = content(schema);
        self
    }

    /// Describes a header of the answer.
    pub(super) fn header(mut self, name: &str, description: &str) -> Self {
        self.description["responses"]["200"]["headers"][name] =
            json!({ "description": description, "schema": text() });
        self
    }

    /// Describes `ETag` and `If-None-Match`.
    pub(super) fn tagged(mut self) -> Self {
        let responses = &mut self.description["responses"];
        responses["200"]["headers"]["ETag"]["$ref"] = "#/components/headers/ETag".into();
        responses["304"]["description"] =
            "Unchanged since the answer that If-None-Match names".into();
        self
    }
}

/// A parameter of a query. The texts are its name and its description.
pub(super) enum Parameter {
    Text(&'static str, &'static str),
    Repeated(&'static str, &'static str),
    Flag(&'static str, &'static str),
    Limit,
    Read,
}

impl Parameter {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Text(name, _) | Self::Repeated(name, _) | Self::Flag(name, _) => name,
            Self::Limit => "limit",
            Self::Read => "read",
        }
    }

    fn description(&self) -> Value {
        let (description, schema) = match *self {
            Self::Text(_, description) => (description, text()),
            Self::Repeated(_, description) => (description, array(&text())),
            Self::Flag(_, description) => (description, boolean()),
            Self::Limit => (
                "How many at most",
                json!({ "type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": LIMIT }),
            ),
            Self::Read => return json!({ "$ref": "#/components/parameters/read" }),
        };
        json!({ "name": self.name(), "in": "query", "description": description, "schema": schema })
    }
}

pub(super) fn content(schema: &Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

pub(super) fn text() -> Value {
    json!({ "type": "string" })
}

pub(super) fn text_or_null() -> Value {
    nullable(text())
}

pub(super) fn nullable(mut schema: Value) -> Value {
    schema["type"] = json!([schema["type"], "null"]);
    schema
}

pub(super) fn boolean() -> Value {
    json!({ "type": "boolean" })
}

pub(super) fn integer() -> Value {
    json!({ "type": "integer" })
}

pub(super) fn array(items: &Value) -> Value {
    json!({ "type": "array", "items": items })
}

/// An object that has all of these members.
pub(super) fn object(members: &[(&str, Value)]) -> Value {
    let required: Value = members.iter().map(|(name, _)| *name).collect();
    let properties: Value = members.iter().cloned().collect();
    json!({ "type": "object", "required": required, "properties": properties })
}

/// An object that has further members, which generated clients must keep.
pub(super) fn open_object(members: &[(&str, Value)]) -> Value {
    let mut schema = object(members);
    schema["additionalProperties"] = true.into();
    schema
}

/// An object that must have this member and no other.
pub(super) fn only(name: &str, value: Value) -> Value {
    let mut schema = object(&[(name, value)]);
    schema["additionalProperties"] = false.into();
    schema
}
