package typed

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
)

type color string

func (c color) IsKnown() bool { return c == "red" }

type seat struct {
	Number uint8          `hostd:"number"`
	Color  *color         `hostd:"color"`
	Code   *[2]byte       `hostd:"code"`
	Hold   *time.Duration `hostd:"hold"`
}

func TestValueThatDoesNotFitIsAMismatchWithItsPlace(t *testing.T) {
	for text, want := range map[string]string{
		`[{}]`:                             "at 0.number is missing",
		`[{"number":256}]`:                 "at 0.number does not have the type uint8",
		`[{"number":1,"color":7}]`:         "at 0.color does not have the type typed.color",
		`[{"number":1,"code":"AQID"}]`:     "at 0.code does not have the type [2]uint8",
		`[{"number":1,"code":[1,2]}]`:      "at 0.code does not have the type [2]uint8",
		`[{"number":1,"hold":"5000000h"}]`: "at 0.hold does not have the type time.Duration",
		`{}`:                               "value does not have the type []typed.seat",
	} {
		_, err := unmarshal[[]seat]([]byte(text))
		if !errors.Is(err, ErrMismatch) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestEmptyBytesDifferFromAbsentOnes(t *testing.T) {
	got, err := unmarshal[[][]byte]([]byte(`["",null]`))
	if err != nil || got[0] == nil || got[1] != nil {
		t.Errorf("got %#v, %v", got, err)
	}
}

func TestNullDiffersFromAbsentInANullableField(t *testing.T) {
	type change struct {
		Bio Nullable[string] `hostd:"bio"`
	}
	for _, text := range []string{`{}`, `{"bio":null}`, `{"bio":""}`} {
		decoded, err := unmarshal[change]([]byte(text))
		encoded, _ := encode(reflect.ValueOf(decoded), 0)
		if again, _ := json.Marshal(encoded); err != nil || string(again) != text {
			t.Errorf("%s: got %s, %v", text, again, err)
		}
	}
}

func TestUnknownVariantGoesBackAsItCame(t *testing.T) {
	type paint struct {
		OneOf

		Plain *color         `hostd:"plain"`
		Mixed *map[color]int `hostd:"mixed"`
	}
	text := `[{"plain":"blue"},{"plain":{"rgb":[1,2,3]}},{"mixed":[[{"gray":1},2]]},"none",{"foil":{"id":9007199254740993}}]`
	paints, err := unmarshal[[]paint]([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if *paints[0].Plain != "blue" || paints[0].Unrecognized() != nil || paints[4].Unrecognized().Name != "foil" {
		t.Errorf("got %+v", paints)
	}
	encoded, err := encode(reflect.ValueOf(paints), 0)
	if again, _ := json.Marshal(encoded); err != nil || string(again) != text {
		t.Errorf("got %s, %v", again, err)
	}
}
