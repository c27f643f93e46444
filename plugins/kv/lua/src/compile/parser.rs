//! Compiles statements.

use std::rc::Rc;

use super::code::{ALL, Capture, LocalName, Op, Prototype};
use super::emit::{Emitter, Expression, ExpressionKind, NONE};
use super::lexer::{Lexer, Token};
use crate::strings::Strings;
use crate::value::StringId;

/// How deep statements and expressions can be nested.
const LEVELS_MAX: u32 = 200;
const LOCALS_MAX: usize = 200;
const UPVALUES_MAX: usize = 60;

pub(super) type Result<T, E = String> = std::result::Result<T, E>;

pub(super) struct Parser<'a> {
    pub(super) lexer: Lexer<'a>,
    chunk: Rc<str>,
    /// The function that is compiled, behind those around it.
    pub(super) functions: Vec<Function>,
    /// How many local variables that can be used now have a name, by the name's id: most names are global.
    uses: Vec<u16>,
    levels: u32,
}

pub(super) struct Function {
    emitter: Emitter,
    blocks: Vec<Block>,
}

impl Function {
    pub(super) fn new(emitter: Emitter) -> Self {
        Self {
            emitter,
            blocks: Vec::new(),
        }
    }
}

struct Block {
    /// How many local variables there were before it.
    locals: usize,
    is_loop: bool,
    /// Jumps that leave the loop.
    breaks: u32,
    /// Whether a function inside uses a local variable of this block.
    is_captured: bool,
}

impl<'a> Parser<'a> {
    /// `levels` of the limit are taken by calls that are under way, because both use the same stack.
    pub(super) fn new(
        text: &'a [u8],
        chunk: &'a str,
        strings: &'a mut Strings,
        levels: u32,
    ) -> Self {
        Self {
            lexer: Lexer::new(text, chunk, strings),
            chunk: chunk.into(),
            functions: Vec::new(),
            uses: Vec::new(),
            levels,
        }
    }

    /// Compiles the whole text.
    pub(super) fn chunk(mut self) -> Result<Prototype> {
        self.functions.push(Function::new(Emitter::new()));
        self.emitter().takes_varargs = true;
        self.advance()?;
        self.block_until_end()?;
        if self.lexer.token != Token::End {
            return Err(self.lexer.error("'<eof>' expected"));
        }
        self.close_function(0)
    }

    pub(super) fn emitter(&mut self) -> &mut Emitter {
        &mut self.function().emitter
    }

    fn function(&mut self) -> &mut Function {
        self.functions.last_mut().expect("a function is compiled")
    }

    pub(super) fn advance(&mut self) -> Result<()> {
        self.lexer.advance()?;
        let line = self.lexer.last_line;
        self.emitter().line = line;
        Ok(())
    }

    pub(super) fn accept(&mut self, token: Token) -> Result<bool> {
        let accepted = self.lexer.token == token;
        if accepted {
            self.advance()?;
        }
        Ok(accepted)
    }

    pub(super) fn expect(&mut self, token: Token) -> Result<()> {
        if self.accept(token)? {
            return Ok(());
        }
        Err(self.lexer.error(&format!("'{}' expected", token.text())))
    }

    /// Expects the end of what began with `opening` in a line.
    pub(super) fn expect_closing(&mut self, token: Token, opening: Token, line: u32) -> Result<()> {
        if self.lexer.token == token || line == self.lexer.line {
            return self.expect(token);
        }
        let (token, opening) = (token.text(), opening.text());
        let message = format!("'{token}' expected (to close '{opening}' at line {line})");
        Err(self.lexer.error(&message))
    }

    pub(super) fn name(&mut self) -> Result<StringId> {
        let Token::Name(name) = self.lexer.token else {
            return Err(self.lexer.error("'<name>' expected"));
        };
        self.advance()?;
        Ok(name)
    }

    pub(super) fn enter(&mut self) -> Result<()> {
        self.levels += 1;
        if self.levels > LEVELS_MAX {
            return Err(self.lexer.plain_error("chunk has too many syntax levels"));
        }
        Ok(())
    }

