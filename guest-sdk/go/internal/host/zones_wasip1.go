package host

import "unsafe"

// ZoneName returns a zone's name as the database spells it.
func ZoneName(zone string) (string, bool) {
	Release()
	zonesName(zone, unsafe.Pointer(&result))
	if byte(result.words[0]) == 0 {
		return "", false
	}
	return string(Import(result.words[1], result.words[2])), true
}

// ZoneOffset returns the seconds to add to an instant for its local time.
func ZoneOffset(zone string, instant int64) (int, bool) {
	zonesOffset(zone, instant, unsafe.Pointer(&result))
	return int(int32(result.words[1])), byte(result.words[0]) != 0
}

// ZoneLocalOffset returns the seconds to subtract from a local time for its instant.
func ZoneLocalOffset(zone string, local int64) (int, bool) {
	zonesLocalOffset(zone, local, unsafe.Pointer(&result))
	return int(int32(result.words[1])), byte(result.words[0]) != 0
}

//go:wasmimport hostd:plugin/zones@0.1.0 name
func zonesName(zone string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/zones@0.1.0 offset
func zonesOffset(zone string, instant int64, result unsafe.Pointer)

//go:wasmimport hostd:plugin/zones@0.1.0 local-offset
func zonesLocalOffset(zone string, local int64, result unsafe.Pointer)
