package hostd

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"hostd.local/sdk/internal/codec"
)

// setClock gives the test a command in 2023, in a cluster whose clock was set back by 3 seconds.
func setClock(t *testing.T) {
	current.View = View{now: 1.7e18, offset: -3 * time.Second, hasOffset: true}
	t.Cleanup(func() { current = Context{} })
}

func TestTimestampsAndDatesHaveTheTextOfTheVectors(t *testing.T) {
	for _, vector := range readVectors(t).Values {
		if vector.Type == "timestamp" || vector.Type == "date" {
			value := reflect.New(planFor(t, vector.Type).Go).Interface()
			text := must(json.Marshal(vector.JSON))
			if err := json.Unmarshal(text, value); err != nil || !bytes.Equal(must(json.Marshal(value)), text) {
				t.Errorf("%s becomes %v, %v", text, value, err)
			}
		}
	}
}

func TestTimestampsAgreeWithPackageTime(t *testing.T) {
	random, plan := rand.New(rand.NewPCG(1, 2)), codec.Of(reflect.TypeFor[Timestamp](), "")
	for range 10_000 {
		seconds := (random.Int64N(315e9) - 62e9) >> random.IntN(40)
		want := time.Unix(seconds, random.Int64N(1e9)).In(time.FixedZone("", 60*(random.IntN(2879)-1439)))
		got := must(ParseTimestamp(want.Format(time.RFC3339Nano)))
		var decoded Timestamp
		plan.Decode(plan.Append(nil, codec.Pointer(&got)), codec.Pointer(&decoded))
		shown := must(time.Parse(time.RFC3339, got.String()))
		if !shown.Equal(want) || decoded != got || got.Date() != must(DateOf(want.UTC())) {
			t.Fatal(want, got, decoded, shown)
		}
	}
}

func TestDatesAndTimestampsCountAcross1970(t *testing.T) {
	day := must(NewDate(1969, time.December, 31))
	later := must(day.AddMonths(1))
	if later.String() != "1970-01-31" || later.DaysSince(day) != 31 || !day.Before(later) || day.Weekday() != time.Wednesday {
		t.Error(day, later)
	}
	noon := must(day.Start().Add(12*time.Hour + 1)).Truncate(time.Second)
	if must(day.Start().Sub(noon)) != -12*time.Hour || !noon.After(day.Start()) {
		t.Error(noon)
	}
}

func TestATimestampIsATimeWithTheCorrectionOfTheClock(t *testing.T) {
	setClock(t)
	if now := current.Timestamp(); now.Time().UnixNano() != 1.7e18-3e9 || must(current.ToTime(now)) != current.Now() {
		t.Error(now)
	}
	if got := current.ToTimestamp(0).String(); got != "1969-12-31T23:59:57Z" {
		t.Error(got)
	}
}

func TestTextThatIsNoExactInstantIsRefused(t *testing.T) {
	setClock(t)
	for _, text := range []string{
		"", "Z", "2040-06-01T09:00:00", "2040-06-01T24:00:00Z", "2040-02-30T09:00:00Z", "2016-12-31T23:59:60Z",
		"2040-06-01T09:00:00.Z", "2040-06-01T09:00:00.0000000001Z", "0001-01-01T00:00:00+00:01", "9999-12-31T23:59:59-00:01",
	} {
		if got, err := ParseTimestamp(text); err == nil {
			t.Errorf("%q is the timestamp %v", text, got)
		}
	}
	for _, text := range []string{"-100y", "300y", "2600-01-01T00:00:00Z", "2016-12-31T23:59:60Z"} {
		if got, ok := parseTime(text); ok {
			t.Errorf("%q is the time %v", text, got)
		}
	}
}

func TestAValueThatDoesNotFitIsNotTheNearestOne(t *testing.T) {
	setClock(t)
	born := must(NewDate(1965, time.March, 4))
	for name, mistake := range map[string]func(){
		"TimeOf 1965":      func() { current.TimeOf(born.Start().Time()) },
		"ToTime 2554":      func() { must(current.ToTime(must(ParseTimestamp("2554-07-21T23:34:30.8Z")))) },
		"before year 1":    func() { must(Timestamp{}.Add(-1)) },
		"between instants": func() { must(born.Start().Sub(Timestamp{})) },
		"February 29":      func() { must(NewDate(1900, time.February, 29)) },
		"many days":        func() { must(born.AddDays(1 << 32)) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() { _ = recover() }()
			mistake()
			t.Error("it succeeds")
		})
	}
	if plan := codec.Of(reflect.TypeFor[time.Duration](), ""); plan.SetInteger(plan.New(), 1<<63, false) {
		t.Error("a duration of more than 292 years is read")
	}
}

func TestJobsHaveTimestampsAndDatesAsI128AndI32(t *testing.T) {
	value := struct {
		Tuple
		At  Timestamp
		Day Date
	}{At: must(TimestampOf(time.Unix(0, -2))), Day: must(ParseDate("1970-01-02"))}
	plan := codec.Of(reflect.TypeOf(value), "")
	checkHex(t, value, plan.AppendJobKey(nil, codec.Pointer(&value)), "7f"+strings.Repeat("ff", 14)+"fe80000001")
	checkHex(t, value, plan.AppendJobState(nil, codec.Pointer(&value)), "fe"+strings.Repeat("ff", 15)+"01000000")
}
