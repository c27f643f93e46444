//! Builds the reply tree that callers get from the flat list of tokens that plugins return.

use hostd_protocol::cause::OverLimit;
use hostd_protocol::{Outcome, REPLY_DEPTH_MAX, Rejection, RejectionCode, Reply};
use hostd_schema::{Dates, JsonForm, ReplyLimits, Schema, Undecoded};

use super::errors::out_of_fuel;
use super::types::Token;

/// The size that a reply may have.
#[derive(Clone, Copy)]
pub struct ReplyBudget {
    /// The largest size, in bytes.
    pub bytes_max: usize,
    /// Whether a retry may have a larger budget, because other commands of the same entry have large replies.
    pub grows: bool,
}

/// The rejection of a command whose reply exceeds what other commands have left of the batch's budget. A retry has more.
pub fn busy() -> Rejection {
    Rejection::new(
        RejectionCode::Busy,
        "other clients get large replies at this moment; try again",
    )
}

/// Builds the reply of a token list in prefix order.
///
/// # Errors
/// A list that is not exactly one value, too deep or too large is the plugin's fault and rejected, identically on
/// every replica.
pub(super) fn assemble(tokens: Vec<Token>, budget: ReplyBudget) -> Outcome {
    within(tree(tokens)?, budget)
}

/// As [`assemble`], for tokens as `call-in-buffer` writes them.
pub(super) fn decode(mut bytes: &[u8], budget: ReplyBudget) -> Outcome {
    let reply = value(&mut std::iter::from_fn(|| take_token(&mut bytes)), 0)?;
    if !bytes.is_empty() {
        return Err(malformed());
    }
    within(reply, budget)
}

/// The reply in the value encoding, if that is what these tokens are: see `encode-replies` in `wit/world.wit`.
pub(super) fn encoded(tokens: &[Token]) -> Option<&[u8]> {
    match tokens {
        [Token::Ok, Token::Bytes(value)] => Some(value),
        _ => None,
    }
}

/// As [`encoded`], for tokens as `call-in-buffer` writes them.
#[inline]
pub(super) fn encoded_in_buffer(bytes: &[u8]) -> Option<&[u8]> {
    let (&[1, _, _, _, _, _, _, _, _, 5, ref size @ ..], value) =
        bytes.split_first_chunk::<18>()?
    else {
        return None;
    };
    (u64::from_le_bytes(*size) == value.len() as u64).then_some(value)
}

/// The conversion of one command's encoded reply.
pub(super) struct Conversion<'a> {
    pub(super) schema: &'a Schema,
    pub(super) command: &'a str,
    pub(super) budget: ReplyBudget,
    /// As `Task::wanted_json`.
    pub(super) wanted_json: Option<(JsonForm, Dates)>,
}

impl Conversion<'_> {
    /// Converts the reply, and takes the fuel for that. Sets `is_json` if the result is the bytes of its JSON.
    pub(super) fn run(&self, value: &[u8], fuel: &mut u64, is_json: &mut bool) -> Outcome {
        let (schema, budget) = (self.schema, self.budget);
        let command = schema.command(self.command).ok_or_else(malformed)?;
        let mut left = ReplyLimits {
            bytes: budget.bytes_max,
            fuel: *fuel,
        };
        let body = (self.wanted_json)
            .and_then(|wanted| schema.encoded_reply_json(command, value, wanted, &mut left));
        *is_json = matches!(body, Some(Ok(_)));
        let reply = match body {
            Some(body) => body.map(Reply::Bytes),
            None => schema.decode_reply(&command.reply, value, &mut left),
        };
        *fuel = left.fuel;
        reply.map_err(|problem| match problem {
            Undecoded::Malformed => malformed(),
            Undecoded::TooLarge => too_large(budget),
            Undecoded::OutOfFuel => {
                *fuel = 0;
                out_of_fuel()
            }
        })
    }
}

#[inline]
fn take_token(bytes: &mut &[u8]) -> Option<Token> {
    let (&[case, ref number @ ..], rest) = bytes.split_first_chunk::<9>()?;
    *bytes = rest;
    let number = u64::from_le_bytes(*number);
    let mut content = || bytes.split_off(..usize::try_from(number).ok()?);
    Some(match case {
        0 => Token::Nil,
        1 => Token::Ok,
        2 => Token::Integer(number as i64),
        3 => Token::Double(f64::from_bits(number)),
        4 => Token::Text(str::from_utf8(content()?).ok()?.into()),
        5 => Token::Bytes(content()?.into()),
        6 => Token::Array(number.try_into().ok()?),
        7 => Token::Map(number.try_into().ok()?),
        _ => return None,
    })
}

#[inline]
fn within(reply: Reply, budget: ReplyBudget) -> Outcome {
    if reply.size_bytes() > budget.bytes_max {
        return Err(too_large(budget));
    }
    Ok(reply)
}

fn too_large(ReplyBudget { bytes_max, grows }: ReplyBudget) -> Rejection {
    if grows {
        busy()
    } else {
        OverLimit::Reply(bytes_max as u64).into()
    }
}

