//! Runs the scripts in `tests/cases`. Behind each one stands what it returns: `=> ` and the value, or the error.
//!
//! The outcomes are those of the Lua in Redis 7.0.15. `UPDATE_CASES=1` writes them anew.

#![expect(clippy::float_cmp, reason = "places of a table are whole numbers")]

use std::cell::Cell;

use hostd_lua::{Heap, Host, Library, Lua, Result, Value, fail, libraries as lua};

static LIBRARIES: [&Library; 9] = [
    &lua::BASE,
    &lua::BIT,
    &lua::COROUTINE,
    &lua::JSON,
    &lua::MATH,
    &lua::MESSAGES,
    &lua::STRING,
    &lua::STRUCT,
    &lua::TABLE,
];

struct NoHost;

impl Host for NoHost {
    fn call(&mut self, _: u16, _: &mut Heap, _: &[Value]) -> Result<Option<Value>> {
        fail("there are no functions")
    }

    fn seed(&mut self) -> u32 {
        0
    }
}

fn show(heap: &Heap, value: Value) -> String {
    let mut text = Vec::new();
    match value {
        Value::Table(table) => {
            let pairs = heap.pairs(table).enumerate();
            let pairs = pairs.map(|(place, (key, value))| match key {
                Value::Number(number) if number == place as f64 + 1.0 => show(heap, value),
                _ => format!("[{}] = {}", show(heap, key), show(heap, value)),
            });
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
        }
        Value::String(id) => format!("\"{}\"", heap.bytes(id).escape_ascii()),
        Value::Boolean(value) => value.to_string(),
        value if heap.write(value, &mut text) => String::from_utf8(text).unwrap(),
        value => value.type_name().into(),
    }
}

/// Runs a script twice, on a heap that all scripts of the thread share.
fn outcome(script: &str) -> String {
    thread_local!(static HEAP: Cell<Option<Heap>> = const { Cell::new(None) });
    let mut heap = HEAP.take().unwrap_or_else(|| Heap::new(&LIBRARIES, None));
    let compiled = match heap.compile(script.as_bytes(), b"@script") {
        Ok(compiled) => compiled,
        Err(message) => return format!("refused: {message}"),
    };
    HEAP.set(Some(heap));
    let [first, second] = [compiled.clone(), compiled].map(|compiled| {
        let mut host = NoHost;
        let mut lua = Lua::new(HEAP.take().unwrap(), &mut host);
        let function = lua.heap.function(compiled);
        let outcome = match lua.run(function, &[]) {
            Ok(value) => show(&lua.heap, value),
            Err(failure) => format!("error: {}", show(&lua.heap, failure.error)),
        };
        lua.heap.reset();
        HEAP.set(Some(lua.heap));
        outcome
    });
    assert_eq!(first, second, "{script}");
    first
}

#[test]
fn a_script_sees_nothing_of_those_before() {
    let look = "local names = {} for name in pairs(_G) do names[#names + 1] = name end
        return { names, tostring({}), tostring(function() end), cjson.encode(1 / 3), math.random(1000), gcinfo() }";
    let before = outcome(look);
    outcome(
        "cjson.encode_number_precision(2) math.randomseed(5) return { struct.size('i'), {}, ('x'):rep(9999) }",
    );
    assert_eq!(outcome(look), before);
    for change in [
        "string.x = 1",
        "rawset(_G, 'x', 1)",
        "table.insert(math, 1)",
        "table.insert(math, 1, 1)",
        "setmetatable(bit, {})",
        "getmetatable('').__index = {}",
    ] {
        assert!(outcome(change).contains("readonly"), "{change}");
    }
}

#[test]
fn scripts_return_what_redis_returns() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases");
    let update = std::env::var_os("UPDATE_CASES").is_some();
    let mut wrong = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let text = std::fs::read_to_string(&path).unwrap();
        let (mut script, mut now) = (String::new(), String::new());
        for line in text.lines() {
            if let Some(expected) = line.strip_prefix("=> ") {
                let outcome = outcome(&script);
                if outcome != expected {
                    wrong.push(format!("{script}expected {expected}\nbut got  {outcome}"));
                }
                script.clear();
                now.extend(["=> ", &outcome, "\n"]);
            } else {
                // An empty line ends the outcome before.
                if !(script.is_empty() && line.is_empty()) {
                    script.extend([line, "\n"]);
                }
                now.extend([line, "\n"]);
            }
        }
        if update {
            std::fs::write(&path, now).unwrap();
        }
    }
    assert!(update || wrong.is_empty(), "{}", wrong.join("\n\n"));
}

/// Garbage is collected several times here, and what the script still uses stays.
#[test]
fn long_scripts_keep_what_they_use() {
    let script = "
        local kept, last = {}, nil
        for i = 1, 300000 do
            local text = 'text ' .. i
            last = { text, function() return text end, previous = i % 100 ~= 0 and last or nil }
            if i % 1000 == 0 then kept[#kept + 1] = last end
        end
        for place, item in ipairs(kept) do
            assert(item[1] == 'text ' .. place * 1000 and item[2]() == item[1])
        end
        return { #kept, last[1] }";
    assert_eq!(outcome(script), "{300, \"text 300000\"}");
}

#[test]
fn deep_recursion_is_an_error() {
    for script in [
        "local function f() return 1 + f() end return f()",
        "local t = setmetatable({}, {}) getmetatable(t).__index = function(t, k) return t[k + 1] end return t[1]",
        "local function f(a) return ('x'):gsub('x', f) end return f()",
        "local s = ('('):rep(1000) return select(2, loadstring('return ' .. s))",
    ] {
        // Without optimisation, calls take much more of the stack than in a plugin.
        let thread = std::thread::Builder::new().stack_size(64 << 20);
        let outcome = thread.spawn(|| outcome(script)).unwrap().join().unwrap();
        let is_refused = ["overflow", "levels"]
            .iter()
            .any(|word| outcome.contains(word));
        assert!(is_refused, "{script}: {outcome}");
    }
    let nested = "local t = {} for i = 1, 100000 do t = { t } end return #t";
    assert_eq!(outcome(nested), "1");
}