    pub(super) fn leave(&mut self) {
        self.levels -= 1;
    }

    /// Ends the function that is compiled.
    pub(super) fn close_function(&mut self, parameters: u8) -> Result<Prototype> {
        self.emitter().emit(Op::Return { first: 0, count: 0 });
        self.end_locals(0);
        let function = self.functions.pop().expect("a function is compiled");
        if function.emitter.is_too_complex {
            return Err(self.lexer.plain_error("function or expression too complex"));
        }
        Ok(function.emitter.finish(parameters, Rc::clone(&self.chunk)))
    }

    /// Adds a local variable, which can be used after [`Parser::activate`].
    pub(super) fn declare(&mut self, name: StringId) -> Result<()> {
        let emitter = self.emitter();
        let waiting = emitter
            .locals
            .iter()
            .rev()
            .take_while(|local| local.end == NONE && local.start == NONE);
        if emitter.active.len() + waiting.count() >= LOCALS_MAX {
            let what = if self.functions.len() == 1 {
                "main function"
            } else {
                "function"
            };
            let message = format!("{what} has more than {LOCALS_MAX} local variables");
            return Err(self.lexer.plain_error(&message));
        }
        emitter.locals.push(LocalName {
            name,
            register: 0,
            start: NONE,
            end: NONE,
        });
        Ok(())
    }

    /// Begins the last declared local variables.
    pub(super) fn activate(&mut self, count: usize) {
        let Self {
            functions, uses, ..
        } = self;
        let emitter = &mut functions
            .last_mut()
            .expect("a function is compiled")
            .emitter;
        let here = emitter.here();
        for place in emitter.locals.len() - count..emitter.locals.len() {
            let register = emitter.active.len() as u8;
            let local = &mut emitter.locals[place];
            (local.register, local.start) = (register, here);
            let name = local.name.0 as usize;
            if uses.len() <= name {
                uses.resize(name + 64, 0);
            }
            uses[name] += 1;
            emitter.active.push(place);
        }
    }

    fn end_locals(&mut self, keep: usize) {
        let Self {
            functions, uses, ..
        } = self;
        let emitter = &mut functions
            .last_mut()
            .expect("a function is compiled")
            .emitter;
        let here = emitter.here();
        for place in emitter.active.split_off(keep) {
            let local = &mut emitter.locals[place];
            local.end = here;
            uses[local.name.0 as usize] -= 1;
        }
    }

    /// Whether a name is that of a local variable, here or in a function around this one.
    pub(super) fn is_local(&self, name: StringId) -> bool {
        self.uses.get(name.0 as usize).is_some_and(|uses| *uses > 0)
    }

    /// Where a function finds a variable that is not global.
    pub(super) fn find_variable(
        &mut self,
        function: usize,
        name: StringId,
    ) -> Option<ExpressionKind> {
        let emitter = &self.functions[function].emitter;
        let named = |place: &usize| emitter.locals[*place].name == name;
        if let Some(register) = emitter.active.iter().rposition(named) {
            return Some(ExpressionKind::Local(register as u8));
        }
        let captures = &emitter.captures;
        if let Some(upvalue) = captures.iter().position(|capture| capture.name == name) {
            return Some(ExpressionKind::Upvalue(upvalue as u8));
        }
        let outer = function.checked_sub(1)?;
        let (is_local, place) = match self.find_variable(outer, name)? {
            ExpressionKind::Local(register) => {
                let blocks = &mut self.functions[outer].blocks;
                let mut around = blocks.iter_mut().rev();
                if let Some(block) = around.find(|block| block.locals <= usize::from(register)) {
                    block.is_captured = true;
                }
                (true, register)
            }
            ExpressionKind::Upvalue(upvalue) => (false, upvalue),
            _ => unreachable!("global variables are not found"),
        };
        let emitter = &mut self.functions[function].emitter;
        emitter.is_too_complex |= emitter.captures.len() >= UPVALUES_MAX;
        emitter.captures.push(Capture {
            name,
            is_local,
            place,
        });
        Some(ExpressionKind::Upvalue((emitter.captures.len() - 1) as u8))
    }

