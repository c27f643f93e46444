# Runs one file of Redis's test suite against a node that is already there:
#
#   tclsh driver.tcl FILE quick|all PORT GUARDED_PORT
#
# The current directory has Redis's `tests`. The node at GUARDED_PORT has the password foobar. The driver takes the place of
# Redis's test_helper.tcl and server.tcl, which start redis-server. It prints a line for each test: outcome, name, milliseconds
# and error, with tabs between them. The last line is `end`.
#
#   passed, failed
#   excepted     it is in exceptions.txt, and failed or must not run
#   unexpected   it passed, although it is in exceptions.txt
#   slow         it did not run, because it is in slow.txt
#   tagged       it did not run, because Redis's own tags say that it needs a redis-server process

lassign $argv unit extent port guarded_port
set argv {}
set tcl_precision 17
fconfigure stdout -encoding utf-8 -buffering line
foreach file {redis test util} { source tests/support/$file.tcl }

# Redis's options for an external server, whose encodings and digests are not compared. The tests work in database 9.
foreach {name value} {
    external 1 singledb 0 ignoreencoding 1 ignoredigest 1 no_latency 1 accurate 0 cluster_mode 0 large_memory 0 tls 0
    valgrind 0 verbose 0 force_failure 0 denytags {} allowtags {} tags {} servers {} host 127.0.0.1
} { set ::$name $value }

set ::needing_redis {external:skip large-memory needs:config-maxmemory needs:local-process needs:repl needs:save}

# The same random data in each run.
expr {srand(7015)}

# The lists of tests

# The names that a list has for this file, in lines that begin with `mark`.
proc read_list {file {mark {}}} {
    set channel [open [file join [file dirname [info script]] $file]]
    set names {}
    foreach line [split [read $channel] "\n"] {
        if {[regexp {^(\S+): (.+)$} $line -> of name] && $of eq "$mark$::unit"} { lappend names $name }
    }
    close $channel
    return $names
}
set ::exceptions [read_list exceptions.txt]
set ::disturbing [read_list exceptions.txt !]
set ::slow [read_list slow.txt]
set ::used {}

# Whether a list has a test. A star at the end of a name stands for any text.
proc is_listed {names test} {
    foreach name $names {
        set start [string range $name 0 end-1]
        if {$name eq $test || ([string index $name end] eq "*" && [string first $start $test] == 0)} {
            lappend ::used $name
            return 1
        }
    }
    return 0
}

proc report {outcome name {ms 0} {error {}}} {
    set error [string range $error 0 500]
    puts [join [lmap field [list $outcome $name $ms $error] { regsub -all {[[:cntrl:]]} $field " " }] "\t"]
}

# Connections

proc srv {args} {
    if {[llength $args] == 1} { set args [linsert $args 0 0] }
    dict get [lindex $::servers end+[lindex $args 0]] [lindex $args 1]
}

proc r {args} {
    set level 0
    if {[string is integer -strict [lindex $args 0]]} { set args [lassign $args level] }
    [srv $level client] {*}$args
}

proc s {args} {
    status [srv {*}[lrange $args 0 end-1] client] [lindex $args end]
}

proc redis_client {{level 0}} {
    set client [redis $::host [srv $level port]]
    $client select 9
    return $client
}

proc redis_deferring_client {{level 0}} {
    set client [redis $::host [srv $level port] 1]
    $client select 9
    $client read
    return $client
}

proc reconnect {} {
    catch {r close}
    set server [lindex $::servers end]
    dict set server client [redis $::host [srv port]]
    lset ::servers end $server
    select_unless_guarded
}

proc select_unless_guarded {} {
    if {![dict get [lindex $::servers end] is_guarded]} { r select 9 }
}

# Waiting

# How long a reply may take. It is short for the exceptions, some of which wait for a reply that never comes.
set ::patience_ms 60000

rename ::redis::redis_read_reply ::redis::read_reply_at_once
proc ::redis::redis_read_reply {id channel} {
    if {[fconfigure $channel -blocking] && [chan pending input $channel] == 0} {
        fileevent $channel readable {set ::is_readable 1}
        set alarm [after $::patience_ms {set ::is_readable 0}]
        vwait ::is_readable
        after cancel $alarm
        fileevent $channel readable {}
        if {!$::is_readable} { error "no reply within $::patience_ms ms" }
    }
    ::redis::read_reply_at_once $id $channel
}

