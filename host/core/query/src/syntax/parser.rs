//! The grammar, by recursive descent. Operators bind as in PostgreSQL.

use super::tokens::{Token, tokens};
use super::{Call, Case, Expr, Form, Item, Name, Select, Source, Term};
use crate::problem::{Place, Problem};
use crate::program::{Comparison, Operator};

/// How deeply parentheses and subqueries may be nested.
const DEPTH_MAX: usize = 24;

/// Words that are names only in double quotes, or after a dot or `AS`.
const RESERVED: &str = "and as asc between case desc distinct else end exists false from group having in is join like limit not null offset on or order select then true when where";

/// Further words that can follow a table or an item, and so are no alias.
const FOLLOWING: &str = "ilike inner left";

/// SQL that declared queries lack, with what to do instead.
const REFUSED: &[(&str, &str)] = &[
    (
        "union intersect except",
        "run two queries, or join their conditions with OR or AND",
    ),
    ("with", "write a subquery, or run two queries"),
    ("distinct", "use GROUP BY"),
    ("right", "swap the tables, and use LEFT JOIN"),
    (
        "full",
        "run a LEFT JOIN, and a second query with NOT EXISTS for the other table's remaining rows",
    ),
    ("outer", "write LEFT JOIN"),
    ("cross natural using", "write JOIN … ON"),
    (
        "lateral",
        "write `array(select …)` or a subquery among the selected fields",
    ),
    ("over window", "compute it in a subquery"),
    ("filter", "write `sum(case when … then 1 else 0 end)`"),
    (
        "cast",
        "a literal takes the type of the other side, and a number that of its field",
    ),
    (
        "collate",
        "text sorts by its bytes; `lower(…)` ignores case",
    ),
    ("glob regexp similar", "LIKE knows `%` and `_`"),
    ("match", "write `value = ANY(list)`"),
    ("fetch", "use LIMIT and OFFSET"),
    (
        "for",
        "commands run one after another, so they need no locks",
    ),
    (
        "interval current_date current_timestamp",
        "compute the time in the command, and pass it as an argument",
    ),
    (
        "insert update delete",
        "change rows through the table's methods",
    ),
];

type Parsed<T> = Result<T, Problem>;

pub(crate) fn parse(sql: &str) -> Parsed<Select> {
    let mut parser = Parser {
        tokens: tokens(sql)?,
        next: 0,
        depth: 0,
    };
    let select = parser.select()?;
    parser.take_symbol(";");
    match parser.peek(0) {
        Token::End => Ok(select),
        _ => parser.unexpected("the end of the query"),
    }
}

fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|it| it.eq_ignore_ascii_case(word))
}

fn refusal(word: &str) -> Option<String> {
    let (_, advice) = REFUSED.iter().find(|(words, _)| is_among(word, words))?;
    Some(format!(
        "{} is not supported; {advice}",
        word.to_ascii_uppercase()
    ))
}

struct Parser {
    tokens: Vec<(Token, Place)>,
    next: usize,
    depth: usize,
}

impl Parser {
    fn peek(&self, ahead: usize) -> &Token {
        self.tokens
            .get(self.next + ahead)
            .map_or(&Token::End, |it| &it.0)
    }

    fn here(&self) -> Place {
        self.tokens[self.next].1
    }

    /// A node from `start` to the last token that was taken.
    fn node(&self, start: Place, form: Form) -> Expr {
        Expr {
            form,
            at: start.through(self.tokens[self.next - 1].1),
        }
    }

    fn is_word(&self, ahead: usize, word: &str) -> bool {
        matches!(self.peek(ahead), Token::Word(it) if it.eq_ignore_ascii_case(word))
    }

    fn is_symbol(&self, ahead: usize, symbol: &str) -> bool {
        matches!(self.peek(ahead), Token::Symbol(it) if *it == symbol)
    }

    fn take_word(&mut self, word: &str) -> bool {
        let is_next = self.is_word(0, word);
        self.next += usize::from(is_next);
        is_next
    }