    fn begin_block(&mut self, is_loop: bool) {
        let locals = self.emitter().active.len();
        self.function().blocks.push(Block {
            locals,
            is_loop,
            breaks: NONE,
            is_captured: false,
        });
    }

    fn end_block(&mut self) {
        let block = self.function().blocks.pop().expect("a block is open");
        self.end_locals(block.locals);
        let emitter = self.emitter();
        if block.is_captured {
            emitter.emit(Op::Close {
                first: block.locals as u8,
            });
        }
        emitter.free = block.locals;
        emitter.land_here(block.breaks);
    }

    /// Statements until the end of a block, which stays the next token.
    pub(super) fn block_until_end(&mut self) -> Result<()> {
        self.enter()?;
        loop {
            match self.lexer.token {
                Token::End | Token::EndBlock | Token::Else | Token::ElseIf | Token::Until => break,
                _ => {}
            }
            let is_last = self.statement()?;
            self.accept(Token::Sign(b';'))?;
            let emitter = self.emitter();
            emitter.free = emitter.active.len();
            if is_last {
                break;
            }
        }
        self.leave();
        Ok(())
    }

    fn block(&mut self) -> Result<()> {
        self.begin_block(false);
        self.block_until_end()?;
        self.end_block();
        Ok(())
    }

    /// Compiles a statement. Returns whether it has to be the last of its block.
    fn statement(&mut self) -> Result<bool> {
        let line = self.lexer.line;
        match self.lexer.token {
            Token::If => self.if_statement(line)?,
            Token::While => self.while_statement(line)?,
            Token::Do => {
                self.advance()?;
                self.block()?;
                self.expect_closing(Token::EndBlock, Token::Do, line)?;
            }
            Token::For => self.for_statement(line)?,
            Token::Repeat => self.repeat_statement(line)?,
            Token::Function => self.function_statement(line)?,
            Token::Local => {
                self.advance()?;
                if self.accept(Token::Function)? {
                    self.local_function(line)?;
                } else {
                    self.local_statement()?;
                }
            }
            Token::Return => {
                self.return_statement()?;
                return Ok(true);
            }
            Token::Break => {
                self.advance()?;
                self.break_statement()?;
                return Ok(true);
            }
            _ => self.expression_statement()?,
        }
        Ok(false)
    }

    fn if_statement(&mut self, line: u32) -> Result<()> {
        let mut ends = NONE;
        let mut otherwise = self.condition_and_block()?;
        loop {
            match self.lexer.token {
                Token::ElseIf => {
                    self.leave_branch(&mut ends, otherwise);
                    otherwise = self.condition_and_block()?;
                }
                Token::Else => {
                    self.leave_branch(&mut ends, otherwise);
                    otherwise = NONE;
                    self.advance()?;
                    self.block()?;
                    break;
                }
                _ => break,
            }
        }
        self.emitter().land_here(otherwise);
        self.emitter().land_here(ends);
        self.expect_closing(Token::EndBlock, Token::If, line)
    }

    /// Jumps from a branch to the end, and leads the jumps around it to the next branch.
    fn leave_branch(&mut self, ends: &mut u32, otherwise: u32) {
        let emitter = self.emitter();
        let end = emitter.jump();
        emitter.join(ends, end);
        emitter.land_here(otherwise);
    }

    /// `if condition then block`. Returns the jumps that are taken if the condition is false.
    fn condition_and_block(&mut self) -> Result<u32> {
        self.advance()?;
        let otherwise = self.condition()?;
        self.expect(Token::Then)?;
        self.block()?;
        Ok(otherwise)
    }

    fn condition(&mut self) -> Result<u32> {
        let mut condition = self.expression()?;
        if matches!(condition.kind, ExpressionKind::Nil) {
            condition.kind = ExpressionKind::False;
        }
        Ok(self.emitter().go_if_true(&mut condition))
    }

