package hostd

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"math"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

type status string

func (status) Variants() []string { return []string{"open", "paid", "sold_out"} }

type tier string

func (tier) Variants() []string { return []string{"bronze", "silver", "gold"} }
func (tier) Ordered()           {}

type payment struct {
	OneOf
	Cash    bool
	Voucher *string
	Card    *struct {
		LastDigits uint16
		Holder     *string
	}
	Split *struct {
		Tuple
		A, B int32
	}
}

type order struct {
	ID       uint64 `hostd:"key"`
	Customer string
	Seats    []string
	Status   status
	Created  Time
	Ticket   *int64
}

type seat struct {
	Row    string `hostd:"key"`
	Number uint16 `hostd:"key"`
	Holder *string
}

type seatKey struct {
	Row    string
	Number uint16
}

type tree struct {
	Value    int32
	Children []tree
}

type triple struct {
	Tuple
	A string
	B int32
	C bool
}

// vectorTypes has a value of each type of the vectors. They are matched by the SDK's own description of them.
var vectorTypes = []any{
	None{}, false, uint8(0), int8(0), uint16(0), int16(0), uint32(0), int32(0), uint64(0), int64(0), float32(0), 0.0,
	"", []byte{}, [4]byte{}, Time(0), time.Second, new(uint32), new(int64), new(string), []uint32{}, []string{}, []*int32{},
	triple{}, map[string]int64{}, map[uint32]string{}, map[bool]string{}, status(""), payment{}, order{}, seat{}, tree{},
	Timestamp{}, Date{}, money{}, uuid{}, tier(""),
}

type vectors struct {
	Types  map[string]any
	Values []struct {
		Type, JSON any
		Hex        string
	}
	Arguments []struct {
		Type             any
		Given, Canonical string
	}
	Tables []struct {
		Table    map[string]any
		Row      any
		RowValue string `json:"row_value"`
	}
}

func readVectors(t *testing.T) (v vectors) {
	text, err := os.ReadFile("../../host/core/schema/vectors.json")
	if err == nil {
		err = json.Unmarshal(text, &v)
	}
	if err != nil || len(v.Values) == 0 || len(v.Tables) == 0 {
		t.Fatal("no vectors:", err)
	}
	return v
}

func newTypes() *codec.Types { return &codec.Types{Summary: fieldSummary} }

func parseJSON(text string) (value any) {
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		panic(text)
	}
	return value
}

func planFor(t *testing.T, described any) *codec.Type {
	for _, value := range vectorTypes {
		plan := codec.Of(reflect.TypeOf(value), "test")
		if reflect.DeepEqual(parseJSON(newTypes().Describe(plan)), described) {
			return plan
		}
	}
	t.Fatal("no Go type is described as", described)
	return nil
}

// fromJSON sets a value from typed JSON.
func fromJSON(plan *codec.Type, in any, p unsafe.Pointer) {
	out := reflect.NewAt(plan.Go, p).Elem()
	text, isText := in.(string)
	if number, ok := in.(float64); ok {
		text = strconv.FormatFloat(number, 'f', -1, 64)
	}
	switch plan.Kind {
	case codec.Bool:
		out.SetBool(in.(bool))
	case codec.Int:
		out.SetInt(must(strconv.ParseInt(text, 10, 64)))
	case codec.Uint:
		out.SetUint(must(strconv.ParseUint(text, 10, 64)))
	case codec.Float:
		out.SetFloat(must(strconv.ParseFloat(text, 64)))
	case codec.Time:
		out.SetUint(uint64(must(time.Parse(time.RFC3339Nano, text)).UnixNano()))
	case codec.Timestamp:
		*(*Timestamp)(p) = must(ParseTimestamp(text))
	case codec.Date:
		*(*Date)(p) = must(ParseDate(text))
	case codec.Decimal:
		*(*Decimal)(p) = decimalOf(text)
	case codec.UUID:
		*(*UUID)(p) = UUID(must(hex.DecodeString(strings.ReplaceAll(text, "-", ""))))
	case codec.Duration:
		out.SetInt(int64(must(time.ParseDuration(text))))
	case codec.Text, codec.Enum:
		out.SetString(text)
	case codec.Bytes, codec.FixedBytes:
		out.Set(reflect.ValueOf(must(base64.StdEncoding.DecodeString(text))).Convert(plan.Go))
	case codec.Option:
		if in != nil {
			fromJSON(plan.Elem, in, plan.Elem.NewIn(p))
		}
	case codec.List:
		items := plan.MakeList(p, len(in.([]any)))
		for i, item := range in.([]any) {
			fromJSON(plan.Elem, item, unsafe.Add(items, i*int(plan.Elem.Size)))
		}
	case codec.Tuple:
		for i, f := range plan.Fields {
			fromJSON(f.Type, in.([]any)[i], f.In(p))
		}
	case codec.Map:
		mapFromJSON(plan, in, out)
	case codec.Record, codec.OneOf:
		if isText {
			in = map[string]any{text: true}
		}
		for name, value := range in.(map[string]any) {
			fromJSON(plan.Field(name).Type, value, plan.Field(name).In(p))
		}
	}
}

