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
// Callers give and get times as dates. [View.Date] and [View.TimeOf] convert to and from [time.Time].
type Time uint64

// Add returns the time after a duration. It stops at the ends of the range, in the years 1970 and 2554.
func (t Time) Add(d time.Duration) Time {
	if d < 0 {
		return t - min(t, Time(-d))
	}
	return t + min(math.MaxUint64-t, Time(d))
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
	date := t.Add(v.dateOffset())
	return time.Unix(int64(date/1e9), int64(date%1e9)).UTC()
}

// TimeOf returns the time that has a date.
func (v *View) TimeOf(date time.Time) Time {
	seconds := min(date.Unix(), math.MaxUint64/1_000_000_000)
	if seconds < 0 {
		return 0
	}
	return (Time(seconds) * 1e9).Add(time.Duration(date.Nanosecond())).Add(-v.dateOffset())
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
	id := newParser(reflect.TypeFor[ID](), "the id of hostd.OnTimer")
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
