//! Applies the styles of a route to the JSON of its requests and answers. Only frontends do this, so the log has an ordinary
//! call, without the fields that were dropped.

use hostd_protocol::json;
use serde_json::Value;

use crate::reply::restyle;
use crate::{Command, Invalid, Route, Schema, Style, Type};

/// Changes or refuses a value, which has this type unless the JSON is invalid.
type Visit<'a> = &'a dyn Fn(&Type, &mut Value) -> Result<(), Invalid>;

impl Route {
    /// Whether it has a style.
    pub fn has(&self, style: Style) -> bool {
        self.style.contains(&style)
    }

    /// Whether it has a property that is new in cluster version 15.
    pub(crate) fn is_exact(&self) -> bool {
        self.envelope
            || self.login_token
            || !(self.statuses.is_empty() && self.rejections.is_empty() && self.style.is_empty())
    }
}

impl Command {
    /// Whether its route refuses `null` for an optional field of the body that is not nullable.
    pub fn route_refuses_null(&self) -> bool {
        self.route.as_ref().is_some_and(|route| {
            // The sender of a webhook cannot be told to leave a field out.
            let by_default = self.refuses_null && route.signature.is_none();
            route.has(Style::RefuseNull) || (by_default && !route.has(Style::IgnoreNull))
        })
    }

    /// Whether [`Schema::bind_route`] parses a body of JSON, which takes memory.
    pub fn route_parses_body(&self) -> bool {
        let ignores = |route: &Route| route.has(Style::IgnoreUnknown) && route.signature.is_none();
        self.route_refuses_null() || self.route.as_ref().is_some_and(ignores)
    }
}

impl Schema {
    /// A body without the fields that its route ignores. `None` if it stays as it is: other errors are found in the call.
    pub(super) fn sifted(
        &self,
        (command, route): (&Command, &Route),
        ty: &Type,
        body: &[u8],
    ) -> Result<Option<Vec<u8>>, Invalid> {
        if !command.route_parses_body() {
            return Ok(None);
        }
        let Ok(mut json) = json::parse(body) else {
            return Ok(None);
        };
        // A signed route skips unknown fields itself, after it has looked for other spellings.
        let drops = route.has(Style::IgnoreUnknown) && route.signature.is_none();
        self.walk(ty, &mut json, &|ty, json| {
            let (Type::Record(fields), Value::Object(object)) = (ty, json) else {
                return Ok(());
            };
            if drops {
                object.retain(|name, _| fields.iter().any(|field| field.name == *name));
            }
            let refused = fields.iter().find(|field| {
                command.route_refuses_null()
                    && object.get(&field.name) == Some(&Value::Null)
                    && self.without_option(&field.ty).1
                    && !self.is_nullable(field)
            });
            refused.map_or(Ok(()), |field| {
                let problem = "cannot be null; leave it out, or declare it as nullable";
                Err(Invalid::new(problem).within(&field.name))
            })
        })?;
        Ok(drops.then(|| json.to_string().into_bytes()))
    }

    /// Typed JSON as a route sends it.
    pub(super) fn styled(&self, route: &Route, ty: &Type, mut json: Value) -> Value {
        // This visit refuses nothing.
        let _ = self.walk(ty, &mut json, &|ty, json| {
            restyle(&route.style, ty, json);
            Ok(())
        });
        json
    }

    /// Visits a value, and then its parts. The depth of the JSON, which its parser limits, bounds the recursion.
    fn walk(&self, ty: &Type, json: &mut Value, visit: Visit<'_>) -> Result<(), Invalid> {
        let (ty, _) = self.without_option(self.without_option(ty).0);
        visit(ty, json)?;
        match json {
            Value::Array(items) => items.iter_mut().enumerate().try_for_each(|(at, item)| {
                let walked = match (ty, item) {
                    (Type::List(ty), item) => self.walk(ty, item, visit),
                    (Type::Tuple(types), item) if at < types.len() => {
                        self.walk(&types[at], item, visit)
                    }
                    (Type::Map(key, value), Value::Array(pair)) => [key, value]
                        .into_iter()
                        .zip(pair)
                        .try_for_each(|(ty, part)| self.walk(ty, part, visit)),
                    _ => Ok(()),
                };
                walked.map_err(|error| error.at(at))
            }),
            Value::Object(object) => {
                object
                    .iter_mut()
                    .enumerate()
                    .try_for_each(|(at, (name, part))| {
                        let inner = match ty {
                            // An error must not quote a key, which is a value.
                            Type::Map(_, value) => {
                                let walked = self.walk(value, part, visit);
                                return walked.map_err(|error| error.within("value").at(at));
                            }
                            Type::Record(all) => {
                                all.iter().find(|it| it.name == *name).map(|it| &it.ty)
                            }
                            Type::Enum(all) => all
                                .iter()
                                .find(|it| it.name == *name)
                                .and_then(|it| it.ty.as_ref()),
                            _ => None,
                        };
                        inner.map_or(Ok(()), |ty| {
                            self.walk(ty, part, visit)
                                .map_err(|error| error.within(name))
                        })
                    })
            }
            _ => Ok(()),
        }
    }
}