func mapFromJSON(plan *codec.Type, in any, out reflect.Value) {
	pairs, _ := in.([]any)
	object, _ := in.(map[string]any)
	for key, value := range object {
		pairs = append(pairs, []any{key, value})
	}
	out.Set(reflect.MakeMap(plan.Go))
	for _, pair := range pairs {
		out.SetMapIndex(valueOf(plan.Key, pair.([]any)[0]).Elem(), valueOf(plan.Elem, pair.([]any)[1]).Elem())
	}
}

func valueOf(plan *codec.Type, in any) reflect.Value {
	value := reflect.New(plan.Go)
	fromJSON(plan, in, value.UnsafePointer())
	return value
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func checkHex(t *testing.T, what any, got []byte, want string) {
	t.Helper()
	if hex.EncodeToString(got) != want {
		t.Errorf("%v is %x, want %s", what, got, want)
	}
}

func TestNamedTypesAreDescribedAsInTheVectors(t *testing.T) {
	types := newTypes()
	for _, value := range vectorTypes {
		types.Describe(codec.Of(reflect.TypeOf(value), "test"))
	}
	if want := readVectors(t).Types; !reflect.DeepEqual(parseJSON(types.Named()), want) {
		t.Errorf("got %s, want %v", types.Named(), want)
	}
}

func TestValuesAreEncodedAndDecodedAsInTheVectors(t *testing.T) {
	for _, vector := range readVectors(t).Values {
		plan := planFor(t, vector.Type)
		value, decoded := valueOf(plan, vector.JSON), reflect.New(plan.Go)
		checkHex(t, vector.JSON, plan.Append(nil, value.UnsafePointer()), vector.Hex)
		isValid := plan.Decode(must(hex.DecodeString(vector.Hex)), decoded.UnsafePointer())
		isNaN := plan.Kind == codec.Float && math.IsNaN(decoded.Elem().Float()) && vector.JSON == "NaN"
		if !isValid || !isNaN && !reflect.DeepEqual(decoded.Interface(), value.Interface()) {
			t.Errorf("%s is decoded as %v, want %v", vector.Hex, decoded.Elem(), vector.JSON)
		}
	}
}

func TestArgumentsAreReadAsInTheVectors(t *testing.T) {
	for _, vector := range readVectors(t).Arguments {
		plan, got := planFor(t, vector.Type), ""
		if value := plan.New(); codec.ParseArgument(plan, vector.Given, value) == "" {
			got = string(plan.AppendReply(nil, value)[0].Content())
		}
		if got != vector.Canonical {
			t.Errorf("%q is %q, want %q", vector.Given, got, vector.Canonical)
		}
	}
}

func TestDamagedValuesNeverPanic(t *testing.T) {
	for _, vector := range readVectors(t).Values {
		encoded := must(hex.DecodeString(vector.Hex))
		for _, value := range vectorTypes {
			plan := codec.Of(reflect.TypeOf(value), "test")
			for end := range len(encoded) + 1 {
				plan.Decode(encoded[:end:end], plan.New())
			}
		}
	}
}

func TestMapsAreEncodedInTheOrderOfTheirKeys(t *testing.T) {
	for want, value := range map[string]any{
		"01fe00" + "0000" + "02000100":      map[int16]None{256: {}, -2: {}, 0: {}},
		"010100" + "09ffffffffffffffff0000": map[uint64]None{math.MaxUint64: {}, 1: {}},
		"02616100" + "016200":               map[string]None{"b": {}, "aa": {}},
		"0800000000000000c000" + "08000000000000f0bf00" + "08000000000000f03f00": map[float64]None{1: {}, -1: {}, -2: {}},
		"01ff00" + "010100": map[Date]None{must(NewDate(1970, 1, 2)): {}, must(NewDate(1969, 12, 31)): {}},
	} {
		plan, p := codec.Copy(reflect.ValueOf(value))
		checkHex(t, value, plan.Append(nil, p), want)
	}
}

func TestOrderedEnumsSortAsDeclaredInMaps(t *testing.T) {
	var keys []string
	for _, token := range tokensOf(map[tier]int{"gold": 1, "bronze": 1, "silver": 1}) {
		if token.Kind == host.Text {
			keys = append(keys, string(token.Content()))
		}
	}
	if !slices.Equal(keys, tier("").Variants()) {
		t.Error(keys)
	}
}

func TestTablesAndRowsAreAsInTheVectors(t *testing.T) {
	resetDeclarations(t)
	orders, seats := NewTable[uint64, order]("orders", Watchable()), NewTable[seatKey, seat]("seats")
	orders.Index("by_customer", "Customer", "Created")
	orders.Index("unpaid", "Status", "Created")
	orders.UniqueIndex("by_ticket", "Ticket")
	seats.Index("by_holder", "Holder")
	for _, vector := range readVectors(t).Tables {
		table := map[any]*table{"orders": &orders.table, "seats": &seats.table}[vector.Table["name"]]
		if got := table.schema(newTypes()); !reflect.DeepEqual(parseJSON(got), vector.Table) {
			t.Errorf("got %s, want %v", got, vector.Table)
		}
		row := valueOf(table.row, vector.Row).UnsafePointer()
		checkHex(t, "the row", table.row.Append(nil, row), vector.RowValue)
	}
}
