//! Scripts that do what those of job queues and caches do, at large sizes, with the default limits.

use hostd_testing::{Host, Limits, RejectionCode, Reply};

use crate::KV;

/// Runs a script with `count` as the variable `n`, and expects that it returns this number or as many items.
fn run(host: &mut Host, count: usize, script: &str, arguments: &[String]) {
    let mut words = vec![
        format!("local n, call = {count}, redis.call\n{script}"),
        "0".into(),
    ];
    words.extend_from_slice(arguments);
    let (reply, fuel) = host.measure("eval", &words);
    println!("{fuel:>11} {count:>6} {}", script.lines().next().unwrap());
    match reply.unwrap() {
        Reply::Array(items) => assert_eq!(items.len(), count),
        other => assert_eq!(other, Reply::Integer(count as i64)),
    }
}

#[test]
fn a_script_sets_50_000_keys() {
    let script = "for i = 1, n do call('set', 'key:' .. i, i) end return call('dbsize')";
    run(&mut Host::new(&KV), 50_000, script, &[]);
}

#[test]
fn a_script_changes_30_000_tasks_and_another_removes_them() {
    let mut host = Host::new(&KV);
    for script in [
        "-- schedules
        for i = 1, n do
            local id = redis.sha1hex(i)
            call('hset', 'task:' .. id, 'body', ('b'):rep(120), 'state', 'scheduled', 'ended', i)
            call('zadd', 'scheduled', i, id)
        end
        return n",
        "-- makes all pending
        for _, id in ipairs(call('zrange', 'scheduled', 0, -1)) do
            call('hset', 'task:' .. id, 'state', 'pending')
            call('lpush', 'pending', id)
        end
        return call('llen', 'pending')",
        "-- removes those that are not locked
        local removed = {}
        for _, id in ipairs(call('lrange', 'pending', 0, -1)) do
            local task = 'task:' .. id
            if call('exists', task .. ':lock') == 0 and call('hmget', task, 'ended', 'began')[1] then
                call('zrem', 'scheduled', id)
                call('del', task, task .. ':log')
                removed[#removed + 1] = id
            end
        end
        assert(call('dbsize') == 1)
        return removed",
    ] {
        run(&mut host, 30_000, script, &[]);
    }
}

#[test]
fn a_script_puts_35_000_entries_into_a_cache_and_another_reads_them() {
    const COUNT: usize = 35_000;
    let mut host = Host::new(&KV);
    let entry = |number| {
        [
            format!("user:{number}"),
            format!(r#"{{"name":"user {number}"}}"#),
        ]
    };
    let entries: Vec<_> = (0..COUNT).flat_map(entry).collect();
    let put = "-- puts, and tells listeners
        for i = 1, #ARGV, 2 do
            local name, value = ARGV[i], ARGV[i + 1]
            assert(not call('hget', 'cache', name))
            call('zadd', 'deadlines', 1800000000000, name)
            call('hset', 'cache', name, struct.pack('dLc0', 0, #value, value))
            call('publish', 'cache:created', struct.pack('Lc0Lc0', #name, name, #value, value))
        end
        return call('hlen', 'cache')";
    run(&mut host, COUNT, put, &entries);
    let read = "-- reads those that have not expired
        local values, all = {}, call('hgetall', 'cache')
        for i = 1, #all, 2 do
            if tonumber(call('zscore', 'deadlines', all[i])) > 0 then
                values[#values + 1] = select(2, struct.unpack('dLc0', all[i + 1]))
            end
        end
        return values";
    run(&mut host, COUNT, read, &[]);
}

/// The jobs have 500 bytes, and differ only in a number.
#[test]
fn a_script_moves_50_000_due_jobs_and_returns_them() {
    let mut host = Host::new(&KV);
    let delay = "-- delays
        local before, after = ('a'):rep(245), ('z'):rep(250)
        for i = 1, n do call('zadd', 'delayed', i, before .. i .. after) end
        return n";
    run(&mut host, 50_000, delay, &[]);
    let release = "-- moves
        local due = call('zrangebyscore', 'delayed', 0, n)
        call('zremrangebyscore', 'delayed', 0, n)
        for _, job in ipairs(due) do
            call('rpush', 'ready', job)
            call('rpush', 'signals', 1)
        end
        return due";
    run(&mut host, 50_000, release, &[]);
}

#[test]
fn an_endless_script_ends_at_the_declared_fuel_unless_the_cluster_has_less() {
    let endless = ["while true do local text = ('x'):rep(100000) end", "0"];
    let lowered = Limits {
        fuel_per_command: 5_000_000,
        ..Limits::default()
    };
    for (limits, fuel) in [(Limits::default(), 4_000_000_000), (lowered, 5_000_000)] {
        let (reply, used) = Host::with_limits(&KV, limits).measure("eval", &endless);
        assert_eq!(reply.unwrap_err().code, RejectionCode::FuelExhausted);
        assert!(used.abs_diff(fuel) < fuel / 100, "{used}");
    }
}
