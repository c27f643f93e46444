package hostd

import (
	"math"
	"math/bits"
	"strconv"
	"strings"
	"time"

	"hostd.local/sdk/internal/calendar"
)

// parseTime reads `now`, nanoseconds since the Unix epoch, a duration from now on, or a date in UTC.
func parseTime(text string) (Time, bool) {
	if text == "now" {
		return current.Now(), true
	}
	if nanoseconds, isNegative, ok := parseInteger([]byte(text)); ok {
		t, fits := current.timeOf(time.Unix(int64(nanoseconds/1e9), int64(nanoseconds%1e9)))
		return t, fits && !isNegative
	}
	ago, isPast := strings.CutPrefix(text, "-")
	if duration, ok := parseDuration(ago); ok {
		if isPast {
			duration = -duration
		}
		return current.Now().add(duration)
	}
	// The Z is optional here, and so are the digits after the point.
	text = strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(text, "+00:00"), "Z"), ".")
	date, ok := calendar.ParseTimestamp(text + "Z")
	if !ok {
		return 0, false
	}
	return current.timeOf(date.Time())
}

// parseDuration reads the syntax of https://docs.rs/humantime, such as `1h 30m` or `1.5d`, up to 292 years.
func parseDuration(text string) (time.Duration, bool) {
	if text == "0" {
		return 0, true
	}
	var total uint64
	for text = strings.TrimSpace(text); ; {
		afterNumber := strings.TrimLeft(text, "0123456789. \t")
		number := strings.Join(strings.Fields(text[:len(text)-len(afterNumber)]), "")
		unitEnd := strings.IndexAny(afterNumber+" ", "0123456789 \t")
		part, ok := scale(number, unitLength(afterNumber[:unitEnd]))
		if total += part; !ok || total > math.MaxInt64 {
			return 0, false
		}
		if text = afterNumber[unitEnd:]; text == "" {
			return time.Duration(total), true
		}
	}
}

// scale multiplies a decimal number with a unit. The product must be whole nanoseconds that fit an int64.
func scale(number string, unit time.Duration) (uint64, bool) {
	whole, fraction, _ := strings.Cut(number, ".")
	count, err := strconv.ParseUint(whole, 10, 64)
	if err != nil || unit == 0 || strings.Contains(fraction, ".") {
		return 0, false
	}
	high, product := bits.Mul64(count, uint64(unit))
	if high > 0 || product > math.MaxInt64 {
		return 0, false
	}
	var rest uint64
	for i := len(fraction) - 1; i >= 0; i-- {
		if rest += uint64(fraction[i]-'0') * uint64(unit); rest%10 != 0 {
			return 0, false
		}
		rest /= 10
	}
	return product + rest, product+rest <= math.MaxInt64
}

func unitLength(unit string) time.Duration {
	switch unit {
	case "nanos", "nsec", "ns":
		return time.Nanosecond
	case "usec", "us", "µs":
		return time.Microsecond
	case "millis", "msec", "ms":
		return time.Millisecond
	case "seconds", "second", "secs", "sec", "s":
		return time.Second
	case "minutes", "minute", "mins", "min", "m":
		return time.Minute
	case "hours", "hour", "hrs", "hr", "h":
		return time.Hour
	case "days", "day", "d":
		return 24 * time.Hour
	case "weeks", "week", "wks", "wk", "w":
		return 7 * 24 * time.Hour
	case "months", "month", "M":
		return 2_630_016 * time.Second // 30.44 days
	case "years", "year", "yrs", "yr", "y":
		return 31_557_600 * time.Second // 365.25 days
	}
	return 0
}
