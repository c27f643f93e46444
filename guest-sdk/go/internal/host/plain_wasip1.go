//go:build !hostd

package host

// A plain `go build` cannot link to the runtime's private parts. Its module compiles, and [Check] refuses it.

var runtimeStartTime int64

func canReseed() bool      { return false }
func exitAfterCrash() bool { return false }
func isInRuntime() bool    { return false }
func collectExceptPools()  {}

// Reseed does nothing.
func Reseed() {}