/// As [`assemble`], without a limit on the size.
pub(super) fn tree(tokens: Vec<Token>) -> Outcome {
    let mut tokens = tokens.into_iter();
    let reply = value(&mut tokens, 0)?;
    match tokens.next() {
        Some(_) => Err(malformed()),
        None => Ok(reply),
    }
}

/// The tokens of a reply that [`assemble`] has built, for the plugin that called.
pub(super) fn tokens(reply: Reply) -> Vec<Token> {
    let mut tokens = Vec::new();
    flatten(reply, &mut tokens);
    tokens
}

fn flatten(reply: Reply, tokens: &mut Vec<Token>) {
    match reply {
        Reply::Nil => tokens.push(Token::Nil),
        Reply::Ok => tokens.push(Token::Ok),
        Reply::Integer(value) => tokens.push(Token::Integer(value)),
        Reply::Double(value) => tokens.push(Token::Double(value)),
        Reply::Text(text) => tokens.push(Token::Text(text)),
        Reply::Bytes(bytes) => tokens.push(Token::Bytes(bytes)),
        Reply::Array(items) => {
            tokens.push(Token::Array(items.len() as u32));
            for item in items {
                flatten(item, tokens);
            }
        }
        Reply::Map(pairs) => {
            tokens.push(Token::Map(pairs.len() as u32));
            for (key, value) in pairs {
                flatten(key, tokens);
                flatten(value, tokens);
            }
        }
    }
}

fn value(tokens: &mut impl Iterator<Item = Token>, depth: usize) -> Outcome {
    if depth > REPLY_DEPTH_MAX {
        return Err(malformed());
    }
    Ok(match tokens.next().ok_or_else(malformed)? {
        Token::Nil => Reply::Nil,
        Token::Ok => Reply::Ok,
        Token::Integer(value) => Reply::Integer(value),
        Token::Double(value) if value.is_nan() => Reply::Double(f64::NAN),
        Token::Double(value) => Reply::Double(value),
        Token::Text(text) => Reply::Text(text),
        Token::Bytes(bytes) => Reply::Bytes(bytes),
        // No memory is reserved by this count, which can be wrong. Each item needs a token of its own, so their number
        // is limited.
        Token::Array(count) => {
            let items = (0..count).map(|_| value(tokens, depth + 1));
            Reply::Array(items.collect::<Result<_, _>>()?)
        }
        Token::Map(count) => {
            let pairs =
                (0..count).map(|_| Ok((value(tokens, depth + 1)?, value(tokens, depth + 1)?)));
            Reply::Map(pairs.collect::<Result<_, Rejection>>()?)
        }
    })
}

fn malformed() -> Rejection {
    Rejection::new(RejectionCode::Trapped, "the plugin's reply is malformed")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(bytes_max: usize) -> ReplyBudget {
        ReplyBudget {
            bytes_max,
            grows: false,
        }
    }

    #[test]
    fn nested_replies_are_rebuilt() {
        let tokens = vec![
            Token::Array(2),
            Token::Map(1),
            Token::Text("a".into()),
            Token::Integer(1),
            Token::Nil,
        ];
        let expected = Reply::Array(vec![
            Reply::Map(vec![(Reply::Text("a".into()), Reply::Integer(1))]),
            Reply::Nil,
        ]);
        assert_eq!(assemble(tokens, budget(1000)), Ok(expected));
    }

    #[test]
    fn tokens_in_the_shared_buffer_are_exactly_one_value() {
        let token = |case: u8, number: u64, content: &[u8]| {
            [&[case][..], &number.to_le_bytes(), content].concat()
        };
        let whole = [token(7, 1, b""), token(4, 1, b"a"), token(2, u64::MAX, b"")].concat();
        let expected = Reply::Map(vec![(Reply::Text("a".into()), Reply::Integer(-1))]);
        assert_eq!(decode(&whole, budget(1000)), Ok(expected));
        assert_eq!(
            decode(&whole, budget(1)).unwrap_err().code,
            RejectionCode::TooLarge
        );
        let cut = (0..whole.len()).map(|bytes| whole[..bytes].to_vec());
        let wrong = [
            token(0, 0, b"x"),
            token(4, 1, b"\xff"),
            token(5, u64::MAX, b""),
            token(6, 1 << 32, b""),
            token(8, 0, b""),
        ];
        for bytes in cut.chain(wrong) {
            assert_eq!(decode(&bytes, budget(1000)), Err(malformed()), "{bytes:?}");
        }
    }

    #[test]
    fn malformed_deep_and_large_replies_are_rejected() {
        for tokens in [
            vec![],
            vec![Token::Array(2), Token::Nil],
            vec![Token::Array(u32::MAX)],
            vec![Token::Nil, Token::Nil],
            (0..100)
                .map(|_| Token::Array(1))
                .chain([Token::Nil])
                .collect(),
        ] {
            assert_eq!(
                assemble(tokens, budget(1000)).unwrap_err().code,
                RejectionCode::Trapped
            );
        }
        for (grows, code) in [
            (false, RejectionCode::TooLarge),
            (true, RejectionCode::Busy),
        ] {
            let budget = ReplyBudget {
                grows,
                ..budget(50)
            };
            let large = assemble(vec![Token::Bytes(vec![0; 100])], budget);
            assert_eq!(large.unwrap_err().code, code);
        }
    }
}