    fn while_statement(&mut self, line: u32) -> Result<()> {
        self.advance()?;
        let start = self.emitter().here();
        let exit = self.condition()?;
        self.begin_block(true);
        self.expect(Token::Do)?;
        self.block()?;
        let again = self.emitter().jump();
        self.emitter().land_at(again, start);
        self.expect_closing(Token::EndBlock, Token::While, line)?;
        self.end_block();
        self.emitter().land_here(exit);
        Ok(())
    }

    fn repeat_statement(&mut self, line: u32) -> Result<()> {
        let start = self.emitter().here();
        self.begin_block(true);
        self.begin_block(false);
        self.advance()?;
        self.block_until_end()?;
        self.expect_closing(Token::Until, Token::Repeat, line)?;
        // The condition can use the local variables of the block.
        let again = self.condition()?;
        let is_captured = self
            .function()
            .blocks
            .last()
            .is_some_and(|block| block.is_captured);
        if is_captured {
            // Both ways out of the block have to close its variables.
            self.break_statement()?;
            self.emitter().land_here(again);
            self.end_block();
            let jump = self.emitter().jump();
            self.emitter().land_at(jump, start);
        } else {
            self.end_block();
            self.emitter().land_at(again, start);
        }
        self.end_block();
        Ok(())
    }

    fn for_statement(&mut self, line: u32) -> Result<()> {
        self.begin_block(true);
        self.advance()?;
        let name = self.name()?;
        match self.lexer.token {
            Token::Sign(b'=') => self.numeric_for(name)?,
            Token::Sign(b',') | Token::In => self.generic_for(name)?,
            _ => return Err(self.lexer.error("'=' or 'in' expected")),
        }
        self.expect_closing(Token::EndBlock, Token::For, line)?;
        self.end_block();
        Ok(())
    }

    fn hidden(&mut self, names: [&str; 3]) -> Result<()> {
        for name in names {
            let name = self.lexer.strings.pin(name.as_bytes());
            self.declare(name)?;
        }
        Ok(())
    }

    fn numeric_for(&mut self, name: StringId) -> Result<()> {
        let line = self.lexer.line;
        let first = self.emitter().free as u8;
        self.hidden(["(for index)", "(for limit)", "(for step)"])?;
        self.declare(name)?;
        self.advance()?;
        self.loop_value()?;
        self.expect(Token::Sign(b','))?;
        self.loop_value()?;
        if self.accept(Token::Sign(b','))? {
            self.loop_value()?;
        } else {
            let mut one = ExpressionKind::Number(1.0).into();
            self.emitter().to_next_register(&mut one);
        }
        self.activate_hidden(1);
        self.expect(Token::Do)?;
        let prepare = self.emitter().emit(Op::PrepareFor { first, to: NONE });
        self.loop_body(1)?;
        let emitter = self.emitter();
        let end = emitter.emit(Op::For {
            first,
            to: prepare + 1,
        });
        emitter.fix_line(line);
        emitter.set_target(prepare, end);
        Ok(())
    }

    fn loop_value(&mut self) -> Result<()> {
        let mut value = self.expression()?;
        self.emitter().to_next_register(&mut value);
        Ok(())
    }

    /// Activates the three hidden variables of a loop, but not the `declared` ones behind them.
    fn activate_hidden(&mut self, declared: usize) {
        let emitter = self.emitter();
        let visible = emitter.locals.split_off(emitter.locals.len() - declared);
        self.activate(3);
        self.emitter().locals.extend(visible);
    }

    fn loop_body(&mut self, declared: usize) -> Result<()> {
        self.begin_block(false);
        self.activate(declared);
        self.emitter().reserve(declared);
        self.block()?;
        self.end_block();
        Ok(())
    }

