package host

import (
	"runtime"
	"strconv"
	"strings"
)

// sourcesMax is the number of lines that hostd keeps of a command. Later ones are not worth the fuel of walking the stack.
const sourcesMax = 100

// sources counts the running command's calls of [Source].
var sources int

// Source returns the prefix of a log message, such as "main.go:12: ", for the innermost caller in the author's module.
func Source() string {
	if sources++; sources > sourcesMax {
		return ""
	}
	var callers [24]uintptr
	for _, caller := range callers[:runtime.Callers(2, callers[:])] {
		prefix, isKnown := prefixes[caller]
		if !isKnown {
			frame, _ := runtime.CallersFrames([]uintptr{caller}).Next()
			if file, isOwn := strings.CutPrefix(frame.File, module+"/"); isOwn {
				prefix = file + ":" + strconv.Itoa(frame.Line) + ": "
			}
			prefixes[caller] = prefix
		}
		if prefix != "" {
			return prefix
		}
	}
	return ""
}

// prefixes caches the prefix for each return address.
var prefixes = map[uintptr]string{}
