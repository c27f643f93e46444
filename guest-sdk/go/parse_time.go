package hostd

import (
	"math"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// parseTime reads `now`, nanoseconds since the Unix epoch, a duration from now on, or a date in UTC.
func parseTime(text string) (Time, bool) {
	if text == "now" {
		return current.Now(), true
	}
	if nanoseconds, isNegative, ok := parseInteger([]byte(text)); ok {
		return Time(nanoseconds).Add(-current.dateOffset()), !isNegative
	}
	ago, isPast := strings.CutPrefix(text, "-")
	if duration, ok := parseDuration(ago); ok {
		if isPast {
			duration = -duration
		}
		return current.Now().Add(duration), true
	}
	date, ok := parseDate(text)
	if !ok {
		return 0, false
	}
	return current.TimeOf(date), true
}

// parseDate reads 2025-01-31T12:00:00.5Z, also with a space for the T and without the Z. time.Parse would add the code
// for time zones to every plugin.
func parseDate(text string) (time.Time, bool) {
	text = strings.TrimSuffix(strings.TrimSuffix(text, "+00:00"), "Z")
	text, fraction, _ := strings.Cut(text, ".")
	parts := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune("-T :", r) })
	if len(text) != len("2006-01-02T15:04:05") || len(parts) != 6 {
		return time.Time{}, false
	}
	var n [7]int
	for i, part := range append(parts, (fraction + "000000000")[:9]) {
		number, err := strconv.ParseUint(part, 10, 32)
		if err != nil {
			return time.Time{}, false
		}
		n[i] = int(number)
	}
	// A leap second counts as the second before it.
	date := time.Date(n[0], time.Month(n[1]), n[2], n[3], n[4], min(n[5], 59), n[6], time.UTC)
	return date, n[0] >= 1970 && int(date.Month()) == n[1] && date.Day() == n[2] && date.Minute() == n[4] && n[5] <= 60
}

// parseDuration reads the syntax of https://docs.rs/humantime, such as `1h 30m` or `1.5d`. A duration of more than 292
// years becomes the longest one.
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
		if !ok {
			return 0, false
		}
		total = min(total+part, math.MaxInt64)
		if text = afterNumber[unitEnd:]; text == "" {
			return time.Duration(total), true
		}
	}
}

// scale multiplies a decimal number with a unit, up to the largest int64.
func scale(number string, unit time.Duration) (uint64, bool) {
	whole, fraction, _ := strings.Cut(number, ".")
	count, err := strconv.ParseUint(whole, 10, 64)
	if err != nil || unit == 0 || strings.Contains(fraction, ".") {
		return 0, false
	}
	high, product := bits.Mul64(count, uint64(unit))
	if high > 0 || product > math.MaxInt64 {
		return math.MaxInt64, true
	}
	var rest uint64
	for i := len(fraction) - 1; i >= 0; i-- {
		rest = (rest + uint64(fraction[i]-'0')*uint64(unit)) / 10
	}
	return min(product+rest, math.MaxInt64), true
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
