//! Compiles expressions.

use std::rc::Rc;

use super::code::{ALL, Op};
use super::emit::{Binary, Emitter, Expression, ExpressionKind, Unary};
use super::lexer::Token;
use super::parser::{Parser, Result};
use crate::value::StringId;

/// How many items of a table are set together.
const ITEMS_AT_ONCE: usize = 50;

/// Binds more tightly than every binary operator but the power.
const UNARY_PRIORITY: u8 = 8;

impl Binary {
    fn of(token: Token) -> Option<Self> {
        Some(match token {
            Token::Sign(b'+') => Self::Add,
            Token::Sign(b'-') => Self::Subtract,
            Token::Sign(b'*') => Self::Multiply,
            Token::Sign(b'/') => Self::Divide,
            Token::Sign(b'%') => Self::Modulo,
            Token::Sign(b'^') => Self::Power,
            Token::Concatenate => Self::Concatenate,
            Token::NotEqual => Self::NotEqual,
            Token::Equal => Self::Equal,
            Token::Sign(b'<') => Self::Less,
            Token::LessOrEqual => Self::LessOrEqual,
            Token::Sign(b'>') => Self::Greater,
            Token::GreaterOrEqual => Self::GreaterOrEqual,
            Token::And => Self::And,
            Token::Or => Self::Or,
            _ => return None,
        })
    }

