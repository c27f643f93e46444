package hostd

import "testing"

func TestFloatTakesNoIntegerThatItWouldRound(t *testing.T) {
	for raw, fits := range map[string]bool{
		`0.1`: true, `1152921504606846976`: true, `"1152921504606847000"`: true, `9007199254740993`: false, `"-9007199254740993"`: false,
	} {
		if _, err := (Reply{[]byte(raw)}).Float(); (err == nil) != fits {
			t.Errorf("%s: %v", raw, err)
		}
	}
}
