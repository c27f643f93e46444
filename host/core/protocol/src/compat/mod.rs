//! The forms that only older logs use, and their conversion to today's types.

pub mod principal;
