package hostd

import (
	"cmp"
	"time"

	"hostd.local/sdk/internal/calendar"
)

const wantedDate = "a date such as 2025-01-31, in the years 1 to 9999"

// Date is a day of the Gregorian calendar in the years 1 to 9999, without a time zone. Callers give and get it as
// YYYY-MM-DD.
//
// It works with == and as the key of a map. Its zero value is 0001-01-01. The errors of its functions are those of
// [InvalidArgument], so a command can return them.
type Date struct{ value calendar.Date }

func checkedDate(value calendar.Date, ok bool) (Date, error) {
	if !ok {
		return Date{}, InvalidArgument("expected " + wantedDate)
	}
	return Date{value}, nil
}

// NewDate returns a date. Unlike [time.Date], it fails for a day that does not exist, such as February 30.
func NewDate(year int, month time.Month, day int) (Date, error) {
	return checkedDate(calendar.NewDate(year, month, day))
}

// DateOf returns the day that a [time.Time] has in its own location. It fails outside the years 1 to 9999.
func DateOf(t time.Time) (Date, error) { return NewDate(t.Date()) }

// ParseDate reads YYYY-MM-DD.
func ParseDate(text string) (Date, error) { return checkedDate(calendar.ParseDate(text)) }

// Start returns the midnight in UTC with which it begins.
func (d Date) Start() Timestamp { return Timestamp{d.value.Start()} }

// Year returns its year.
func (d Date) Year() int { return d.Start().Time().Year() }

// Month returns its month.
func (d Date) Month() time.Month { return d.Start().Time().Month() }

// Day returns its day of the month.
func (d Date) Day() int { return d.Start().Time().Day() }

// Weekday returns its day of the week.
func (d Date) Weekday() time.Weekday { return d.Start().Time().Weekday() }

// AddDays returns the date after a number of days, which may be negative. It fails outside the years 1 to 9999.
func (d Date) AddDays(days int) (Date, error) {
	// A sum that wraps around is far out of range too.
	return checkedDate(calendar.FromUnixDays(d.value.UnixDays() + int64(days)))
}

// AddMonths returns the same day after a number of months, which may be negative. It fails if that month has no such day.
func (d Date) AddMonths(months int) (Date, error) {
	year, month, day := d.Start().Time().Date()
	total := 12*year + int(month) - 1 + months
	return NewDate(total/12, time.Month(total%12+1), day)
}

// DaysSince returns how many days after another date this one is. It is negative if this one is earlier.
func (d Date) DaysSince(other Date) int { return int(d.value - other.value) }

// Compare returns -1, 0 or 1 if this date is before, equal to or after the other.
func (d Date) Compare(other Date) int { return cmp.Compare(d.value, other.value) }

// Before says whether this date is earlier than the other.
func (d Date) Before(other Date) bool { return d.value < other.value }

// After says whether this date is later than the other.
func (d Date) After(other Date) bool { return d.value > other.value }

// IsZero says whether it is the zero value.
func (d Date) IsZero() bool { return d == Date{} }

// String returns YYYY-MM-DD.
func (d Date) String() string { return d.value.String() }

// MarshalText returns [Date.String], for example for JSON.
func (d Date) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText is [ParseDate].
func (d *Date) UnmarshalText(text []byte) (err error) {
	*d, err = ParseDate(string(text))
	return err
}
