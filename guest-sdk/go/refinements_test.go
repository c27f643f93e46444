package hostd

import (
	"strings"
	"testing"

	"hostd.local/sdk/internal/codec"
)

type account struct {
	ID     int `hostd:"key"`
	Mail   string
	Level  *uint8
	Status status
	Tags   []string
}

func TestAConstantIsEncodedAsItsField(t *testing.T) {
	resetDeclarations(t)
	accounts, level := NewTable[int, account]("t"), uint8(200)
	typed := accounts.Index("a", "Mail").Where("Status", status("paid")).Where("Level", &level)
	untyped := accounts.Index("b", "Mail").Where("Status", "paid").Where("Level", 200)
	if a, b := strings.Join(typed.index.conditions, ""), strings.Join(untyped.index.conditions, ""); a != b {
		t.Error(a, b)
	}
	accounts.Index("c", "Mail").IgnoreCase("Mail").Where("Mail", "").Where("Level", (*uint8)(nil))
	want := `"ignore_case":["mail"],"where":[{"field":"mail","is":{"equal":""}},{"field":"level","is":"absent"}]`
	if got := accounts.table.schema(&codec.Types{Summary: fieldSummary}); !strings.Contains(got, want) {
		t.Error(got)
	}
}

func TestMistakesWithConditionsAndCaseAreExplained(t *testing.T) {
	index := func() *Index[account] { return NewTable[int, account]("t").Index("i", "Status", "Tags") }
	checkMistakes(t, map[string]func(){
		"name the fields":         func() { index().IgnoreCase() },
		"and Mail is none":        func() { index().IgnoreCase("Tags", "Mail") },
		"and Status is none":      func() { index().IgnoreCase("Status") },
		"the field Mail is a str": func() { index().Where("Mail", nil) },
		"needs a pointer":         func() { index().WherePresent("Tags") },
		"with this int":           func() { index().Where("Level", 256) },
		"with this string":        func() { index().Where("Tags", "a") },
	})
}