# Many tests send a blocking command, and at once a write on another connection. Redis's one thread takes them in this
# order. A node serves its connections side by side, so the first one must be blocked or answered before the test goes on.
rename ::redis::__dispatch__raw__ ::redis::dispatch_at_once
proc ::redis::__dispatch__raw__ {id method argv} {
    set result [uplevel 1 [list ::redis::dispatch_at_once $id $method $argv]]
    if {[regexp -nocase {^(b[lrz]m?(pop|move)|xread)} $method] && $::redis::deferred($id)} { wait_until_taken $id }
    return $result
}

proc wait_until_taken {id} {
    set channel $::redis::fd($id)
    set line "addr=$::host:[lindex [fconfigure $channel -sockname] 2] .* flags=\\S*b"
    set observer [redis {*}$::redis::addr($id)]
    # Tcl notices the answer while it waits for the observer's reply.
    set ::is_answered 0
    fileevent $channel readable {set ::is_answered 1}
    wait_for_condition 1 1 {[regexp -line $line [$observer client list]] || $::is_answered} else {
        fail "a command is neither blocked nor answered"
    }
    fileevent $channel readable {}
    $observer close
}

# A busy machine may take much longer than Redis's tests wait for a condition.
rename wait_for_condition wait_briefly
proc wait_for_condition {tries delay_ms args} {
    tailcall wait_briefly [expr {max($tries, $::patience_ms / 2 / $delay_ms)}] $delay_ms {*}$args
}

# Tests

proc is_tagged {tags} {
    foreach tag $tags {
        # The tests of AUTH need no more than a server with a password.
        if {$tag in $::needing_redis && "auth" ni $tags && "auth_binary_password" ni $tags} { return 1 }
    }
    return 0
}

# Runs a block command by command, so that one that fails does not hide the tests after it. slow.txt can name a
# command by its first line, for tests whose data are made outside of them.
proc run_block {block} {
    set command {}
    foreach line [split $block "\n"] {
        if {$command eq {} && [regexp {^\s*(#|$)} $line]} continue
        append command $line "\n"
        if {[string index $line end] eq "\\" || ![info complete $command]} continue
        set name "(block) [string trim [lindex [split $command "\n"] 0]]"
        if {[is_listed $::slow $name] && $::extent eq "quick"} {
            report slow $name
        } elseif {[catch {uplevel 2 $command} error] == 1 && ![is_tagged $::tags]} {
            report failed $name 0 $error
        }
        set command {}
    }
}

proc tags {tags block} {
    set outer $::tags
    lappend ::tags {*}[string map {\" ""} $tags]
    run_block $block
    set ::tags $outer
}

proc start_server {options block} {
    set outer $::tags
    set options [dict merge {tags {} overrides {}} $options]
    lappend ::tags {*}[string map {\" ""} [dict get $options tags]]
    set is_guarded [dict exists $options overrides requirepass]
    set port [expr {$is_guarded ? $::guarded_port : $::port}]
    lappend ::servers [dict create host $::host port $port is_guarded $is_guarded client [redis $::host $port]]
    select_unless_guarded
    catch {r flushall}
    catch {r function flush}
    run_block $block
    catch {r close}
    set ::servers [lrange $::servers 0 end-1]
    set ::tags $outer
}

proc run_solo {name block} {
    uplevel 1 $block
}

proc test {name body {expected undefined} {tags {}}} {
    if {[is_tagged [concat $::tags $tags]]} { return [report tagged $name] }
    if {[is_listed $::disturbing $name]} { return [report excepted $name] }
    set is_excepted [is_listed $::exceptions $name]
    if {[is_listed $::slow $name] && $::extent eq "quick"} { return [report slow $name] }
    set ::patience_ms [expr {$is_excepted ? 2000 : 60000}]
    set start [clock milliseconds]
    set last_client $::redis::id
    set has_failed [catch {uplevel 1 $body} result]
    if {!$has_failed && $expected ni [list undefined $result] && ![string match $expected $result]} {
        set has_failed 1
        set result "Expected '$expected', got '$result'"
    }
    set ms [expr {[clock milliseconds] - $start}]
    set ::patience_ms 60000
    if {!$has_failed} { return [report [expr {$is_excepted ? "unexpected" : "passed"}] $name $ms] }
    report [expr {$is_excepted ? "excepted" : "failed"}] $name $ms $result
    # Connections that it left open would disturb the next tests.
    for {set id [expr {$last_client + 1}]} {$id <= $::redis::id} {incr id} { catch {::redis::redisHandle$id close} }
    reconnect
}

source tests/$unit.tcl
foreach name [concat $::exceptions $::disturbing $::slow] {
    if {$name ni $::used} { report failed $name 0 "a list has this name, but the file has no such test" }
}
puts end
