//! A number has the same value after it went through JSON, plugins, scripts and each protocol.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use crate::support::http::call;
use crate::support::{Resp, story};

#[test]
fn doubles_come_back_unchanged() {
    story(1, |cluster| {
        let address = cluster.address(1)?;
        let spread = (1..=300_u64).map(|step| step.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let edges = [449.491_064_788_738_13, 5e-324, 1e21, f64::MAX, f64::MIN];
        let mut numbers: Vec<f64> = spread.map(f64::from_bits).chain(edges).collect();
        numbers.retain(|number| number.is_finite());
        numbers.sort_by(f64::total_cmp);
        let ask = |command: &str, first: &[Value], each: &dyn Fn(usize, f64) -> Vec<Value>| {
            let rest = numbers.iter().enumerate();
            let rest = rest.flat_map(|(index, number)| each(index, *number));
            let arguments: Value = first.iter().cloned().chain(rest).collect();
            call(&address, command, &arguments.to_string())?.json()
        };
        let ensure_same = |what: &str, texts: &Value| {
            let read = |text: &Value| text.as_str()?.parse::<f64>().ok();
            let list = texts
                .as_array()
                .with_context(|| format!("{what}: {texts}"))?;
            let found: Option<Vec<f64>> = list.iter().map(read).collect();
            ensure!(found.as_ref() == Some(&numbers), "{what}: {texts}");
            Ok(())
        };
        ask("kv/mset", &[], &|index, number| {
            vec![json!(index), json!(number)]
        })?;
        ensure_same(
            "strings",
            &ask("kv/mget", &[], &|index, _| vec![json!(index)])?,
        )?;
        let set = [json!("set")];
        ask("kv/zadd", &set, &|index, number| {
            vec![json!(number), json!(index)]
        })?;
        ensure_same(
            "scores",
            &ask("kv/zmscore", &set, &|index, _| vec![json!(index)])?,
        )?;
        let script = "for i, text in ipairs(ARGV) do redis.call('rpush', 'list', tonumber(text)) end \
                      return redis.call('lrange', 'list', 0, -1)";
        let first = [json!(script), json!(0)];
        ensure_same(
            "Lua",
            &ask("kv/eval", &first, &|_, number| vec![json!(number)])?,
        )?;

        let mut resp = Resp::to(cluster, 1)?;
        resp.ask(&["hello", "3"])?;
        let mut scores = Vec::new();
        for index in 0..numbers.len() {
            scores.push(resp.ask(&["zscore", "set", &index.to_string()])?[1..].to_owned());
        }
        ensure_same("RESP3", &json!(scores))
    });
}

#[test]
fn large_integers_come_back_unchanged() {
    story(1, |cluster| {
        let (address, hostctl) = (cluster.address(1)?, cluster.hostctl());
        for number in [i64::MIN, (1 << 53) + 1, i64::MAX].map(|number| number.to_string()) {
            let sum = call(&address, "kv/incrby", &format!("[{number}, {number}]"))?;
            ensure!(sum.text() == number, "{}", sum.text());
            let key = format!("key{number}");
            ensure!(hostctl.call(&["incrby", &key, &number])? == number);
            ensure!(hostctl.json(&["call", "incrby", &key, "0"])?.to_string() == number);
        }
        for number in ["9223372036854775808", "18446744073709551616", "-0"] {
            call(&address, "kv/set", &format!(r#"["key", {number}]"#))?;
            ensure!(hostctl.call(&["get", "key"])? == number);
            let refused = call(&address, "kv/incrby", &format!(r#"["sum", {number}]"#))?;
            ensure!(
                refused.text().contains("not an integer"),
                "{}",
                refused.text()
            );
        }
        Ok(())
    });
}
