package host

import "unsafe"

// Setting returns the encoded value of a declared setting.
func Setting(name string) []byte {
	Release()
	settingsGet(name, unsafe.Pointer(&result))
	return Import(result.words[0], result.words[1])
}

//go:wasmimport hostd:plugin/settings@0.1.0 get
func settingsGet(name string, result unsafe.Pointer)
