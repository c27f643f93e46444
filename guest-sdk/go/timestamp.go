package hostd

import (
	"time"

	"hostd.local/sdk/internal/calendar"
)

const wantedTimestamp = "a timestamp such as 2025-01-31T12:00:00Z, with an offset, in the years 1 to 9999"

// Timestamp is an instant in the years 1 to 9999, in nanoseconds. A stored timestamp never changes, even if the cluster's
// clock is corrected. Callers give and get it in RFC 3339.
//
// It works with == and as the key of a map. Its zero value is that of [time.Time], 0001-01-01T00:00:00Z. The errors of its
// functions are those of [InvalidArgument], so a command can return them.
type Timestamp struct{ value calendar.Timestamp }

// TimestampOf returns the instant of a [time.Time]. It fails outside the years 1 to 9999.
func TimestampOf(t time.Time) (Timestamp, error) {
	value, ok := calendar.FromUnix(t.Unix(), int64(t.Nanosecond()))
	if !ok {
		return Timestamp{}, InvalidArgument("a timestamp must be in the years 1 to 9999")
	}
	return Timestamp{value}, nil
}

// ParseTimestamp reads RFC 3339 with any offset. It refuses leap seconds and fractions of a nanosecond.
func ParseTimestamp(text string) (Timestamp, error) {
	value, ok := calendar.ParseTimestamp(text)
	if !ok {
		return Timestamp{}, InvalidArgument("expected " + wantedTimestamp)
	}
	return Timestamp{value}, nil
}

// Time returns the same instant, in UTC.
func (t Timestamp) Time() time.Time { return t.value.Time() }

// Date returns its day in UTC. For another zone, use [Zone.Local].
func (t Timestamp) Date() Date { return Date{t.value.Date()} }

// Add returns the timestamp after a duration, which may be negative. It fails outside the years 1 to 9999.
func (t Timestamp) Add(d time.Duration) (Timestamp, error) { return TimestampOf(t.Time().Add(d)) }

// Sub returns how long after another timestamp this one is. It fails beyond the 292 years that a duration can hold.
func (t Timestamp) Sub(other Timestamp) (time.Duration, error) {
	d := t.Time().Sub(other.Time())
	if !other.Time().Add(d).Equal(t.Time()) {
		return 0, InvalidArgument("the timestamps must be at most 292 years apart")
	}
	return d, nil
}

// Truncate rounds down to a multiple of a duration, as [time.Time.Truncate] does.
func (t Timestamp) Truncate(d time.Duration) Timestamp {
	// Multiples count from the earliest timestamp, so the result is in range.
	truncated, _ := TimestampOf(t.Time().Truncate(d))
	return truncated
}

// Compare returns -1, 0 or 1 if this timestamp is before, equal to or after the other.
func (t Timestamp) Compare(other Timestamp) int { return t.Time().Compare(other.Time()) }

// Before says whether this timestamp is earlier than the other.
func (t Timestamp) Before(other Timestamp) bool { return t.Compare(other) < 0 }

// After says whether this timestamp is later than the other.
func (t Timestamp) After(other Timestamp) bool { return t.Compare(other) > 0 }

// IsZero says whether it is the zero value.
func (t Timestamp) IsZero() bool { return t == Timestamp{} }

// String returns RFC 3339 in UTC, with 0, 3, 6 or 9 decimals.
func (t Timestamp) String() string { return t.value.String() }

// MarshalText returns [Timestamp.String], for example for JSON.
func (t Timestamp) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText is [ParseTimestamp].
func (t *Timestamp) UnmarshalText(text []byte) (err error) {
	*t, err = ParseTimestamp(string(text))
	return err
}