    fn generic_for(&mut self, name: StringId) -> Result<()> {
        let first = self.emitter().free as u8;
        self.hidden(["(for generator)", "(for state)", "(for control)"])?;
        self.declare(name)?;
        let mut declared = 1;
        while self.accept(Token::Sign(b','))? {
            let name = self.name()?;
            self.declare(name)?;
            declared += 1;
        }
        self.expect(Token::In)?;
        let line = self.lexer.line;
        let (count, last) = self.expressions()?;
        self.adjust(3, count, last);
        self.activate_hidden(declared);
        self.expect(Token::Do)?;
        // The call of the iterator needs three registers.
        self.emitter().reserve(3);
        self.emitter().free -= 3;
        let begin = self.emitter().jump();
        let body = self.emitter().here();
        self.loop_body(declared)?;
        let emitter = self.emitter();
        emitter.land_here(begin);
        emitter.emit(Op::CallIterator {
            first,
            results: declared as u8,
        });
        emitter.fix_line(line);
        emitter.emit(Op::ForEach { first, to: body });
        emitter.fix_line(line);
        Ok(())
    }

    /// Makes as many values of expressions as there are variables.
    fn adjust(&mut self, variables: usize, count: usize, mut last: Expression) {
        let emitter = self.emitter();
        if last.is_multiple() {
            let wanted = (variables + 1).saturating_sub(count);
            emitter.set_results(&last, wanted as u16);
            if wanted > 1 {
                emitter.reserve(wanted - 1);
            }
            return;
        }
        emitter.to_next_register(&mut last);
        if let Some(missing @ 1..) = variables.checked_sub(count) {
            let first = emitter.free;
            emitter.reserve(missing);
            emitter.emit(Op::Nil {
                first: first as u8,
                last: (first + missing - 1) as u8,
            });
        }
    }

    fn function_statement(&mut self, line: u32) -> Result<()> {
        self.advance()?;
        let name = self.name()?;
        let mut variable = self.variable(name);
        let mut is_method = false;
        while matches!(self.lexer.token, Token::Sign(b'.' | b':')) && !is_method {
            is_method = self.lexer.token == Token::Sign(b':');
            self.emitter().to_any_register(&mut variable);
            self.advance()?;
            let name = self.name()?;
            let mut key = ExpressionKind::Constant(self.emitter().string(name)).into();
            self.emitter().index(&mut variable, &mut key);
        }
        let mut function = self.function_body(is_method, line)?;
        self.emitter().store(&variable, &mut function);
        self.emitter().fix_line(line);
        Ok(())
    }

    fn local_function(&mut self, line: u32) -> Result<()> {
        let name = self.name()?;
        self.declare(name)?;
        let register = self.emitter().free as u8;
        self.emitter().reserve(1);
        // The function can call itself.
        self.activate(1);
        let mut function = self.function_body(false, line)?;
        self.emitter().to_register(&mut function, register);
        Ok(())
    }

    fn local_statement(&mut self) -> Result<()> {
        let mut variables = 0;
        loop {
            let name = self.name()?;
            self.declare(name)?;
            variables += 1;
            if !self.accept(Token::Sign(b','))? {
                break;
            }
        }
        if self.accept(Token::Sign(b'='))? {
            let (count, last) = self.expressions()?;
            self.adjust(variables, count, last);
        } else {
            let emitter = self.emitter();
            let first = emitter.free;
            emitter.reserve(variables);
            emitter.emit(Op::Nil {
                first: first as u8,
                last: (first + variables - 1) as u8,
            });
        }
        self.activate(variables);
        Ok(())
    }

