package typed

import (
	"encoding/json"
	"maps"
	"testing"
)

func TestDateSurvivesJSON(t *testing.T) {
	want := map[Date]Date{{1, 1, 1}: {9999, 12, 31}}
	var got map[Date]Date
	text, err := json.Marshal(want)
	if string(text) != `{"0001-01-01":"9999-12-31"}` || json.Unmarshal(text, &got) != nil || !maps.Equal(got, want) {
		t.Errorf("got %s, %v, %v", text, got, err)
	}
}

func TestDayThatDoesNotExistIsRefused(t *testing.T) {
	for _, day := range []Date{{}, {0, 12, 31}, {1900, 2, 29}, {2040, 13, 1}, {10000, 1, 1}} {
		if text, err := day.MarshalText(); err == nil {
			t.Errorf("got %s", text)
		}
	}
}
