//! Redis's error texts. The code `ERR` and the message are what a Redis client sees.

use hostd_sdk::Rejection;

pub(crate) fn error(message: impl Into<String>) -> Rejection {
    Rejection::new("ERR", message)
}

pub(crate) fn wrong_type() -> Rejection {
    Rejection::new(
        "WRONGTYPE",
        "Operation against a key holding the wrong kind of value",
    )
}

pub(crate) fn wrong_arity(command: &str) -> Rejection {
    Rejection::wrong_arity(format!("wrong number of arguments for '{command}' command"))
}

pub(crate) fn no_frequencies() -> Rejection {
    error(
        "An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between \
         policies at runtime LRU and LFU data will take some time to adjust.",
    )
}

pub(crate) fn no_hyperloglog() -> Rejection {
    Rejection::new("WRONGTYPE", "Key is not a valid HyperLogLog string value.")
}

pub(crate) fn damaged_hyperloglog() -> Rejection {
    Rejection::new("INVALIDOBJ", "Corrupted HLL object detected")
}

pub(crate) fn syntax() -> Rejection {
    error("syntax error")
}

pub(crate) fn not_an_integer() -> Rejection {
    error("value is not an integer or out of range")
}

pub(crate) fn out_of_range() -> Rejection {
    error("value is out of range")
}

pub(crate) fn not_negatable() -> Rejection {
    let (smallest, largest) = (-i64::MAX, i64::MAX);
    error(format!(
        "value is out of range, value must between {smallest} and {largest}"
    ))
}

pub(crate) fn not_positive() -> Rejection {
    error("value is out of range, must be positive")
}

pub(crate) fn count_not_positive() -> Rejection {
    error("count should be greater than 0")
}

pub(crate) fn no_number_of_keys() -> Rejection {
    error("numkeys should be greater than 0")
}

pub(crate) fn no_input_keys(command: &str) -> Rejection {
    error(format!(
        "at least 1 input key is needed for '{command}' command"
    ))
}

/// The name begins the sentence as Redis writes it: `numkeys`, `count`.
pub(crate) fn not_greater_than_0(name: &str) -> Rejection {
    error(format!("{name} should be greater than 0"))
}

pub(crate) fn negative(option: &str) -> Rejection {
    error(format!("{option} can't be negative"))
}

pub(crate) fn rank_is_zero() -> Rejection {
    error(
        "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the \
         end of the list",
    )
}

pub(crate) fn hash_value_not_an_integer() -> Rejection {
    error("hash value is not an integer")
}

pub(crate) fn hash_value_not_a_float() -> Rejection {
    error("hash value is not a float")
}

pub(crate) fn not_a_float() -> Rejection {
    error("value is not a valid float")
}

pub(crate) fn sum_is_infinite() -> Rejection {
    error("increment would produce NaN or Infinity")
}

pub(crate) fn offset_out_of_range() -> Rejection {
    error("offset is out of range")
}

pub(crate) fn string_too_long() -> Rejection {
    error("string exceeds maximum allowed size (proto-max-bulk-len)")
}

pub(crate) fn too_long_to_read(bytes: u64) -> Rejection {
    Rejection::new(
        "too_large",
        format!(
            "{bytes} bytes are more than a command can read at once; read parts of a large string with GETRANGE"
        ),
    )
}

pub(crate) fn lcs_needs_strings() -> Rejection {
    error("The specified keys must contain string values")
}

pub(crate) fn lcs_len_excludes_idx() -> Rejection {
    error("If you want both the length and indexes, please just use IDX.")
}

pub(crate) fn too_long_for_lcs() -> Rejection {
    error("Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")
}

pub(crate) fn not_a_bit_offset() -> Rejection {
    error("bit offset is not an integer or out of range")
}

pub(crate) fn not_a_bit() -> Rejection {
    error("bit is not an integer or out of range")
}

pub(crate) fn neither_0_nor_1() -> Rejection {
    error("The bit argument must be 1 or 0.")
}