    /// How tightly it binds to its left and its right side.
    fn priorities(self) -> (u8, u8) {
        match self {
            Self::Add | Self::Subtract => (6, 6),
            Self::Multiply | Self::Divide | Self::Modulo => (7, 7),
            Self::Power => (10, 9),
            Self::Concatenate => (5, 4),
            Self::And => (2, 2),
            Self::Or => (1, 1),
            _ => (3, 3),
        }
    }
}

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expression> {
        self.operation(0)
    }

    /// An expression whose operators bind more tightly than `limit`.
    fn operation(&mut self, limit: u8) -> Result<Expression> {
        self.enter()?;
        let unary = match self.lexer.token {
            Token::Not => Some(Unary::Not),
            Token::Sign(b'-') => Some(Unary::Negate),
            Token::Sign(b'#') => Some(Unary::Length),
            _ => None,
        };
        let mut left = if let Some(unary) = unary {
            let line = self.lexer.line;
            self.advance()?;
            let mut operand = self.operation(UNARY_PRIORITY)?;
            self.emitter().unary(unary, &mut operand, line);
            operand
        } else {
            self.simple()?
        };
        while let Some(operator) = Binary::of(self.lexer.token) {
            let (to_left, to_right) = operator.priorities();
            if to_left <= limit {
                break;
            }
            let line = self.lexer.line;
            self.advance()?;
            self.emitter().left_side(operator, &mut left);
            let right = self.operation(to_right)?;
            self.emitter().binary(operator, &mut left, right, line);
        }
        self.leave();
        Ok(left)
    }

    fn simple(&mut self) -> Result<Expression> {
        let place = match self.lexer.token {
            Token::Number(number) => ExpressionKind::Number(number),
            Token::Text(text) => ExpressionKind::Constant(self.emitter().string(text)),
            Token::Nil => ExpressionKind::Nil,
            Token::True => ExpressionKind::True,
            Token::False => ExpressionKind::False,
            Token::Dots => {
                if !self.emitter().takes_varargs {
                    let message = "cannot use '...' outside a vararg function";
                    return Err(self.lexer.error(message));
                }
                self.emitter().omit_vararg_table();
                ExpressionKind::Varargs(self.emitter().emit(Op::Varargs { first: 0, count: 1 }))
            }
            Token::Sign(b'{') => return self.table(),
            Token::Function => {
                let line = self.lexer.line;
                self.advance()?;
                return self.function_body(false, line);
            }
            _ => return self.suffixed(),
        };
        self.advance()?;
        Ok(place.into())
    }

    /// A variable or an expression in parentheses, with what is indexed or called behind it.
    pub(super) fn suffixed(&mut self) -> Result<Expression> {
        let line = self.lexer.line;
        let mut expression = match self.lexer.token {
            Token::Name(name) => {
                self.advance()?;
                self.variable(name)
            }
            Token::Sign(b'(') => {
                self.advance()?;
                let mut inner = self.expression()?;
                self.expect_closing(Token::Sign(b')'), Token::Sign(b'('), line)?;
                self.emitter().load(&mut inner);
                inner
            }
            _ => return Err(self.lexer.error("unexpected symbol")),
        };
        loop {
            match self.lexer.token {
                Token::Sign(b'.') => {
                    self.emitter().to_any_register(&mut expression);
                    self.advance()?;
                    let name = self.name()?;
                    let mut key = ExpressionKind::Constant(self.emitter().string(name)).into();
                    self.emitter().index(&mut expression, &mut key);
                }
                Token::Sign(b'[') => {
                    self.emitter().to_any_register(&mut expression);
                    let mut key = self.bracketed()?;
                    self.emitter().index(&mut expression, &mut key);
                }
                Token::Sign(b':') => {
                    self.advance()?;
                    let name = self.name()?;
                    self.emitter().method(&mut expression, name);
                    expression = self.call(&expression)?;
                }
                Token::Sign(b'(' | b'{') | Token::Text(_) => {
                    self.emitter().to_next_register(&mut expression);
                    expression = self.call(&expression)?;
                }
                _ => return Ok(expression),
            }
        }
    }

    /// `[key]`.
    fn bracketed(&mut self) -> Result<Expression> {
        self.advance()?;
        let mut key = self.expression()?;
        self.emitter().to_value(&mut key);
        self.expect(Token::Sign(b']'))?;
        Ok(key)
    }

    /// The arguments of a call to the function in a register.
    fn call(&mut self, function: &Expression) -> Result<Expression> {
        let line = self.lexer.line;
        let mut last = None;
        match self.lexer.token {
            Token::Sign(b'(') => {
                if line != self.lexer.last_line {
                    let message = "ambiguous syntax (function call x new statement)";
                    return Err(self.lexer.error(message));
                }
                self.advance()?;
                if self.lexer.token != Token::Sign(b')') {
                    last = Some(self.expressions()?.1);
                }
                self.expect_closing(Token::Sign(b')'), Token::Sign(b'('), line)?;
            }
            Token::Sign(b'{') => last = Some(self.table()?),
            Token::Text(text) => {
                last = Some(ExpressionKind::Constant(self.emitter().string(text)).into());
                self.advance()?;
            }
            _ => return Err(self.lexer.error("function arguments expected")),
        }
        let ExpressionKind::Register(function) = function.kind else {
            unreachable!("the function is in a register");
        };
        let emitter = self.emitter();
        let arguments = match &mut last {
            Some(last) if last.is_multiple() => {
                emitter.set_results(last, ALL);
                ALL
            }
            last => {
                if let Some(last) = last {
                    emitter.to_next_register(last);
                }
                (emitter.free - usize::from(function) - 1) as u16
            }
        };
        let call = emitter.emit(Op::Call {
            function,
            arguments,
            results: 1,
        });
        emitter.fix_line(line);
        // The first result takes the function's place.
        emitter.free = usize::from(function) + 1;
        Ok(ExpressionKind::Call(call).into())
    }

    /// Expressions with commas between them. All but the last are in registers. Returns how many there are.
    pub(super) fn expressions(&mut self) -> Result<(usize, Expression)> {
        let mut count = 1;
        let mut last = self.expression()?;
        while self.accept(Token::Sign(b','))? {
            self.emitter().to_next_register(&mut last);
            last = self.expression()?;
            count += 1;
        }
        Ok((count, last))
    }

    fn table(&mut self) -> Result<Expression> {
        let line = self.lexer.line;
        let emitter = self.emitter();
        let mut table: Expression =
            ExpressionKind::Result(emitter.emit(Op::Table { to: 0 })).into();
        emitter.to_next_register(&mut table);
        let register = (emitter.free - 1) as u8;
        // Items that wait in registers, the last item, and how many were set.
        let (mut waiting, mut item, mut set) = (0, None, 0);
        self.expect(Token::Sign(b'{'))?;
        while self.lexer.token != Token::Sign(b'}') {
            if let Some(mut item) = item.take() {
                self.emitter().to_next_register(&mut item);
                if waiting == ITEMS_AT_ONCE {
                    self.set_items(register, waiting as u16, set);
                    set += waiting;
                    waiting = 0;
                }
            }
            let is_named = match self.lexer.token {
                Token::Name(_) => self.lexer.look_ahead()? == Token::Sign(b'='),
                token => token == Token::Sign(b'['),
            };
            if is_named {
                self.named_item(register)?;
            } else {
                item = Some(self.expression()?);
                waiting += 1;
            }
            if !self.accept(Token::Sign(b','))? && !self.accept(Token::Sign(b';'))? {
                break;
            }
        }
        self.expect_closing(Token::Sign(b'}'), Token::Sign(b'{'), line)?;
        if let Some(mut item) = item {
            let count = if item.is_multiple() {
                self.emitter().set_results(&item, ALL);
                ALL
            } else {
                self.emitter().to_next_register(&mut item);
                waiting as u16
            };
            self.set_items(register, count, set);
        } else if waiting > 0 {
            self.set_items(register, waiting as u16, set);
        }
        Ok(table)
    }

    fn set_items(&mut self, table: u8, count: u16, set: usize) {
        let from = set as u32 + 1;
        self.emitter().emit(Op::SetItems { table, count, from });
        self.emitter().free = usize::from(table) + 1;
    }

    /// `name = value` or `[key] = value`.
    fn named_item(&mut self, table: u8) -> Result<()> {
        let free = self.emitter().free;
        let mut key = if let Token::Name(name) = self.lexer.token {
            self.advance()?;
            ExpressionKind::Constant(self.emitter().string(name)).into()
        } else {
            self.bracketed()?
        };
        self.expect(Token::Sign(b'='))?;
        let key = self.emitter().operand(&mut key);
        let mut value = self.expression()?;
        let value = self.emitter().operand(&mut value);
        self.emitter().emit(Op::Set { table, key, value });
        self.emitter().free = free;
        Ok(())
    }

    /// The parameters and the body of a function. A method has the parameter `self`.
    pub(super) fn function_body(&mut self, is_method: bool, line: u32) -> Result<Expression> {
        self.functions
            .push(super::parser::Function::new(Emitter::new()));
        self.emitter().line = line;
        self.expect(Token::Sign(b'('))?;
        if is_method {
            let name = self.lexer.strings.pin(b"self");
            self.declare(name)?;
        }
        while self.lexer.token != Token::Sign(b')') {
            match self.lexer.token {
                Token::Name(name) => {
                    self.advance()?;
                    self.declare(name)?;
                }
                Token::Dots => {
                    self.advance()?;
                    self.emitter().takes_varargs = true;
                    break;
                }
                _ => return Err(self.lexer.error("<name> or '...' expected")),
            }
            if !self.accept(Token::Sign(b','))? {
                break;
            }
        }
        let parameters = self.emitter().locals.len();
        self.activate(parameters);
        self.emitter().reserve(parameters);
        if self.emitter().takes_varargs {
            let name = self.lexer.strings.pin(b"arg");
            self.declare(name)?;
            self.activate(1);
            self.emitter().reserve(1);
            let to = parameters as u8;
            self.emitter().emit(Op::VarargTable { to });
        }
        self.expect(Token::Sign(b')'))?;
        self.block_until_end()?;
        self.expect_closing(Token::EndBlock, Token::Function, line)?;
        let prototype = self.close_function(parameters as u8)?;
        let emitter = self.emitter();
        let place = emitter.functions.len();
        emitter.functions.push(Rc::new(prototype));
        let function = emitter.emit(Op::Function {
            to: 0,
            prototype: place as u16,
        });
        Ok(ExpressionKind::Result(function).into())
    }

    /// Where a variable is: in a register, in a function around this one, or global.
    pub(super) fn variable(&mut self, name: StringId) -> Expression {
        let last = self.functions.len() - 1;
        if self.is_local(name)
            && let Some(place) = self.find_variable(last, name)
        {
            return place.into();
        }
        ExpressionKind::Global(self.emitter().string(name)).into()
    }
}
