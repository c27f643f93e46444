// Package source has what only a plugin's source code tells: its comments, and the rejections that its commands mention.
//
// `hostctl plugin build` adds a file to the build that fills the variables. Plugins do not import this package.
package source

import "hostd.local/sdk/internal/host"

// Command is what the source says about a command.
type Command struct {
	// Name is the command's name, "invariant:" and an invariant's, or "ownership:" and a call such as "MaySee(notes)".
	Name string
	// Help is the doc comment of its function, without the function's name.
	Help string
	// Rejections has the codes that its function mentions, or a function or variable that this uses.
	Rejections []string
}

// Field is the comment of a struct's field.
type Field struct {
	// Struct and Name are the names in Go.
	Struct, Name string
	// Summary is the comment's first paragraph, on one line.
	Summary string
}

// Commands has the commands whose names are string constants.
var Commands []Command

// Fields has the fields that have a comment.
var Fields []Field

// RequireRelations is nil until [UseRelations] sets it.
var RequireRelations func()

// UseRelations keeps the import wit/relations.wit, which the linker otherwise drops. References and totals call it. The added
// file does so for defaults and ordered enums, which are declared without a call.
func UseRelations() { RequireRelations = func() { host.RequireRelations() } }
