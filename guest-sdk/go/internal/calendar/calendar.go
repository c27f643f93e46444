// Package calendar has the ranges and the text of timestamps and dates. It avoids time.Parse, which drops digits after the
// ninth and would add the code for time zones to every plugin.
package calendar

import (
	"strings"
	"time"
)

const (
	secondsPerDay = 86_400
	// epochDay and lastDay are 1970-01-01 and 9999-12-31, in days since 0001-01-01.
	epochDay    = 719_162
	lastDay     = 3_652_058
	epochSecond = epochDay * secondsPerDay
	lastSecond  = (lastDay+1)*secondsPerDay - 1
)

// Timestamp counts from 0001-01-01T00:00:00Z, so that its zero value is that of time.Time.
type Timestamp struct{ seconds, nanoseconds int64 }

// FromUnix returns a timestamp, if it is in range. The nanoseconds are from 0 to 999 999 999.
func FromUnix(seconds, nanoseconds int64) (Timestamp, bool) {
	if seconds < -epochSecond || seconds > lastSecond-epochSecond {
		return Timestamp{}, false
	}
	return Timestamp{seconds + epochSecond, nanoseconds}, true
}

// Unix is the inverse of [FromUnix].
func (t Timestamp) Unix() (seconds, nanoseconds int64) { return t.seconds - epochSecond, t.nanoseconds }

// Time returns the same instant, in UTC.
func (t Timestamp) Time() time.Time { return time.Unix(t.Unix()).UTC() }

// Date returns its day in UTC.
func (t Timestamp) Date() Date { return Date(t.seconds / secondsPerDay) }

// String returns RFC 3339 in UTC, with the fewest of 0, 3, 6 and 9 decimals that are exact.
func (t Timestamp) String() string {
	second := int(t.seconds % secondsPerDay)
	text := fill("T00:00:00.000000000", second/3600, second/60%60, second%60, int(t.nanoseconds))
	for strings.HasSuffix(text, "000") {
		text = text[:len(text)-3]
	}
	return t.Date().String() + strings.TrimSuffix(text, ".") + "Z"
}

// ParseTimestamp reads RFC 3339 with any offset.
func ParseTimestamp(text string) (Timestamp, bool) {
	text, offset, hasOffset := cutOffset(text)
	text, fraction, hasFraction := strings.Cut(text, ".")
	if !hasOffset || len(text) < 11 || strings.IndexByte("Tt ", text[10]) < 0 || hasFraction && fraction == "" {
		return Timestamp{}, false
	}
	date, isDate := ParseDate(text[:10])
	clock, isClock := scan("00:00:00", text[11:])
	fraction += "000000000"
	nanoseconds, isFraction := scan("000000000", fraction[:9])
	isExact := strings.Trim(fraction[9:], "0") == ""
	if !isDate || !isClock || !isFraction || !isExact || clock[0] > 23 || clock[1] > 59 || clock[2] > 59 {
		return Timestamp{}, false
	}
	return FromUnix(date.UnixDays()*secondsPerDay+int64(clock[0]*3600+clock[1]*60+clock[2]-offset), int64(nanoseconds[0]))
}

// cutOffset takes Z or an offset such as +02:00 off the end.
func cutOffset(text string) (rest string, seconds int, ok bool) {
	if strings.HasSuffix(text, "Z") || strings.HasSuffix(text, "z") {
		return text[:len(text)-1], 0, true
	}
	sign := strings.LastIndexAny(text, "+-")
	n, ok := scan("00:00", text[sign+1:])
	if sign < 0 || !ok || n[0] > 23 || n[1] > 59 {
		return "", 0, false
	}
	if seconds = n[0]*3600 + n[1]*60; text[sign] == '-' {
		seconds = -seconds
	}
	return text[:sign], seconds, true
}

// Date counts days from 0001-01-01.
type Date int32

// FromUnixDays returns the date so many days after 1970-01-01, if it is in range.
func FromUnixDays(days int64) (Date, bool) {
	if days < -epochDay || days > lastDay-epochDay {
		return 0, false
	}
	return Date(days + epochDay), true
}

// NewDate returns a date, if it exists and is in range.
func NewDate(year int, month time.Month, day int) (Date, bool) {
	start := time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
	if y, m, d := start.Date(); y != year || m != month || d != day {
		return 0, false
	}
	return FromUnixDays(start.Unix() / secondsPerDay)
}

// UnixDays is the inverse of [FromUnixDays].
func (d Date) UnixDays() int64 { return int64(d) - epochDay }

// Start returns its midnight in UTC.
func (d Date) Start() Timestamp { return Timestamp{seconds: int64(d) * secondsPerDay} }

// String returns YYYY-MM-DD.
func (d Date) String() string {
	year, month, day := d.Start().Time().Date()
	return fill("0000-00-00", year, int(month), day)
}

// ParseDate reads YYYY-MM-DD.
func ParseDate(text string) (Date, bool) {
	n, ok := scan("0000-00-00", text)
	if !ok {
		return 0, false
	}
	return NewDate(n[0], time.Month(n[1]), n[2])
}

// scan reads one number for each run of zeros in a pattern.
func scan(pattern, text string) (numbers [3]int, ok bool) {
	if len(text) != len(pattern) {
		return numbers, false
	}
	for i, run := 0, 0; i < len(text); i++ {
		switch digit := text[i] - '0'; {
		case pattern[i] == '0' && digit <= 9:
			numbers[run] = numbers[run]*10 + int(digit)
		case pattern[i] == text[i]:
			run++
		default:
			return numbers, false
		}
	}
	return numbers, true
}

// fill writes one number over each run of zeros in a pattern.
func fill(pattern string, numbers ...int) string {
	text := []byte(pattern)
	for i, run := len(text)-1, len(numbers)-1; i >= 0; i-- {
		if text[i] != '0' {
			run--
			continue
		}
		text[i] += byte(numbers[run] % 10)
		numbers[run] /= 10
	}
	return string(text)
}
