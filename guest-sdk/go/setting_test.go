package hostd

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestOnlyDeclaredSettingsAreInTheSchema(t *testing.T) {
	resetDeclarations(t)
	if got := schema(); strings.Contains(got, "settings") {
		t.Errorf("without settings: %s", got)
	}
	NewSetting[uint32]("fee", 250, "In cents.")
	NewSecretSetting("key", "", "")
	want := `"settings":[{"name":"fee","type":"u32","default":"fa00","summary":"In cents."},` +
		`{"name":"key","type":"text","default":"","summary":"","secret":true}]`
	if got := schema(); !strings.Contains(got, want) {
		t.Errorf("%s lacks %s", got, want)
	}
}

func TestANegativeDurationNamesItsField(t *testing.T) {
	type hold struct {
		Grace  time.Duration
		Delays []time.Duration
	}
	for want, value := range map[string]hold{
		"hold.Grace is a negative":  {Grace: -1},
		"hold.Delays is a negative": {Delays: []time.Duration{1, -1}},
	} {
		t.Run(want, func(t *testing.T) {
			resetDeclarations(t)
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("the panic is %q", got)
				}
			}()
			NewSetting("hold", value, "")
		})
	}
}

func TestAFieldWithADurationCanBeAKeyAndBeSelected(t *testing.T) {
	type delay struct {
		After time.Duration `hostd:"key"`
		Count int
	}
	resetDeclarations(t)
	Select[struct{ After time.Duration }](NewTable[time.Duration, delay]("delays"))
}
