package codec

import (
	"bytes"
	"testing"
)

func TestAnInvalidByteIsFoundAtEveryPosition(t *testing.T) {
	for length := range 120 {
		ascii := bytes.Repeat([]byte("a"), length)
		if !IsText(string(ascii)) || !IsText(string(ascii)+"ü") {
			t.Errorf("text of %d letters is refused", length)
		}
		for at := range length {
			other := bytes.Clone(ascii)
			if other[at] = 0x80; IsText(string(other)) {
				t.Errorf("byte %d of %d is not checked", at, length)
			}
		}
	}
}
