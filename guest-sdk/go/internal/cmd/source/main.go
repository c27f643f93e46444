// Source reads the files of a plugin, and prints a file for its package main that fills the variables of package
// hostd.local/sdk/source. `hostctl plugin build` runs it.
//
// It looks at syntax only, so it needs no compiled dependencies. What it cannot parse it leaves to the compiler.
package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"io"
	"os"
	"path/filepath"

	"hostd.local/sdk/source"
)

func main() {
	var module module
	files := token.NewFileSet()
	for _, path := range os.Args[1:] {
		if file, err := parser.ParseFile(files, path, nil, parser.ParseComments); err == nil {
			module.add(files, filepath.Dir(path), file)
		}
	}
	generate(os.Stdout, module.commands(), module.fields)
	// hostctl fails the build at these comments.
	for _, mistake := range module.mistakes() {
		at := files.Position(mistake.at)
		fmt.Printf("// error: %s:%d: %s\n", at.Filename, at.Line, mistake.text)
	}
	if module.usesRelations {
		fmt.Print("\nfunc init() { _hostd.UseRelations() }\n")
	}
}

// generate uses package-level variables, so that the data are static and cost an instance nothing when it starts. Its names
// begin with _hostd, because they share a package with the author's.
func generate(out io.Writer, commands []source.Command, fields []source.Field) {
	fmt.Fprint(out, "package main\n\nimport _hostd \"hostd.local/sdk/source\"\n\nvar _hostdCommands = []_hostd.Command{\n")
	for _, c := range commands {
		fmt.Fprintf(out, "\t{%q, %q, %#v},\n", c.Name, c.Help, c.Rejections)
	}
	fmt.Fprint(out, "}\n\nvar _hostdFields = []_hostd.Field{\n")
	for _, f := range fields {
		fmt.Fprintf(out, "\t{%q, %q, %q},\n", f.Struct, f.Name, f.Summary)
	}
	fmt.Fprint(out, "}\n\nfunc init() { _hostd.Commands, _hostd.Fields = _hostdCommands, _hostdFields }\n")
}
