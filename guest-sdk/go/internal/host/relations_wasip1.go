package host

import "unsafe"

// RequireRelations does nothing. Its import makes a hostd that lacks wit/relations.wit refuse the plugin.
//
//go:wasmimport hostd:plugin/relations@0.1.0 require
func RequireRelations()

// Sum returns the sum of the field with this tag, as an integer in the value encoding.
func Sum(s *Selection, tag []byte) []byte {
	Release()
	relationsSum(s.Table, s.Index, view(s.Conditions), view(tag), unsafe.Pointer(&result))
	return Import(result.words[0], result.words[1])
}

//go:wasmimport hostd:plugin/relations@0.1.0 sum
//go:noescape
func relationsSum(table, index uint32, conditions, field string, result unsafe.Pointer)