    fn take_symbol(&mut self, symbol: &str) -> bool {
        let is_next = self.is_symbol(0, symbol);
        self.next += usize::from(is_next);
        is_next
    }

    fn take_one_of<T: Copy>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices
            .iter()
            .find(|(symbol, _)| self.take_symbol(symbol))
            .map(|it| it.1)
    }

    fn word(&mut self, word: &str) -> Parsed<()> {
        if self.take_word(word) {
            Ok(())
        } else {
            self.unexpected(&word.to_ascii_uppercase())
        }
    }

    fn symbol(&mut self, symbol: &str) -> Parsed<()> {
        if self.take_symbol(symbol) {
            Ok(())
        } else {
            self.unexpected(&format!("`{symbol}`"))
        }
    }

    fn unexpected<T>(&self, expected: &str) -> Parsed<T> {
        let found = match self.peek(0) {
            Token::Word(word) => match refusal(word) {
                Some(message) => return self.here().fail(message),
                None => format!("`{word}`"),
            },
            Token::Quoted(name) => format!("\"{name}\""),
            Token::Text(_) => "a text".into(),
            Token::Number(number) => number.clone(),
            Token::Argument(name) => format!("`:{name}`"),
            Token::Symbol(symbol) => format!("`{symbol}`"),
            Token::End => "the end".into(),
        };
        self.here()
            .fail(format!("expected {expected}, but found {found}"))
    }

    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth == DEPTH_MAX {
            return self
                .here()
                .fail(format!("it is nested more than {DEPTH_MAX} deep"));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn list<T>(&mut self, item: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take_symbol(",") {
            if self.is_word(0, "from") {
                return self.tokens[self.next - 1].1.fail("remove this comma");
            }
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Any word, or a name in quotes.
    fn any_name(&mut self) -> Parsed<Name> {
        let (Token::Word(text) | Token::Quoted(text)) = self.peek(0) else {
            return self.unexpected("a name");
        };
        let name = Name {
            text: text.clone(),
            at: self.here(),
        };
        self.next += 1;
        Ok(name)
    }

    fn name(&mut self, expected: &str) -> Parsed<Name> {
        match self.peek(0) {
            Token::Word(word) if is_among(word, RESERVED) && refusal(word).is_none() => {
                self.here().fail(format!("expected {expected}, but found the keyword `{word}`; if it is a name, write \"{word}\""))
            }
            Token::Word(word) if is_among(word, RESERVED) => self.unexpected(expected),
            Token::Word(_) | Token::Quoted(_) => self.any_name(),
            _ => self.unexpected(expected),
        }
    }

    fn alias(&mut self) -> Parsed<Option<Name>> {
        let is_bare = match self.peek(0) {
            Token::Word(word) => {
                !is_among(word, RESERVED) && !is_among(word, FOLLOWING) && refusal(word).is_none()
            }
            token => matches!(token, Token::Quoted(_)),
        };
        (is_bare || self.take_word("as"))
            .then(|| self.any_name())
            .transpose()
    }

    /// The expression after a keyword, if that comes next.
    fn after(&mut self, word: &str) -> Parsed<Option<Expr>> {
        self.take_word(word).then(|| self.expression()).transpose()
    }

    fn select(&mut self) -> Parsed<Select> {
        let mut select = Select {
            at: self.here(),
            ..Select::default()
        };
        self.word("select")?;
        select.items = self.list(Self::item)?;
        if self.take_word("from") {
            select.from = self.sources()?;
        }
        select.filter = self.after("where")?;
        if self.take_word("group") {
            self.word("by")?;
            select.group_by = self.list(Self::expression)?;
        }
        select.having = self.after("having")?;
        if self.take_word("order") {
            self.word("by")?;
            select.order_by = self.list(Self::term)?;
        }
        select.limit = self.after("limit")?;
        if select.limit.is_some() && self.is_symbol(0, ",") {
            return self.here().fail("write `LIMIT count OFFSET skipped`");
        }
        select.offset = self.after("offset")?;
        if select.limit.is_none() {
            select.limit = self.after("limit")?;
        }
        Ok(select)
    }

    /// A `SELECT` in parentheses.
    fn subquery(&mut self) -> Parsed<Box<Select>> {
        self.symbol("(")?;
        let select = self.nested(Self::select)?;
        self.symbol(")")?;
        Ok(Box::new(select))
    }

    fn item(&mut self) -> Parsed<Item> {
        let start = self.here();
        if self.take_symbol("*") {
            return Ok(Item::All(None, start));
        }
        if self.is_symbol(1, ".") && self.is_symbol(2, "*") {
            let table = self.name("a table")?;
            self.next += 2;
            return Ok(Item::All(
                Some(table),
                start.through(self.tokens[self.next - 1].1),
            ));
        }
        Ok(Item::One(self.expression()?, self.alias()?))
    }

    fn sources(&mut self) -> Parsed<Vec<Source>> {
        let mut sources = vec![self.source()?];
        loop {
            if self.take_symbol(",") {
                sources.push(self.source()?);
                continue;
            }
            let is_left = self.take_word("left");
            if is_left {
                self.take_word("outer");
            } else if !self.take_word("inner") && !self.is_word(0, "join") {
                return Ok(sources);
            }
            self.word("join")?;
            let source = self.source()?;
            self.word("on")?;
            sources.push(Source {
                is_left,
                on: Some(self.expression()?),
                ..source
            });
        }
    }

    fn source(&mut self) -> Parsed<Source> {
        if self.is_word(0, "lateral") {
            return self.unexpected("a table");
        } else if self.is_symbol(0, "(") || self.is_symbol(1, "(") {
            return self
                .here()
                .fail("a subquery or function in FROM is not supported; use a join, IN or EXISTS");
        } else if self.is_symbol(1, ".") {
            return self.here().fail(
                "a query reads only the tables of its own plugin; write the table's name alone",
            );
        } else if self.is_symbol(1, "-") {
            return self.here().fail("put a name with a dash in double quotes");
        }
        Ok(Source {
            table: self.name("a table")?,
            alias: self.alias()?,
            is_left: false,
            on: None,
        })
    }

    fn term(&mut self) -> Parsed<Term> {
        let expr = self.expression()?;
        let is_descending = !self.take_word("asc") && self.take_word("desc");
        let mut nulls_first = None;
        if self.take_word("nulls") {
            nulls_first = Some(self.take_word("first"));
            if nulls_first == Some(false) {
                self.word("last")?;
            }
        }
        Ok(Term {
            expr,
            is_descending,
            nulls_first,
        })
    }

    fn expression(&mut self) -> Parsed<Expr> {
        self.nested(|parser| {
            parser.joined("or", Form::Or, |parser| {
                parser.joined("and", Form::And, Self::negation)
            })
        })
    }

    fn joined(
        &mut self,
        word: &str,
        form: fn(Vec<Expr>) -> Form,
        operand: fn(&mut Self) -> Parsed<Expr>,
    ) -> Parsed<Expr> {
        let (start, first) = (self.here(), operand(self)?);
        if !self.is_word(0, word) {
            return Ok(first);
        }
        let mut operands = vec![first];
        while self.take_word(word) {
            operands.push(operand(self)?);
        }
        Ok(self.node(start, form(operands)))
    }

    fn negation(&mut self) -> Parsed<Expr> {
        let start = self.here();
        if !self.take_word("not") {
            return self.predicate();
        }
        let operand = self.nested(Self::negation)?;
        Ok(self.node(start, Form::Not(operand.into())))
    }

    /// At most one comparison. PostgreSQL and SQLite read a chain of them differently.
    fn predicate(&mut self) -> Parsed<Expr> {
        use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, Unequal};
        let (start, left) = (self.here(), self.concatenation()?);
        let comparisons = [
            ("=", Equal),
            ("<>", Unequal),
            ("!=", Unequal),
            ("<", Less),
            ("<=", LessOrEqual),
            (">", Greater),
            (">=", GreaterOrEqual),
        ];
        if let Some(comparison) = self.take_one_of(&comparisons) {
            let form = self.compared(left, comparison)?;
            return Ok(self.node(start, form));
        }
        let is_test = self.take_word("is");
        let is_negated = self.take_word("not");
        let form = if is_test {
            if !self.take_word("null") {
                return self
                    .here()
                    .fail("IS supports only NULL and NOT NULL; use `=` or `<>`, which are never true for NULL, and add `or … is null` if you need those rows");
            }
            Form::IsNull(left.into())
        } else if self.take_word("between") {
            let low = self.concatenation()?;
            self.word("and")?;
            Form::Between([left, low, self.concatenation()?].into())
        } else if self.take_word("like") || self.take_word("ilike") {
            Form::Like([left, self.concatenation()?].into(), self.escape()?)
        } else if self.take_word("in") {
            self.candidates(left)?
        } else if is_negated {
            return self.unexpected("IN, LIKE or BETWEEN");
        } else {
            return Ok(left);
        };
        let test = self.node(start, form);
        Ok(if is_negated {
            self.node(start, Form::Not(test.into()))
        } else {
            test
        })
    }

    /// It is no letter, because the pattern's case is ignored.
    fn escape(&mut self) -> Parsed<Option<u8>> {
        if !self.take_word("escape") {
            return Ok(None);
        }
        let Expr { form, at, .. } = self.concatenation()?;
        match form {
            Form::Text(text)
                if let [sign] = *text.as_bytes()
                    && sign.is_ascii_punctuation()
                    && !b"%_".contains(&sign) =>
            {
                Ok(Some(sign))
            }
            _ => at.fail(r"ESCAPE takes one punctuation mark in quotes, such as '\' or '!'"),
        }
    }

    fn compared(&mut self, left: Expr, comparison: Comparison) -> Parsed<Form> {
        if !self.is_symbol(1, "(")
            || !["any", "all", "some"]
                .iter()
                .any(|word| self.is_word(0, word))
        {
            return Ok(Form::Compare(
                comparison,
                [left, self.concatenation()?].into(),
            ));
        }
        if comparison != Comparison::Equal || !self.is_word(0, "any") || self.is_word(2, "select") {
            return self.here().fail(
                "of ANY, SOME and ALL, only `= ANY(list)` is supported; use NOT, IN or EXISTS",
            );
        }
        self.next += 2;
        let list = self.expression()?;
        self.symbol(")")?;
        Ok(Form::InList([left, list].into()))
    }

    fn candidates(&mut self, left: Expr) -> Parsed<Form> {
        if self.is_word(1, "select") {
            return Ok(Form::InSelect(left.into(), self.subquery()?));
        }
        if !self.take_symbol("(") {
            return self.here().fail("IN needs values or a subquery in parentheses; for a list, write `value = ANY(list)`");
        }
        let mut values = vec![left];
        values.extend(self.list(Self::expression)?);
        self.symbol(")")?;
        Ok(Form::InValues(values))
    }

    fn concatenation(&mut self) -> Parsed<Expr> {
        let (start, mut left) = (self.here(), self.sum()?);
        while self.take_symbol("||") {
            let form = Form::Concat([left, self.sum()?].into());
            left = self.node(start, form);
        }
        Ok(left)
    }

    fn sum(&mut self) -> Parsed<Expr> {
        self.arithmetic(
            &[("+", Operator::Add), ("-", Operator::Subtract)],
            |parser| {
                let operators = [
                    ("*", Operator::Multiply),
                    ("/", Operator::Divide),
                    ("%", Operator::Remainder),
                ];
                parser.arithmetic(&operators, Self::signed)
            },
        )
    }

    fn arithmetic(
        &mut self,
        operators: &[(&str, Operator)],
        operand: fn(&mut Self) -> Parsed<Expr>,
    ) -> Parsed<Expr> {
        let (start, mut left) = (self.here(), operand(self)?);
        while let Some(operator) = self.take_one_of(operators) {
            let form = Form::Arithmetic(operator, [left, operand(self)?].into());
            left = self.node(start, form);
        }
        Ok(left)
    }

    fn signed(&mut self) -> Parsed<Expr> {
        let start = self.here();
        if !self.take_symbol("-") {
            return self.primary();
        }
        let form = match self.nested(Self::signed)? {
            Expr {
                form: Form::Number(digits),
                ..
            } if !digits.starts_with('-') => Form::Number(format!("-{digits}")),
            operand => Form::Negate(operand.into()),
        };
        Ok(self.node(start, form))
    }

    fn primary(&mut self) -> Parsed<Expr> {
        let start = self.here();
        let literal = match self.peek(0) {
            Token::Number(digits) => Some(Form::Number(digits.clone())),
            Token::Text(text) => Some(Form::Text(text.clone())),
            Token::Argument(name) => Some(Form::Argument(Name {
                text: name.clone(),
                at: start,
            })),
            _ if self.is_word(0, "null") => Some(Form::Null),
            _ if self.is_word(0, "true") || self.is_word(0, "false") => {
                Some(Form::Bool(self.is_word(0, "true")))
            }
            _ => None,
        };
        let form = if let Some(form) = literal {
            self.next += 1;
            form
        } else if self.is_symbol(0, "(") && self.is_word(1, "select") {
            Form::Subquery(self.subquery()?)
        } else if self.take_symbol("(") {
            let inner = self.expression()?;
            if self.is_symbol(0, ",") {
                return start.fail("row values such as `(a, b)` are not supported; for pages, declare a paged query");
            }
            self.symbol(")")?;
            inner.form
        } else if self.take_word("exists") {
            Form::Exists(self.subquery()?)
        } else if self.is_symbol(1, "(") && self.take_word("array") {
            Form::Array(self.subquery()?)
        } else if self.take_word("case") {
            self.case()?
        } else {
            self.column_or_call()?
        };
        Ok(self.node(start, form))
    }

    fn case(&mut self) -> Parsed<Form> {
        let operand = (!self.is_word(0, "when"))
            .then(|| self.expression())
            .transpose()?;
        let mut branches = Vec::new();
        while branches.is_empty() || self.is_word(0, "when") {
            self.word("when")?;
            let condition = self.expression()?;
            self.word("then")?;
            branches.push([condition, self.expression()?]);
        }
        let otherwise = self.after("else")?;
        self.word("end")?;
        Ok(Form::Case(Box::new(Case {
            operand,
            branches,
            otherwise,
        })))
    }

    fn column_or_call(&mut self) -> Parsed<Form> {
        let is_typed_literal =
            self.is_word(0, "interval") && matches!(self.peek(1), Token::Text(_));
        let is_clock = self.is_word(0, "current_date") || self.is_word(0, "current_timestamp");
        if is_typed_literal || is_clock || self.is_word(0, "cast") && self.is_symbol(1, "(") {
            return self.unexpected("a value");
        }
        let name = self.name("a value")?;
        if self.take_symbol(".") {
            let field = self.any_name()?;
            if self.is_symbol(0, ".") {
                return field
                    .at
                    .fail("fields inside a field are not supported; select the whole field");
            }
            return Ok(Form::Column(Some(name), field));
        }
        if !self.take_symbol("(") {
            return Ok(Form::Column(None, name));
        }
        let is_distinct = self.take_word("distinct");
        let has_none = self.is_symbol(0, ")") && !name.text.eq_ignore_ascii_case("count")
            || !is_distinct && self.take_symbol("*");
        let arguments = if has_none {
            Vec::new()
        } else {
            self.list(Self::expression)?
        };
        // Such as `extract(month from …)`, which has words between its arguments.
        if name.text.eq_ignore_ascii_case("extract") {
            return name.at.fail(
                "`extract` is not supported; to group by a period, write `date_trunc('month', …)`",
            );
        }
        if ["substring", "trim", "position", "overlay"]
            .iter()
            .any(|it| name.text.eq_ignore_ascii_case(it))
        {
            return name.at.fail(format!("the function `{}` is not supported; compute the value in the command, and store it in a field", name.text));
        }
        self.symbol(")")?;
        Ok(Form::Call(Call {
            name,
            arguments,
            is_distinct,
        }))
    }
}