    fn return_statement(&mut self) -> Result<()> {
        self.advance()?;
        let first = self.emitter().active.len() as u8;
        match self.lexer.token {
            Token::End
            | Token::EndBlock
            | Token::Else
            | Token::ElseIf
            | Token::Until
            | Token::Sign(b';') => {
                self.emitter().emit(Op::Return { first: 0, count: 0 });
                return Ok(());
            }
            _ => {}
        }
        let (count, mut last) = self.expressions()?;
        let emitter = self.emitter();
        if last.is_multiple() {
            emitter.set_results(&last, ALL);
            if let ExpressionKind::Call(call) = last.kind
                && let Op::Call {
                    function,
                    arguments,
                    ..
                } = emitter.code[call as usize]
                && count == 1
            {
                emitter.code[call as usize] = Op::TailCall {
                    function,
                    arguments,
                };
            }
            emitter.emit(Op::Return { first, count: ALL });
        } else if count == 1 {
            let first = emitter.to_any_register(&mut last);
            emitter.emit(Op::Return { first, count: 1 });
        } else {
            emitter.to_next_register(&mut last);
            let count = count as u16;
            emitter.emit(Op::Return { first, count });
        }
        Ok(())
    }

    fn break_statement(&mut self) -> Result<()> {
        let blocks = &self.function().blocks;
        let Some(place) = blocks.iter().rposition(|block| block.is_loop) else {
            return Err(self.lexer.error("no loop to break"));
        };
        let is_captured = blocks[place + 1..].iter().any(|block| block.is_captured);
        let first = blocks[place].locals as u8;
        let mut breaks = blocks[place].breaks;
        let emitter = self.emitter();
        if is_captured {
            emitter.emit(Op::Close { first });
        }
        let jump = emitter.jump();
        emitter.join(&mut breaks, jump);
        self.function().blocks[place].breaks = breaks;
        Ok(())
    }

    /// A call or an assignment.
    fn expression_statement(&mut self) -> Result<()> {
        let first = self.suffixed()?;
        if let ExpressionKind::Call(_) = first.kind {
            self.emitter().set_results(&first, 0);
            return Ok(());
        }
        self.assignment(vec![first])
    }

    fn assignment(&mut self, mut variables: Vec<Expression>) -> Result<()> {
        loop {
            let is_variable = matches!(
                variables[variables.len() - 1].kind,
                ExpressionKind::Local(_)
                    | ExpressionKind::Upvalue(_)
                    | ExpressionKind::Global(_)
                    | ExpressionKind::Indexed { .. }
            );
            if !is_variable {
                return Err(self.lexer.error("syntax error"));
            }
            if !self.accept(Token::Sign(b','))? {
                break;
            }
            let next = self.suffixed()?;
            if let ExpressionKind::Local(register) = next.kind {
                self.keep_old_value(&mut variables, register);
            }
            variables.push(next);
            if variables.len() > LEVELS_MAX as usize {
                return Err(self.lexer.plain_error("too many variables in assignment"));
            }
        }
        self.expect(Token::Sign(b'='))?;
        let (count, mut last) = self.expressions()?;
        if count == variables.len() {
            // The last value needs no register of its own.
            if last.is_multiple() {
                self.emitter().load(&mut last);
            }
            let variable = variables.pop().expect("there is a variable");
            self.emitter().store(&variable, &mut last);
        } else {
            self.adjust(variables.len(), count, last);
            if count > variables.len() {
                self.emitter().free -= count - variables.len();
            }
        }
        while let Some(variable) = variables.pop() {
            let register = (self.emitter().free - 1) as u8;
            let mut value = ExpressionKind::Register(register).into();
            self.emitter().store(&variable, &mut value);
        }
        Ok(())
    }

    /// Copies a local variable that is assigned, if the assignment also uses it as a table or a key.
    fn keep_old_value(&mut self, variables: &mut [Expression], register: u8) {
        use super::code::Operand;
        let emitter = self.emitter();
        let copy = emitter.free as u8;
        let mut is_used = false;
        for variable in variables {
            if let ExpressionKind::Indexed { table, key } = &mut variable.kind {
                if *table == register {
                    (*table, is_used) = (copy, true);
                }
                if key.place() == Ok(register) {
                    (*key, is_used) = (Operand::register(copy), true);
                }
            }
        }
        if is_used {
            emitter.emit(Op::Move {
                to: copy,
                from: register,
            });
            emitter.reserve(1);
        }
    }
}
