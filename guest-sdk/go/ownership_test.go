package hostd

import (
	"strings"
	"testing"

	"hostd.local/sdk/source"
)

type ownedNote struct {
	ID        uint64 `hostd:"key"`
	LikeCount uint32
}

func newNotes() *Table[uint64, ownedNote] { return NewTable[uint64, ownedNote]("notes") }

func TestOwnershipChecksAreInTheSchema(t *testing.T) {
	resetDeclarations(t)
	if got := schema(); strings.Contains(got, "ownership") {
		t.Errorf("without checks: %s", got)
	}
	setSource(t, source.Command{Name: "ownership:MaySee(notes)"}, source.Command{Name: "ownership:MayChange(notes)"})
	notes := newNotes()
	MaySee(notes, nil, PublicFields("id", "LikeCount"))
	MayChange(notes, nil, SharedFields("like_count"), Except("reset"))
	checkOwnership()
	want := `"ownership":[{"table":"notes","action":"see","fields":["id","like_count"],"except":[]},` +
		`{"table":"notes","action":"change","fields":["like_count"],"except":["reset"]}]`
	if got := schema(); !strings.Contains(got, want) || !strings.Contains(got, `"commands":[]`) {
		t.Errorf("%s has commands, or lacks %s", got, want)
	}
}

func TestMistakesInOwnershipChecksAreExplained(t *testing.T) {
	checkMistakes(t, map[string]func(){
		"hostd.MaySee: its table is nil": func() { MaySee[uint64, ownedNote](nil, nil) },
		"has this check already":         func() { notes := newNotes(); MaySee(notes, nil); MaySee(notes, nil) },
		"use hostd.PublicFields":         func() { MaySee(newNotes(), nil, SharedFields("id")) },
		"use hostd.SharedFields":         func() { MayChange(newNotes(), nil, PublicFields("id")) },
		"Likes":                          func() { MaySee(newNotes(), nil, PublicFields("Likes")) },
		"MaySee(notes): only 0 of these": func() { setSource(t, source.Command{Name: "ownership:MaySee(notes)"}); checkOwnership() },
	})
}
