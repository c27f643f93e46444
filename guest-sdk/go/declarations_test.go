package hostd

import (
	"fmt"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"

	"hostd.local/sdk/internal/codec"
)

func resetDeclarations(t *testing.T) {
	t.Cleanup(func() { declared = declarations{} })
	declared = declarations{}
}

func declareCommand[A any]() {
	Read("c", func(*View, A) (None, error) { return None{}, nil })
}

type keyed[T any] struct {
	ID    int `hostd:"key"`
	Value T
}

func TestMistakesAreExplained(t *testing.T) {
	type badTag struct {
		ID int `hostd:"primary"`
	}
	type late struct {
		First  *int
		Second int
	}
	type plainKeyword struct {
		By int `hostd:"keyword=BY"`
	}
	type jsonKey struct {
		Tree tree `hostd:"key"`
	}
	checkMistakes(t, map[string]func(){
		"keyed[chan int].Value: chan int is not supported": func() { NewTable[int, keyed[chan int]]("t") },
		"use hostd.Timestamp":                              func() { NewTable[int, keyed[time.Time]]("t") },
		"which only replies can have":                      func() { NewTable[int, keyed[[]any]]("t") },
		`badTag.ID: the tag has the option "primary"`:      func() { NewTable[int, badTag]("t") },
		"Int.neg: the field is not exported":               func() { NewTable[int, keyed[big.Int]]("t") },
		"argument name of c: the field is not exported":    declareCommand[struct{ name string }],
		"hostd.tree has none":                              func() { NewTable[int, tree]("t") },
		"must be uint64 and not string":                    func() { NewTable[string, order]("t") },
		"must be struct{ Row string; Number uint16 }":      func() { NewTable[string, seat]("t") },
		`order has no field "Buyer"; it has ID, Custo`:     func() { NewTable[uint64, order]("t").Index("i", "Buyer") },
		"an index takes scalars":                           func() { NewTable[int, keyed[[]tree]]("t").Index("i", "Value") },
		"is its second slice":                              func() { NewTable[uint64, order]("t").Index("i", "Seats", "Seats") },
		"needs an index over a slice":                      func() { NewTable[uint64, order]("t").Query(nil).Containing(1) },
		"is a uint64, and the query has a string":          func() { NewTable[uint64, order]("t").Query(nil).Eq("1") },
		`has no field "id" of the type int`:                func() { Select[struct{ ID int }](NewTable[uint64, order]("t")) },
		"must begin with a lowercase letter":               func() { Register(Plugin{Name: "Shop"}) },
		"the fields of a struct, not a string":             declareCommand[string],
		"argument Second of c: an argument that must":      declareCommand[late],
		"so its type is *int":                              declareCommand[plainKeyword],
		"keys inside a JSON argument":                      declareCommand[jsonKey],
		"nothing can follow a repeated argument":           declareCommand[struct{ A, B []int }],
		"another command has this name":                    func() { declareCommand[None](); declareCommand[None]() },
		"not in a command":                                 func() { declared.isComplete = true; NewTopic[int]("t") },
		"float64 cannot be its key":                        func() { NewJob[float64, int]("j", nil) },
		"name a plugin and its command":                    func() { NewReadCall[None, any]("ticket") },
		"call a.b: its arguments are the fields":           func() { NewReadCall[string, any]("a.b") },
		"so it needs MarshalText":                          func() { NewReadCall[struct{ Path path }, any]("a.b") },
		"handler h: it has no function":                    func() { NewHandler[int]("h"); checkHandlers() },
		"hostd.BodyBytesMax needs hostd.Route":             func() { Write[None, None]("c", nil, BodyBytesMax(1)) },
		"hostd.CrossOrigin needs hostd.Route with POST":    func() { Write[None, None]("c", nil, Route("PUT /"), CrossOrigin()) },
		"hostd.CommitOnError needs hostd.Route":            func() { Write[None, None]("c", nil, CommitOnError()) },
		"hostd.DeduplicateByBody needs hostd.Signed":       func() { Write[None, None]("c", nil, Route("POST /"), DeduplicateByBody()) },
		"hostd.Signed needs hostd.Route":                   func() { Write[None, None]("c", nil, Signed(Stripe, "s")) },
		"hostd.OnlyLatest needs":                           func() { Write[None, None]("c", nil, Route("POST /"), OnlyLatest()) },
		"it has a route already":                           func() { Write[None, None]("c", nil, Route("POST /"), Every(time.Hour)) },
		"needs a positive interval":                        func() { Write[None, None]("c", nil, Every(-time.Hour)) },
		"so use it in a command":                           func() { Zone("UTC").StartOf(Date{}) },
		"another invariant has this name":                  func() { Invariant("i", nil); Invariant("i", nil) },
		"invariant i: its table is nil":                    func() { RowInvariant[uint64, order]("i", nil, nil) },
		"only invariants see pending requests":             func() { Endpoint("e").Pending(nil) },
		"another handler has this name":                    func() { NewHandler[int]("h"); NewHandler[None]("h") },
	})
}

