use super::Decimal;
use super::Rounding::{Ceiling, Down, Exact, Floor, HalfEven, HalfUp, Up};
use crate::{Result, decimal};

fn of<const SCALE: u8>(text: &str) -> Decimal<SCALE> {
    text.parse().unwrap()
}

fn shown<const SCALE: u8>(result: Result<Decimal<SCALE>>) -> String {
    result.map_or_else(|error| error.code().into(), |number| number.to_string())
}

#[test]
fn text_is_kept_or_refused() {
    for (text, kept) in [("-0", "0.00"), ("-0.05", "-0.05"), ("012.3000", "12.30")] {
        assert_eq!(shown::<2>(text.parse()), kept);
    }
    for text in [
        "",
        "-",
        ".5",
        "5.",
        "1.005",
        "1.2.3",
        " 1",
        "--1",
        "NaN",
        &"9".repeat(27),
        &"9".repeat(60),
    ] {
        assert_eq!(shown::<2>(text.parse()), "invalid_argument", "{text}");
    }
    assert_eq!(
        Decimal::<28>::MIN,
        decimal!(-0.9999999999999999999999999999)
    );
    assert_eq!(of::<2>("1000.5"), decimal!(1_000.5));
    assert_eq!(format!("{:>7.1}", of::<2>("-1.25")), "  -1.25");
}

#[test]
fn each_rounding_goes_its_way() {
    for (number, rounded) in [
        ("2.5", "2 3 2 3 2 3 inexact"),
        ("-3.5", "-4 -4 -3 -4 -4 -3 inexact"),
        ("2.501", "3 3 2 3 2 3 inexact"),
        ("-0.499", "0 0 0 -1 -1 0 inexact"),
        ("-7", "-7 -7 -7 -7 -7 -7 -7"),
    ] {
        let all = [HalfEven, HalfUp, Down, Up, Floor, Ceiling, Exact];
        let all = all.map(|how| shown::<0>(of::<3>(number).round(how)));
        assert_eq!(all.join(" "), rounded);
    }
}

#[test]
fn a_result_is_rounded_once_however_many_digits_it_has() {
    let (most, tiny) = (Decimal::<28>::MAX, Decimal::<28>(1));
    assert_eq!(most.mul_rounded(most, Down).unwrap(), most - tiny);
    assert_eq!(most.mul_rounded(most, Up).unwrap(), most);
    assert_eq!(shown::<0>(tiny.mul_rounded(tiny, Ceiling)), "1");
    // Rounded to 28 digits first, this would be a half.
    assert_eq!(shown::<0>(most.div_rounded(2, HalfUp)), "0");
    assert_eq!(
        shown::<4>(of::<2>("2").div_rounded(of::<20>("-0.3"), HalfEven)),
        "-6.6667"
    );
    assert_eq!(shown::<2>(most.div_rounded(0, Down)), "division_by_zero");
}

#[test]
fn overflow_is_an_error() {
    let most = Decimal::<0>::MAX;
    assert_eq!(shown(most.try_add(1.into())), "overflow");
    assert_eq!(shown((-most).try_sub(1.into())), "overflow");
    assert_eq!(shown(most.try_mul(i64::MIN)), "overflow");
    assert_eq!(shown::<1>(most.round(Down)), "overflow");
    assert_eq!(shown::<28>(most.mul_rounded(most, Down)), "overflow");
    assert_eq!(
        shown::<28>(most.div_rounded(Decimal::<28>(1), Down)),
        "overflow"
    );
}

#[test]
#[should_panic(expected = "overflow")]
fn an_operator_panics_on_overflow() {
    let _: Decimal<2> = [Decimal::MAX, decimal!(0.01)].iter().sum();
}

#[cfg(feature = "rust_decimal")]
#[test]
fn the_librarys_decimals_are_kept_or_refused() {
    use rust_decimal::Decimal as Library;
    let least = Decimal::<28>::MIN;
    assert_eq!(Library::from(least).to_string(), least.to_string());
    for (number, converted) in [
        (Library::new(1500, 3), "1.50"),
        (-Library::ZERO, "0.00"),
        (Library::new(1505, 3), "inexact"),
        (Library::MAX, "overflow"),
    ] {
        assert_eq!(shown::<2>(number.try_into()), converted);
    }
}
