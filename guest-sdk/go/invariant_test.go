package hostd

import (
	"fmt"
	"strings"
	"testing"

	"hostd.local/sdk/source"
)

func TestOnlyDeclaredInvariantsAreInTheSchema(t *testing.T) {
	resetDeclarations(t)
	if got := schema(); strings.Contains(got, "invariants") {
		t.Errorf("without invariants: %s", got)
	}
	setSource(t, source.Command{Name: "invariant:balanced", Help: "No money\nis lost.\n\nMore."})
	Invariant("balanced", nil)
	RowInvariant("paid", NewTable[uint64, order]("orders"), nil)
	checkInvariants()
	want := `"invariants":[{"name":"balanced","summary":"No money is lost."},{"name":"paid","summary":"","table":"orders"}]`
	if got := schema(); !strings.Contains(got, want) || !strings.Contains(got, `"commands":[]`) {
		t.Errorf("%s has commands, or lacks %s", got, want)
	}
}

func TestAnInvariantThatIsOnlyInTheSourceIsRefused(t *testing.T) {
	resetDeclarations(t)
	setSource(t, source.Command{Name: "invariant:balanced"})
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "invariant balanced: its declaration has not run") {
			t.Error(got)
		}
	}()
	checkInvariants()
}

func setSource(t *testing.T, commands ...source.Command) {
	t.Cleanup(func() { source.Commands = nil })
	source.Commands = commands
}
