//! What the macros do with the feature `planted`.

use std::path::Path;

use proc_macro::{Delimiter, Group, Span, TokenStream, TokenTree};

use crate::declarations::{self, Declaration, FILE, Hunk};

/// Puts `if is_active(BUG) { return { PATCHED BODY }; }` before the body of a function, for each named bug.
pub(crate) fn site(names: TokenStream, function: TokenStream) -> Result<TokenStream, String> {
    let mut signature = trees(function);
    let words = signature.iter().map(ToString::to_string);
    let function = words.skip_while(|word| word != "fn").nth(1);
    let (Some(function), Some(TokenTree::Group(block))) = (function, signature.pop()) else {
        return Err("put this attribute on a function with a body".into());
    };
    let mut named = Vec::new();
    for name in names.to_string().split_terminator(',') {
        let name = name.trim().trim_matches('"');
        let found = declarations::all()?.iter().find(|it| it.name == name);
        named.push(found.ok_or_else(|| format!("no bug is named `{name}`; declare it in {FILE}"))?);
    }
    let mut body = block.stream();
    for fault in named.iter().filter(|it| it.is_fault) {
        body = patch(fault, &function, body)?;
    }
    let mut all = TokenStream::new();
    for bug in named.iter().filter(|it| !it.is_fault) {
        let mut branch = code("return");
        branch.extend([braced(patch(bug, &function, body.clone())?), code(";")]);
        let condition = format!(
            "#[allow(warnings)] if ::hostd_planted::is_active({})",
            bug.number
        );
        all.extend([code(&condition), braced(branch)]);
    }
    all.extend(body);
    signature.push(with_stream(&block, all));
    Ok(signature.into_iter().collect())
}

/// Applies the hunks that a bug has for this function.
fn patch(bug: &Declaration, function: &str, mut body: TokenStream) -> Result<TokenStream, String> {
    let (name, file) = (bug.name, Span::call_site().file());
    let is_here = |hunk: &&Hunk| hunk.function == function && Path::new(&file).ends_with(hunk.file);
    let hunks: Vec<_> = bug.hunks.iter().filter(is_here).collect();
    if hunks.is_empty() {
        return Err(format!(
            "the planted bug `{name}` has no hunk `in {file} fn {function}`; update it in {FILE}"
        ));
    }
    for Hunk { line, old, new, .. } in hunks {
        if old.is_empty() {
            body = [code(new), body].into_iter().collect();
            continue;
        }
        let mut count = 0;
        body = replace(body, &trees(code(old)), &code(new), &mut count);
        if count != 1 {
            let old = old.trim();
            return Err(format!(
                "the planted bug `{name}` needs `{old}` once in this function, but finds it {count} times; \
                 update its hunk at {FILE}:{line}"
            ));
        }
    }
    Ok(body)
}

/// Replaces `old` at any depth, and counts how often.
fn replace(
    stream: TokenStream,
    old: &[TokenTree],
    new: &TokenStream,
    count: &mut usize,
) -> TokenStream {
    let (tokens, mut replaced) = (trees(stream), Vec::new());
    let mut rest = &tokens[..];
    while let [first, others @ ..] = rest {
        if let Some((start, after)) = rest.split_at_checked(old.len())
            && !old.is_empty()
            && are_equal(start, old)
        {
            *count += 1;
            replaced.extend(new.clone());
            rest = after;
        } else {
            replaced.push(match first {
                TokenTree::Group(group) => {
                    with_stream(group, replace(group.stream(), old, new, count))
                }
                token => token.clone(),
            });
            rest = others;
        }
    }
    replaced.into_iter().collect()
}

fn are_equal(left: &[TokenTree], right: &[TokenTree]) -> bool {
    left.len() == right.len()
        && left.iter().zip(right).all(|pair| match pair {
            (TokenTree::Group(left), TokenTree::Group(right)) => {
                left.delimiter() == right.delimiter()
                    && are_equal(&trees(left.stream()), &trees(right.stream()))
            }
            (TokenTree::Group(_), _) | (_, TokenTree::Group(_)) => false,
            (left, right) => left.to_string() == right.to_string(),
        })
}

/// Lists the bugs, and checks that each hunk has its site.
pub(crate) fn bugs() -> Result<TokenStream, String> {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default();
    let root = Path::new(&package)
        .ancestors()
        .find(|it| it.join(FILE).exists());
    let root = root.ok_or("use this macro in hostd's workspace")?;
    let mut bugs = Vec::new();
    for bug in declarations::all()? {
        let Declaration {
            number,
            name,
            description,
            only,
            load,
            seconds,
            script,
            check,
            finding,
            ..
        } = bug;
        for Hunk {
            line,
            file,
            function,
            ..
        } in &bug.hunks
        {
            let source = std::fs::read_to_string(root.join(file)).unwrap_or_default();
            if !has_site(&source, name, function) {
                return Err(format!(
                    "{file} has no `fn {function}` with `#[hostd_planted::site({name:?})]`; \
                     add the attribute, or update the hunk at {FILE}:{line}"
                ));
            }
        }
        if !bug.is_fault {
            let seed = bug.seed.unwrap_or(1);
            bugs.push(format!(
                "::hostd_planted::Bug {{ number: {number}, name: {name:?}, description: {description:?}, \
                 only: &{only:?}, load: &{load:?}, seconds: {seconds:?}, script: {script:?}, seed: {seed}, \
                 check: {check:?}, finding: {finding:?} }}"
            ));
        }
    }
    Ok(code(&format!("&[{}]", bugs.join(","))))
}

fn has_site(source: &str, name: &str, function: &str) -> bool {
    let lines: Vec<_> = source.lines().map(str::trim).collect();
    let source = lines.join("\n");
    let sites = source.split("\n#[hostd_planted::site(").skip(1);
    sites
        .filter_map(|site| site.split_once("fn "))
        .any(|(names, rest)| {
            names.contains(&format!("{name:?}")) && rest.split(['(', '<']).next() == Some(function)
        })
}

/// A compile error at the macro's call.
pub(crate) fn error(problem: &str) -> TokenStream {
    code(&format!("::core::compile_error! {{ {problem:?} }}"))
}

fn code(text: &str) -> TokenStream {
    text.parse()
        .unwrap_or_else(|_| panic!("{FILE}: balance the brackets and quotes of `{text}`"))
}

fn trees(stream: TokenStream) -> Vec<TokenTree> {
    stream.into_iter().collect()
}

fn braced(stream: TokenStream) -> TokenStream {
    TokenTree::from(Group::new(Delimiter::Brace, stream)).into()
}

/// A group with other contents, at the same place in the source.
fn with_stream(group: &Group, stream: TokenStream) -> TokenTree {
    let mut new = Group::new(group.delimiter(), stream);
    new.set_span(group.span());
    new.into()
}
