package codec

import (
	"reflect"
	"testing"
	"unsafe"
)

func TestAnEntryOfAMapKeepsNothingOfTheOneBefore(t *testing.T) {
	type shelf struct {
		Label *string
		Items []string
		Stock map[uint8]bool
	}
	label := "top"
	want := map[string]shelf{
		"a": {&label, []string{"soil"}, map[uint8]bool{1: true, 2: false}},
		"b": {Stock: map[uint8]bool{}},
		"c": {nil, []string{"seeds", "pots"}, map[uint8]bool{3: true}},
	}
	plan := Of(reflect.TypeOf(want), "a test")
	var got map[string]shelf
	if !plan.Decode(plan.Append(nil, unsafe.Pointer(&want)), unsafe.Pointer(&got)) || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
