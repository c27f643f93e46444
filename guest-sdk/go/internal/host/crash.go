package host

import (
	"strings"
	"unsafe"
)

// module is the path of the author's module. `hostctl plugin build` sets it.
var module string

// The words with which Go's runtime begins the report of a crash. It writes them in a call of their own.
const (
	panicPrefix = "panic: "
	fatalPrefix = "fatal error: "
)

// report collects what the runtime writes when it crashes. Nothing here allocates, because the heap may be unusable.
//
// Unlike recover, this also sees panics of other goroutines, deadlocks and fatal errors, and costs a command nothing.
type report struct {
	// isEnabled says that the runtime exits after a crash. Otherwise nobody would print the report.
	isEnabled bool
	isOpen    bool
	isBlocked bool
	size      int
	buffer    [16 << 10]byte
}

// take keeps text for standard error if it is part of a report, and says whether it is.
//
//go:nosplit
func (r *report) take(text string) bool {
	if r.isEnabled && (text == panicPrefix || text == fatalPrefix) {
		r.isOpen, r.size = true, 0
	}
	if r.isOpen {
		// A long message must leave room for the stack.
		r.size += copy(r.buffer[r.size:], text[:min(len(text), 1<<10)])
	}
	return r.isOpen
}

func (r *report) text() string { return unsafe.String(&r.buffer[0], r.size) }

// reason returns the first line of a report's message.
func reason(report string) string {
	line, _, _ := strings.Cut(report, "\n")
	return strings.TrimPrefix(strings.TrimPrefix(line, panicPrefix), fatalPrefix)
}

func isDeadlock(report string) bool {
	return strings.HasPrefix(report, fatalPrefix+"all goroutines are asleep")
}

// place returns the first file and line of a stack trace that is in the module, such as "main.go:12".
func place(trace, module string) string {
	for line := ""; trace != ""; {
		line, trace, _ = strings.Cut(trace, "\n")
		line, isFile := strings.CutPrefix(line, "\t")
		line, isInModule := strings.CutPrefix(line, module)
		if file, isWhole := strings.CutPrefix(line, "/"); isFile && isInModule && isWhole {
			file, _, _ = strings.Cut(file, " +0x")
			return file
		}
	}
	return ""
}