pub(crate) fn not_needs_one_key() -> Rejection {
    error("BITOP NOT must be called with a single source key.")
}

pub(crate) fn invalid_bit_field() -> Rejection {
    error(
        "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
    )
}

pub(crate) fn invalid_overflow() -> Rejection {
    error("Invalid OVERFLOW type specified")
}

pub(crate) fn only_get() -> Rejection {
    error("BITFIELD_RO only supports the GET subcommand")
}

pub(crate) fn same_object() -> Rejection {
    error("source and destination objects are the same")
}

pub(crate) fn no_such_database() -> Rejection {
    error("DB index is out of range")
}

pub(crate) fn invalid_database(which: &str) -> Rejection {
    error(format!("invalid {which} DB index"))
}

pub(crate) fn only_memory_usage(given: &[u8]) -> Rejection {
    let given = String::from_utf8_lossy(&given[..given.len().min(128)]);
    error(format!(
        "unknown subcommand '{given}'. Only MEMORY USAGE exists."
    ))
}

pub(crate) fn unknown_subcommand(command: &str, given: &[u8]) -> Rejection {
    let (command, given) = (command.to_uppercase(), String::from_utf8_lossy(given));
    error(format!("unknown subcommand '{given}'. Try {command} HELP."))
}

pub(crate) fn wrong_arity_of_part(command: &str, subcommand: &[u8]) -> Rejection {
    let subcommand = String::from_utf8_lossy(subcommand).to_lowercase();
    error(format!(
        "wrong number of arguments for '{command}|{subcommand}' command"
    ))
}

/// An error of FUNCTION or FCALL.
pub(crate) fn function(message: &str) -> Rejection {
    error(message)
}

pub(crate) fn no_script_runs() -> Rejection {
    Rejection::new("NOTBUSY", "No scripts in execution right now.")
}

/// The error with this line as Redis writes it: a code, if the line begins with a word in capitals, and a message.
pub(crate) fn from_line(line: &str) -> Rejection {
    match line.split_once(' ') {
        Some((code, message)) => Rejection::new(code, message),
        None => error(line),
    }
}

/// The line of an error as Redis clients see it.
pub(crate) fn to_line(rejection: &Rejection) -> String {
    match rejection {
        Rejection::Rejected(refusal) => format!("{} {}", refusal.code, refusal.message),
        Rejection::NotFound(message)
        | Rejection::InvalidArgument(message)
        | Rejection::WrongArity(message) => format!("ERR {message}"),
    }
}

pub(crate) fn bad_flush() -> Rejection {
    error("SCRIPT FLUSH only support SYNC|ASYNC option")
}

pub(crate) fn infinite_increment() -> Rejection {
    error("value is NaN or Infinity")
}

pub(crate) fn infinite_sum() -> Rejection {
    error("increment would produce NaN or Infinity")
}

pub(crate) fn overflow() -> Rejection {
    error("increment or decrement would overflow")
}

pub(crate) fn decrement_overflow() -> Rejection {
    error("decrement would overflow")
}

pub(crate) fn no_such_key() -> Rejection {
    error("no such key")
}

pub(crate) fn index_out_of_range() -> Rejection {
    error("index out of range")
}

pub(crate) fn score_is_no_double() -> Rejection {
    error("One or more scores can't be converted into double")
}

pub(crate) fn media_too_long() -> Rejection {
    error("a media type can have at most 255 bytes")
}

pub(crate) fn channel_is_no_text() -> Rejection {
    error("the name of a channel must be UTF-8")
}

pub(crate) fn too_few_keys() -> Rejection {
    error("numkeys should be greater than 0")
}

pub(crate) fn too_many_keys() -> Rejection {
    error("Number of keys can't be greater than number of args")
}

pub(crate) fn negative_limit() -> Rejection {
    error("LIMIT can't be negative")
}

pub(crate) fn invalid_cursor() -> Rejection {
    error("invalid cursor")
}

