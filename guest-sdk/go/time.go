package hostd

import (
	"math"
	"reflect"
	"time"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Time is a point on the cluster's clock, in nanoseconds. This clock measures elapsed time: a deadline in one minute ends
// after one minute, even if a machine's clock is set meanwhile. Compare times with < and ==.
//
// Callers give and get times as dates, and the date of a time moves when the cluster's clock is corrected. So use it for
// TTLs and timers, and store dates as a [Timestamp] or a [Date].
type Time uint64

const timeOutOfRange = "a hostd.Time must be in the years 1970 to 2554; use hostd.Timestamp for dates"

// Add returns the time after a duration. It panics outside the years 1970 to 2554.
func (t Time) Add(d time.Duration) Time {
	sum, fits := t.add(d)
	if !fits {
		panic(timeOutOfRange)
	}
	return sum
}

func (t Time) add(d time.Duration) (sum Time, fits bool) {
	sum = t + Time(d)
	return sum, (sum < t) == (d < 0)
}

// Sub returns how long after another time this one is, up to 292 years. It is negative if this one is earlier.
func (t Time) Sub(other Time) time.Duration {
	if t < other {
		return -other.Sub(t)
	}
	return time.Duration(min(t-other, math.MaxInt64))
}

// Now returns the command's time. It is the same on every node, and later than that of every earlier command.
//
// If nothing was written for a while, a read that calls Now takes as long as a write. [View.IsPast] mostly avoids that.
func (v *View) Now() Time {
	if v.now == 0 {
		v.now = Time(host.Now())
	}
	return v.now
}

// IsPast says whether a deadline has passed.
func (v *View) IsPast(deadline Time) bool {
	// Most deadlines are far enough away that the exact time does not matter.
	return deadline <= Time(host.Latest()) && deadline <= v.Now()
}

// HasPassed says whether it is this time or later. A live query that asks this runs again at that time. After [View.Now] or
// [View.IsPast] it runs again each second.
func (*View) HasPassed(deadline Time) bool { return host.HasPassed(uint64(deadline)) }

// Date returns the date of a time, in UTC. The date of [View.Now] is what [time.Now] returns.
func (v *View) Date(t Time) time.Time {
	return time.Unix(int64(t/1e9), int64(t%1e9)).Add(v.dateOffset()).UTC()
}

// TimeOf returns the time that has a date. It panics outside the years 1970 to 2554, where [View.ToTime] returns an error.
func (v *View) TimeOf(date time.Time) Time {
	t, fits := v.timeOf(date)
	if !fits {
		panic(timeOutOfRange)
	}
	return t
}

func (v *View) timeOf(date time.Time) (t Time, fits bool) {
	// The Unix epoch stands for "always", as in `since 0`, so it fits with any correction of the clock.
	isEpoch := date.Equal(time.Unix(0, 0))
	date = date.Add(-v.dateOffset())
	if date.Unix() < 0 || date.Unix() > math.MaxUint64/1_000_000_000 {
		return 0, isEpoch
	}
	return (Time(date.Unix()) * 1e9).add(time.Duration(date.Nanosecond()))
}

// Timestamp returns the command's date and time, which is the same on every node. Unlike [View.Now], it goes back if the
// cluster's clock is set back. In a read it costs as much as Now.
func (v *View) Timestamp() Timestamp { return v.ToTimestamp(v.Now()) }

// ToTimestamp returns the date that a time has now.
func (v *View) ToTimestamp(t Time) Timestamp {
	// Every time is in the range of timestamps.
	timestamp, _ := TimestampOf(v.Date(t))
	return timestamp
}

// ToTime returns the time that has this date now, as for [View.HasPassed] or [Job.StartAt]. It fails with the error of
// [InvalidArgument] outside the years 1970 to 2554.
func (v *View) ToTime(timestamp Timestamp) (Time, error) {
	t, fits := v.timeOf(timestamp.Time())
	if !fits {
		return 0, InvalidArgument("a time on the cluster's clock must be in the years 1970 to 2554")
	}
	return t, nil
}

// dateOffset returns what to add to a time for its date.
func (v *View) dateOffset() time.Duration {
	if !v.hasOffset {
		v.offset, v.hasOffset = Time(host.Date()).Sub(v.Now()), true
	}
	return v.offset
}

// SetTimer calls the function of [OnTimer] at this time or soon after, once and never early, also after restarts. A timer
// with the same id moves to this time.
func (*Context) SetTimer(id string, at Time) { host.SetTimer(id, uint64(at)) }

// SetTimerAfter is [Context.SetTimer] for the time after a delay.
func (c *Context) SetTimerAfter(id string, delay time.Duration) { c.SetTimer(id, c.Now().Add(delay)) }

// SetTimerAt is [Context.SetTimer] for a timestamp. Any past one is due at once, and one after the year 2554 fails. The
// timer waits for the time that is left now, also if the cluster's clock is corrected meanwhile.
func (c *Context) SetTimerAt(id string, at Timestamp) error {
	due, err := c.ToTime(at)
	if err != nil && at.After(c.Timestamp()) {
		return err
	}
	c.SetTimer(id, due)
	return nil
}

// CancelTimer removes a timer, if it is set.
func (*Context) CancelTimer(id string) { host.CancelTimer(id) }

// Timer returns the time at which a timer is due, if it is set.
func (*View) Timer(id string) (due Time, isSet bool) {
	at, isSet := host.Timer(id)
	if !isSet {
		return 0, false
	}
	return Time(at), true
}

type timerHandler struct {
	id  parser
	run func(id []byte) error
}

// OnTimer declares the function that is called when a timer is due. It is atomic, as a command is. If it fails, hostd
// keeps the timer as failed.
//
// The id is parsed as an argument is, usually as a string or as []byte. For several kinds of timers, use [NewJob].
func OnTimer[ID any](handle func(ctx *Context, id ID) error) {
	declare("hostd.OnTimer")
	id := newParser(reflect.TypeFor[ID](), nil, "the id of hostd.OnTimer")
	if declared.timer != nil || id.isCompound() {
		codec.Mistake("hostd.OnTimer", "a plugin has one such function, whose id is a string, bytes or a number")
	}
	declared.timer = &timerHandler{id, func(word []byte) error {
		var value ID
		if wanted := id.parse(word, codec.Pointer(&value)); wanted != "" {
			return InvalidArgument("the id of a timer must be %s for the function of hostd.OnTimer", wanted)
		}
		return handle(&current, value)
	}}
}

// wake handles a timer that is due.
func wake(id []byte) error {
	if isJob, err := runStep(id); isJob {
		return err
	}
	if declared.timer == nil {
		current.Logf(LevelError, "timer %q is due, and the plugin does not call hostd.OnTimer", id)
		return nil
	}
	return declared.timer.run(id)
}
