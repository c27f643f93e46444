package hostd

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"hostd.local/sdk/internal/codec"
)

// These stand in for the libraries, which the SDK's module must not require. The fixture tariff has the real ones.
type (
	Decimal struct {
		value *big.Int
		exp   int32
	}
	UUID [16]byte
)

func init() { codec.DecimalPackage = "hostd.local/sdk" }

type uuid struct {
	UUID `hostd:"uuid"`
}

type money struct {
	Decimal `hostd:"scale=2"`
}

func decimalOf(text string) Decimal {
	whole, fraction, _ := strings.Cut(text, ".")
	value, _ := new(big.Int).SetString(whole+fraction, 10)
	if value.Sign() == 0 {
		// A decoded zero has no words and is not nil, which reflect.DeepEqual tells apart.
		value.SetBits([]big.Word{})
	}
	return Decimal{value, -int32(len(fraction))}
}

// tagged returns the plan of a struct with one field.
func tagged[T any](options string) *codec.Type {
	field := reflect.StructField{Name: "Price", Type: reflect.TypeFor[T](), Tag: reflect.StructTag(`hostd:"` + options + `"`)}
	return codec.Stored(reflect.StructOf([]reflect.StructField{field}), "test")
}

// stored returns the text of a decimal after it was encoded and decoded, or the panic.
func stored(plan *codec.Type, d Decimal) (text string) {
	defer func() {
		if problem := recover(); problem != nil {
			text = fmt.Sprint(problem)
		}
	}()
	var value, key, parsed Decimal
	plan.Decode(plan.Append(nil, codec.Pointer(&d)), codec.Pointer(&value))
	plan.CutJobKey(plan.AppendJobKey(nil, codec.Pointer(&value)), codec.Pointer(&key))
	decodeReply(plan.AppendReply(nil, codec.Pointer(&key)), plan, codec.Pointer(&parsed))
	return string(plan.AppendReply(nil, codec.Pointer(&parsed))[0].Content())
}

func TestDecimalsAreKeptExactlyOrRefused(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		digits := fmt.Sprintf("%d%020d%020d", random.Int32()-1<<30, random.Uint64(), random.Uint64())
		digits = digits[:2+random.IntN(35)] + strings.Repeat("0", random.IntN(30))
		scale, d := random.IntN(29), Decimal{decimalOf(digits).value, 5 - random.Int32N(60)}
		exact, _ := new(big.Rat).SetString(fmt.Sprintf("%se%d", digits, d.exp))
		units, _ := new(big.Rat).SetString(fmt.Sprintf("%se%d", digits, int(d.exp)+scale))
		want := exact.FloatString(scale)
		if !units.IsInt() {
			want = fmt.Sprintf("Price has more than %d digits after the point", scale)
		} else if len(units.Abs(units).RatString()) > 28 {
			want = fmt.Sprintf("Price has more than %d digits before the point", 28-scale)
		}
		got, _, _ := strings.Cut(stored(tagged[Decimal](fmt.Sprint("scale=", scale)).Fields[0].Type, d), ";")
		if got != want || d.value.String() != digits {
			t.Fatalf("%se%d: got %s, want %s", digits, d.exp, got, want)
		}
	}
}

func TestZerosAndHugeExponentsEndAtOnce(t *testing.T) {
	for d, want := range map[Decimal]string{
		{}: "0.00", {new(big.Int), 2e9}: "0.00", {big.NewInt(1), 2e9}: "before the point", {big.NewInt(1), -2e9}: "Round(2)",
		{big.NewInt(1), 26}: "type money has more than 26 digits",
	} {
		if got := stored(codec.Of(reflect.TypeFor[money](), "test"), d); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestRepliesFitDecimalsOnlyIfTheyAreExact(t *testing.T) {
	for reply, fits := range map[any]bool{
		7: true, "7": true, "7.0": true, "7.000": true, 7.0: false, "7.001": false, "7e0": false, "": false, "-": false, "7.0.0": false,
	} {
		got, problem := decodeAs(money{}, tokensOf(reply))
		if fits != (problem == "") || fits && !reflect.DeepEqual(got, money{decimalOf("7.00")}) {
			t.Errorf("%#v: %v %s", reply, got, problem)
		}
	}
	type pair struct {
		Tuple
		ID    UUID
		Price money
	}
	want := []pair{{ID: UUID{0xab, 15: 1}, Price: money{decimalOf("-0.10")}}, {ID: UUID{0xff}, Price: money{decimalOf("2.00")}}}
	reply := map[uuid]money{{want[0].ID}: want[0].Price, {want[1].ID}: want[1].Price}
	if got, problem := decodeAs(want, tokensOf(reply)); !reflect.DeepEqual(got, want) {
		t.Error(got, problem)
	}
}

func TestOnlyTagsMakeUUIDs(t *testing.T) {
	for want, plan := range map[string]*codec.Type{
		`{"list":{"option":"uuid"}}`:             tagged[[]*UUID]("uuid"),
		`{"list":{"option":{"fixed_bytes":16}}}`: tagged[[]*UUID](""),
		`{"map":["uuid",{"decimal":3}]}`:         tagged[map[UUID]Decimal]("uuid,scale=3"),
	} {
		if got := newTypes().Describe(plan.Fields[0].Type); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
