package host

// RequireIndexes does nothing. Its import makes a hostd that lacks wit/indexes.wit refuse the plugin.
//
//go:wasmimport hostd:plugin/indexes@0.1.0 require
func RequireIndexes()
