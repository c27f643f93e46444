//! The argument `login-token`, by which a read gets its caller's own token.

use super::bind::Source;
use crate::{Kind, Schema, Type};

impl Schema {
    /// Gives the name `login-token` its meaning, for a plugin that imports `logins`. In another one it may be an older parameter
    /// of the query.
    ///
    /// # Errors
    /// Why such an argument cannot get a token.
    pub fn declare_logins(&mut self) -> Result<(), String> {
        for command in &mut self.commands {
            let Some(route) = &mut command.route else {
                continue;
            };
            route.login_token = true;
            let mut arguments = command.arguments.iter_mut();
            let Some(argument) = arguments.find(|it| route.source(it) == Source::LoginToken) else {
                route.login_token = false;
                continue;
            };
            argument.secret = true;
            let is_optional = matches!(argument.kind, Kind::Optional | Kind::Keyword(_));
            let problem = if command.writes {
                "is only for reads, because the arguments of a write are logged"
            } else if argument.ty != Type::Text || !is_optional {
                "must be optional text, because a caller with a cookie or without a login has none"
            } else {
                continue;
            };
            let (command, argument) = (&command.name, &argument.name);
            return Err(format!(
                "command `{command}`: the argument `{argument}` {problem}"
            ));
        }
        Ok(())
    }
}