// checkMistakes expects each function to panic with its text.
func checkMistakes(t *testing.T, mistakes map[string]func()) {
	for want, declare := range mistakes {
		t.Run(want, func(t *testing.T) {
			resetDeclarations(t)
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Error(got)
				}
			}()
			declare()
		})
	}
}

func TestUsageNamesArgumentsWithDashes(t *testing.T) {
	resetDeclarations(t)
	Write("take", func(*Context, struct {
		QueueID    string
		HTTPStatus *int
		SeatIDs    *[]int `hostd:"keyword=of"`
		All        bool   `hostd:"flag=ALL"`
	}) (*int, error) {
		return nil, nil
	}, Blocking())
	if got := findCommand("take").usage(); got != "take queue-id [http-status] [OF seat-ids] [ALL] [WAIT duration]" {
		t.Error(got)
	}
}

type path []string

func (*path) UnmarshalText([]byte) error { return nil }

func TestASliceThatParsesItselfIsOneArgument(t *testing.T) {
	resetDeclarations(t)
	declareCommand[struct{ Path path }]()
	if got := findCommand("c").usage(); got != "c path" {
		t.Error(got)
	}
}

func TestAQueryConvertsConstantsForAFloatField(t *testing.T) {
	resetDeclarations(t)
	query := NewTable[int, keyed[float32]]("t").Index("i", "Value").Query(nil)
	for constant, value := range map[any]float32{0.1: 0.1, 2: 2} {
		if got, want := query.Eq(constant).rows.Conditions, query.Eq(value).rows.Conditions; string(got) != string(want) {
			t.Errorf("%v is looked up as %x, and stored as %x", constant, got, want)
		}
	}
}

func TestConditionsNeedNoAllocationsOfTheirOwn(t *testing.T) {
	resetDeclarations(t)
	query := NewTable[seatKey, seat]("t").Query(nil)
	row, number := t.Name(), 1000
	if count := testing.AllocsPerRun(100, func() { number++; query.Eq(row).From(number).Reverse() }); count > 0 {
		t.Error(count)
	}
}

func TestHelpHasSummaryDetailsAndExamples(t *testing.T) {
	c := command{help: "Sets\na value.\n\nMore\ntext.\n\nExample: set a\nExample: set b\n"}
	summary, details, examples := c.helpParts()
	if summary != "Sets a value." || details != "More\ntext." || !reflect.DeepEqual(examples, []string{"set a", "set b"}) {
		t.Errorf("%q %q %q", summary, details, examples)
	}
}

func TestDurationsHaveTheSyntaxOfHumantime(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "90s": 90 * time.Second, "1h 30min": 90 * time.Minute, "1.5d": 36 * time.Hour, "2 weeks1ns": 336*time.Hour + 1,
		"1000y": -1, "200y 200y": -1, "292.9y": -1, "1.5ns": -1, "": -1, "5": -1, "-5m": -1, "soon": -1, "1.2.3s": -1,
	} {
		if got, ok := parseDuration(text); ok != (want >= 0) || ok && got != want {
			t.Errorf("%q is %v, %t", text, got, ok)
		}
	}
}

func TestIntegersHaveOneForm(t *testing.T) {
	for text, want := range map[string]bool{
		"0": true, "-9223372036854775808": true, "18446744073709551615": true, "": false, "-": false, "-0": false,
		"01": false, "+1": false, "1 ": false, "-9223372036854775809": false, "18446744073709551616": false,
	} {
		if _, _, ok := parseInteger([]byte(text)); ok != want {
			t.Errorf("%q: %t", text, ok)
		}
	}
}

// The bytes are those of StateKey and StateValue in the Rust SDK.
func TestJobsAreStoredAsInRust(t *testing.T) {
	type key struct {
		Tuple
		Site   string
		Number int16
	}
	type state struct {
		Tuple
		Names []string
		Count *uint32
		Tree  tree
	}
	count := uint32(7)
	k, s := key{Site: "a\x00", Number: -2}, state{Names: []string{"x"}, Count: &count, Tree: tree{Value: 1}}
	keyPlan, statePlan := codec.Of(reflect.TypeOf(k), ""), codec.Of(reflect.TypeOf(s), "")
	storedKey, storedState := keyPlan.AppendJobKey(nil, codec.Pointer(&k)), statePlan.AppendJobState(nil, codec.Pointer(&s))
	checkHex(t, k, storedKey, "6100ff0000"+"7ffe")
	checkHex(t, s, storedState, "010178"+"0107000000"+"09cad35e0101d2c9a900")

	var readKey key
	var readState state
	rest, ok := keyPlan.CutJobKey(storedKey, codec.Pointer(&readKey))
	if !ok || len(rest) > 0 || readKey != k {
		t.Error(readKey)
	}
	if !statePlan.DecodeJobState(storedState, codec.Pointer(&readState)) || !reflect.DeepEqual(readState, s) {
		t.Error(readState)
	}
}
