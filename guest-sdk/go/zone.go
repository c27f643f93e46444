package hostd

import (
	"sort"
	"time"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Zone is the name of a time zone in the IANA database. Its rules are in the cluster's state, so its methods work only in
// commands. For an unknown zone they return the error of [InvalidArgument].
//
//	const berlin hostd.Zone = "Europe/Berlin"
type Zone string

// Name returns the name as the database spells it.
func (z Zone) Name() (string, error) {
	name, isKnown := host.ZoneName(z.text())
	if !isKnown {
		return "", z.unknown()
	}
	return name, nil
}

// Local returns what the zone's clocks show at an instant.
func (z Zone) Local(t Timestamp) (LocalTime, error) {
	seconds, isKnown := host.ZoneOffset(z.text(), t.Time().Unix())
	if !isKnown {
		return LocalTime{}, z.unknown()
	}
	offset := time.Duration(seconds) * time.Second
	shown := t.Time().Add(offset)
	date, err := DateOf(shown)
	if err != nil {
		return LocalTime{}, err
	}
	return LocalTime{date, shown.Hour(), shown.Minute(), shown.Second(), shown.Nanosecond(), seconds}, nil
}

// At returns the instant at which the zone's clocks show a time. If they show it twice, that is the first one. If they skip
// it, it is later by the length of the gap: 02:30 becomes 03:30.
func (z Zone) At(date Date, hour, minute, second int) (Timestamp, error) {
	if uint(hour) > 23 || uint(minute) > 59 || uint(second) > 59 {
		return Timestamp{}, InvalidArgument("expected a time from 00:00:00 to 23:59:59")
	}
	local := date.Start().Time().Unix() + int64(3600*hour+60*minute+second)
	offset, isKnown := host.ZoneLocalOffset(z.text(), local)
	if !isKnown {
		return Timestamp{}, z.unknown()
	}
	return TimestampOf(time.Unix(local-int64(offset), 0))
}

// StartOf returns the first instant of a day in the zone. If the clocks skip midnight, that is the end of the gap.
func (z Zone) StartOf(date Date) (Timestamp, error) {
	midnight, err := z.At(date, 0, 0, 0)
	if err != nil {
		return midnight, err
	}
	latest := midnight.Time().Unix()
	offset, _ := host.ZoneOffset(z.text(), latest)
	// The two differ only in a gap, which can begin before midnight.
	earliest := date.Start().Time().Unix() - int64(offset)
	skipped := sort.Search(int(latest-earliest), func(seconds int) bool {
		then, _ := host.ZoneOffset(z.text(), earliest+int64(seconds))
		return then == offset
	})
	return TimestampOf(time.Unix(earliest+int64(skipped), 0))
}

func (z Zone) text() string {
	if !declared.isComplete {
		codec.Mistake("time zone "+string(z), "its rules are in the cluster's state, so use it in a command")
	}
	return validText(string(z))
}

func (z Zone) unknown() error {
	return InvalidArgument("unknown time zone '%.64s'; use a name such as Europe/Berlin", string(z))
}

// LocalTime is what the clocks of a [Zone] show. For the same time on another day, use [Date.AddDays] and [Zone.At].
type LocalTime struct {
	Date                             Date
	Hour, Minute, Second, Nanosecond int
	// OffsetSeconds is how far the clocks are ahead of UTC.
	OffsetSeconds int
}

// Format is [time.Time.Format]. It writes the offset for a zone's abbreviation.
func (l LocalTime) Format(layout string) string {
	year, month, day := l.Date.Start().Time().Date()
	return time.Date(year, month, day, l.Hour, l.Minute, l.Second, l.Nanosecond, time.FixedZone("", l.OffsetSeconds)).Format(layout)
}

// String returns text such as 2025-07-01T09:00:00+02:00. Some offsets of the past also have seconds.
func (l LocalTime) String() string {
	// The decimals are those of a timestamp.
	layout := "2006-01-02T15:04:05"
	switch {
	case l.Nanosecond%1e3 != 0:
		layout += ".000000000"
	case l.Nanosecond%1e6 != 0:
		layout += ".000000"
	case l.Nanosecond != 0:
		layout += ".000"
	}
	if l.OffsetSeconds%60 != 0 {
		return l.Format(layout + "-07:00:00")
	}
	return l.Format(layout + "-07:00")
}
