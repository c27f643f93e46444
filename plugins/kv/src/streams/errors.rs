//! Redis's error texts about streams.

use hostd_sdk::prelude::*;

use crate::errors::error;

/// A name as error texts show it. hostd keeps only the first 1 024 bytes of a message.
fn shown(name: &[u8]) -> impl core::fmt::Display {
    String::from_utf8_lossy(&name[..name.len().min(1024)])
}

pub(super) fn wrong_arity(command: &str) -> Rejection {
    Rejection::wrong_arity(format!("wrong number of arguments for '{command}' command"))
}

pub(super) fn unknown_subcommand(command: &str, subcommand: &[u8]) -> Rejection {
    let subcommand = shown(subcommand);
    error(format!(
        "unknown subcommand '{subcommand}'. Try {command} HELP."
    ))
}

pub(super) fn bad_subcommand(command: &str, subcommand: &[u8]) -> Rejection {
    let subcommand = shown(subcommand);
    error(format!(
        "unknown subcommand or wrong number of arguments for '{subcommand}'. Try {command} HELP."
    ))
}

// IDs.

pub(super) fn invalid_id() -> Rejection {
    error("Invalid stream ID specified as stream command argument")
}

pub(super) fn invalid_start() -> Rejection {
    error("invalid start ID for the interval")
}

pub(super) fn invalid_end() -> Rejection {
    error("invalid end ID for the interval")
}

// XADD, XTRIM and XSETID.

pub(super) fn id_is_zero() -> Rejection {
    error("The ID specified in XADD must be greater than 0-0")
}

pub(super) fn id_is_not_larger() -> Rejection {
    error("The ID specified in XADD is equal or smaller than the target stream top item")
}

pub(super) fn no_larger_id() -> Rejection {
    error("The stream has exhausted the last possible ID, unable to add more items")
}

pub(super) fn two_trim_strategies() -> Rejection {
    error("syntax error, MAXLEN and MINID options at the same time are not compatible")
}

pub(super) fn negative_length() -> Rejection {
    error("The MAXLEN argument must be >= 0.")
}

pub(super) fn negative_limit() -> Rejection {
    error("The LIMIT argument must be >= 0.")
}

pub(super) fn limit_without_strategy() -> Rejection {
    error("syntax error, LIMIT cannot be used without specifying a trimming strategy")
}

pub(super) fn limit_of_exact_trim() -> Rejection {
    error("syntax error, LIMIT cannot be used without the special ~ option")
}

pub(super) fn no_trim_strategy() -> Rejection {
    error("syntax error, XTRIM must be called with a trimming strategy")
}

pub(super) fn negative_entries_added() -> Rejection {
    error("entries_added must be positive")
}

pub(super) fn last_id_below_deleted() -> Rejection {
    error("The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
}

pub(super) fn last_id_below_entries() -> Rejection {
    error("The ID specified in XSETID is smaller than the target stream top item")
}

pub(super) fn fewer_added_than_there_are() -> Rejection {
    error("The entries_added specified in XSETID is smaller than the target stream length")
}

// XREAD and XREADGROUP.

pub(super) fn timeout_is_no_integer() -> Rejection {
    error("timeout is not an integer or out of range")
}

pub(super) fn negative_timeout() -> Rejection {
    error("timeout is negative")
}

pub(super) fn unbalanced_streams() -> Rejection {
    error("Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.")
}

pub(super) fn only_for_groups(option: &str) -> Rejection {
    error(format!(
        "The {option} option is only supported by XREADGROUP. You called XREAD instead."
    ))
}

pub(super) fn missing_group_option() -> Rejection {
    error("Missing GROUP option for XREADGROUP")
}

pub(super) fn new_entries_of_no_group() -> Rejection {
    error(
        "The > ID can be specified only when calling XREADGROUP using the GROUP <group> \
         <consumer> option.",
    )
}

pub(super) fn last_id_for_group() -> Rejection {
    error(
        "The $ ID is meaningless in the context of XREADGROUP: you want to read the history of \
         this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID \
         would just return an empty result set.",
    )
}

// Groups.

fn no_group(message: impl Into<String>) -> Rejection {
    Rejection::new("NOGROUP", message)
}

pub(super) fn no_key_or_group(key: &[u8], group: &[u8]) -> Rejection {
    let (key, group) = (shown(key), shown(group));
    no_group(format!("No such key '{key}' or consumer group '{group}'"))
}

pub(super) fn no_key_or_group_to_read(key: &[u8], group: &[u8]) -> Rejection {
    let (key, group) = (shown(key), shown(group));
    no_group(format!(
        "No such key '{key}' or consumer group '{group}' in XREADGROUP with GROUP option"
    ))
}

pub(super) fn no_group_of_key(key: &[u8], group: &[u8]) -> Rejection {
    let (key, group) = (shown(key), shown(group));
    no_group(format!(
        "No such consumer group '{group}' for key name '{key}'"
    ))
}

pub(super) fn group_exists() -> Rejection {
    Rejection::new("BUSYGROUP", "Consumer Group name already exists")
}

pub(super) fn key_must_exist() -> Rejection {
    error(
        "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to \
         use the MKSTREAM option to create an empty stream automatically.",
    )
}

pub(super) fn negative_entries_read() -> Rejection {
    error("value for ENTRIESREAD must be positive or -1")
}

pub(super) fn invalid_argument_of_claim(what: &str, command: &str) -> Rejection {
    error(format!("Invalid {what} argument for {command}"))
}

pub(super) fn unknown_option_of_claim(option: &[u8]) -> Rejection {
    let option = shown(option);
    error(format!("Unrecognized XCLAIM option '{option}'"))
}

pub(super) fn count_is_not_positive() -> Rejection {
    error("COUNT must be > 0")
}
