//! Decides whether a float can stand for a number that somebody has written. The answers are fixed by the cluster version.
//!
//! A fraction may be rounded. A whole number must keep all of its digits, except for trailing zeros: programs print large
//! floats with few digits, and pad them with zeros or write an exponent.

/// 2^53, up to which an `f64` holds every integer.
pub const F64_INTEGER_MAX: f64 = 9_007_199_254_740_992.0;
/// 2^24, up to which an `f32` holds every integer.
pub const F32_INTEGER_MAX: f64 = 16_777_216.0;

/// From here on, all languages print a double with an exponent. An `f32` may round such a number, such as 6.02214076e23.
const EXPONENT_FROM: f64 = 1e21;

/// Whether an `f64` keeps the digits of a decimal number. Text that is no finite number has none to lose.
pub fn fits_f64(text: &str) -> bool {
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() && number.abs() >= F64_INTEGER_MAX => {
            has_digits_of(number, text)
        }
        _ => true,
    }
}

/// As [`fits_f64`], for an `f32`.
pub fn fits_f32(text: &str) -> bool {
    match text.parse::<f64>() {
        Ok(wide) if (F32_INTEGER_MAX..EXPONENT_FROM).contains(&wide.abs()) => {
            // The shortest digits of the double, because a client may send a double's exact value in their place.
            fits_f64(text) && has_digits_of(wide as f32, &format!("{wide:e}"))
        }
        _ => fits_f64(text),
    }
}

/// Whether `text` is a fraction, or is the float when that is printed with as many digits.
fn has_digits_of(float: impl std::fmt::LowerExp, text: &str) -> bool {
    let written = significant(text);
    let (digits, zeros) = &written;
    // At a power of two, the shortest digits need not be the correctly rounded ones.
    *zeros < 0
        || written == significant(&format!("{float:.*e}", digits.len().saturating_sub(1)))
        || written == significant(&format!("{float:e}"))
}

/// The digits of a number without leading and trailing zeros, and the power of ten by which they are multiplied.
fn significant(text: &str) -> (String, i64) {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let digits = all.trim_end_matches('0');
    let power = digits.len() as i64 - whole.len() as i64;
    let power = exponent.parse::<i64>().unwrap_or(0).saturating_sub(power);
    (digits.trim_start_matches(['+', '-', '0']).into(), power)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_number_that_would_change_does_not_fit_in_any_notation() {
        for text in [
            "9007199254740993",
            "-9007199254740993",
            "+009007199254740993.",
            "9007199254740993.00",
            "9.007199254740993E+15",
            "90071992547409930e-1",
            "1234567890123456790",
            "9223372036854775807",
            "18446744073709551615",
            "100000000000000000001",
            "123456789012345678901234567890",
        ] {
            assert!(!fits_f64(text) && !fits_f32(text), "{text}");
        }
        for text in ["16777217", "-16777217.0", "299792458", "4294967295"] {
            assert!(fits_f64(text) && !fits_f32(text), "{text}");
        }
    }

    #[test]
    fn fractions_and_round_numbers_fit() {
        for text in [
            "0.1",
            "16777216",
            "16777217.5",
            "9007199254740992",
            "100000000000000000000",
            "18446744073709551616",
            "1e21",
            "1e23",
            "9.999999999999999e+22",
            "6.02214076e23",
            "3.4028235e+38",
            "inf",
        ] {
            assert!(fits_f64(text) && fits_f32(text), "{text}");
        }
    }

    #[test]
    fn every_way_to_print_a_float_fits_its_type() {
        let powers = (24..1024).map(|exponent| 2_f64.powi(exponent));
        let scattered = (1..3_000_u64).map(|step| {
            let bits = step.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            bits as f64 / 2_f64.powi((step % 48) as i32 - 8)
        });
        for wide in powers.chain(scattered) {
            for text in [
                format!("{wide}"),
                format!("{wide:?}"),
                format!("{wide:.0}"),
                format!("{wide:.14e}"),
                format!("{wide:.16e}"),
            ] {
                assert!(fits_f64(&text), "{text}");
            }
            let narrow = wide as f32;
            for text in [
                format!("{narrow}"),
                format!("{narrow:.0}"),
                format!("{narrow:.8e}"),
                format!("{}", f64::from(narrow)),
                format!("{:.0}", narrow.to_string().parse::<f64>().unwrap()),
            ] {
                assert!(fits_f32(&text), "{text}");
            }
        }
    }
}