pub(crate) fn timeout_is_no_float() -> Rejection {
    error("timeout is not a float or out of range")
}

pub(crate) fn timeout_is_negative() -> Rejection {
    error("timeout is negative")
}

pub(crate) fn limit_is_negative() -> Rejection {
    error("LIMIT can't be negative")
}

pub(crate) fn nx_excludes_xx() -> Rejection {
    error("XX and NX options at the same time are not compatible")
}

pub(crate) fn gt_lt_and_nx_exclude_each_other() -> Rejection {
    error("GT, LT, and/or NX options at the same time are not compatible")
}

pub(crate) fn one_increment() -> Rejection {
    error("INCR option supports a single increment-element pair")
}

pub(crate) fn score_is_nan() -> Rejection {
    error("resulting score is not a number (NaN)")
}

pub(crate) fn weight_is_no_float() -> Rejection {
    error("weight value is not a float")
}

pub(crate) fn limit_is_no_float() -> Rejection {
    error("min or max is not a float")
}

pub(crate) fn limit_is_no_name() -> Rejection {
    error("min or max not valid string range item")
}

pub(crate) fn limit_needs_score_or_name() -> Rejection {
    error("syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
}

pub(crate) fn names_exclude_scores() -> Rejection {
    error("syntax error, WITHSCORES not supported in combination with BYLEX")
}

pub(crate) fn invalid_coordinates(longitude: f64, latitude: f64) -> Rejection {
    error(format!(
        "invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
    ))
}

pub(crate) fn unknown_unit() -> Rejection {
    error("unsupported unit provided. please use M, KM, FT, MI")
}

pub(crate) fn no_such_geo_member() -> Rejection {
    error("could not decode requested zset member")
}

pub(crate) fn no_center(command: &str) -> Rejection {
    error(format!(
        "exactly one of FROMMEMBER or FROMLONLAT can be specified for {command}"
    ))
}

pub(crate) fn no_area(command: &str) -> Rejection {
    error(format!(
        "exactly one of BYRADIUS and BYBOX can be specified for {command}"
    ))
}

pub(crate) fn search_count_not_positive() -> Rejection {
    error("COUNT must be > 0")
}

pub(crate) fn any_needs_count() -> Rejection {
    error("the ANY argument requires COUNT argument")
}

pub(crate) fn no_details_when_stored(command: &str) -> Rejection {
    error(format!(
        "{command} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
    ))
}

pub(crate) fn not_numeric(name: &str) -> Rejection {
    error(format!("need numeric {name}"))
}

pub(crate) fn is_negative(name: &str) -> Rejection {
    error(format!("{name} cannot be negative"))
}

pub(crate) fn invalid_expire_time(command: &str) -> Rejection {
    error(format!("invalid expire time in '{command}' command"))
}

pub(crate) fn nx_excludes_others() -> Rejection {
    error("NX and XX, GT or LT options at the same time are not compatible")
}

pub(crate) fn gt_excludes_lt() -> Rejection {
    error("GT and LT options at the same time are not compatible")
}

pub(crate) fn negative_key_count() -> Rejection {
    error("Number of keys can't be negative")
}

pub(crate) fn too_large_key_count() -> Rejection {
    error("Number of keys can't be greater than number of args")
}

pub(crate) fn no_such_script() -> Rejection {
    Rejection::new("NOSCRIPT", "No matching script. Please use EVAL.")
}

pub(crate) fn bad_script(message: &str) -> Rejection {
    error(format!("Error compiling script (new function): {message}"))
}

pub(crate) fn bad_shebang(message: impl Into<String>) -> Rejection {
    error(message)
}

pub(crate) fn too_deep_reply() -> Rejection {
    error("reached lua stack limit")
}

pub(crate) fn unsupported_option(option: &[u8]) -> Rejection {
    let option = String::from_utf8_lossy(option);
    error(format!("Unsupported option {option}"))
}

pub(crate) fn unknown_event_class() -> Rejection {
    error("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
}
