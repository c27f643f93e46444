package hostd

import (
	"encoding/binary"
	"runtime"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// The exports of wit/world.wit that run commands, in the canonical ABI. A list or a string is an address and a length.
// Each export turns its addresses into pointers before it begins the command.

// outcome is where hostd reads a `result`: its case, and then its value.
var outcome [6]uint32

func begin() {
	beginUnseeded()
	host.Reseed()
}

func beginUnseeded() {
	host.Begin()
	if !host.IsReset() {
		declared.isComplete, current = true, Context{}
	}
}

//go:wasmexport call-packed
func exportCallPacked(writes bool, address, size uint32) unsafe.Pointer {
	name, input := host.Cut(host.Import(address, size))
	begin()
	c := findCommand(codec.String(name))
	if c == nil || c.writes != writes {
		return rejected(InvalidArgument("unknown command '%s'", name))
	}
	if err := c.run(input); err != nil {
		return rejected(err)
	}
	outcome[0], outcome[1], outcome[2] = 0, uint32(uintptr(unsafe.Pointer(&tokens[0]))), uint32(len(tokens))
	return unsafe.Pointer(&outcome)
}

//go:wasmexport call-in-buffer
func exportCallInBuffer(writes bool, size uint32) uint32 {
	if exportCallPacked(writes, host.SharedCall(size), size); outcome[0] != 0 {
		return host.Absent
	}
	return host.ShareReply(tokens)
}

//go:wasmexport take-result
func exportTakeResult() unsafe.Pointer { return unsafe.Pointer(&outcome) }

//go:wasmexport apply
func exportApply(name, nameSize, arguments, count uint32) unsafe.Pointer {
	return packAndCall(true, host.Import(name, nameSize), arguments, count)
}

//go:wasmexport query
func exportQuery(name, nameSize, arguments, count uint32) unsafe.Pointer {
	return packAndCall(false, host.Import(name, nameSize), arguments, count)
}

func packAndCall(writes bool, name []byte, address, count uint32) unsafe.Pointer {
	arguments := unsafe.Slice((*[2]uint32)(host.Pointer(address)), count)
	size := 4 + len(name)
	for _, argument := range arguments {
		size += 4 + int(argument[1])
	}
	packed := append(binary.LittleEndian.AppendUint32(make([]byte, 0, size), uint32(len(name))), name...)
	for _, argument := range arguments {
		packed = append(binary.LittleEndian.AppendUint32(packed, argument[1]), host.Import(argument[0], argument[1])...)
	}
	// It stays reachable until the call has made a pointer of the address.
	large = packed
	result := exportCallPacked(writes, uint32(uintptr(unsafe.Pointer(&packed[0]))), uint32(size))
	large = nil
	return result
}

// large is the call that [packAndCall] has packed.
var large []byte

//go:wasmexport wake
func exportWake(address, size uint32) unsafe.Pointer {
	id := host.Import(address, size)
	begin()
	err := wake(id)
	host.Settle()
	if err != nil {
		return rejected(err)
	}
	return accepted(nil)
}

//go:wasmexport respond
func exportRespond(name, nameSize, context, contextSize uint32, isUndelivered bool, a, b, c, d, e, f uint32) unsafe.Pointer {
	handler := findHandler(codec.String(host.Import(name, nameSize)))
	if handler == nil {
		err := Reject("unknown_handler", "a response is for the handler '%s', and no hostd.NewHandler has this name",
			host.Import(name, nameSize))
		begin()
		return rejected(err)
	}
	var response Response
	var err error
	// The cases of a `result` share the parameters.
	if isUndelivered {
		err = &Undelivered{Code: string(host.Import(a, b)), Message: string(host.Import(c, d))}
	} else {
		response = Response{Status: int(a), Headers: importHeaders(b, c), Body: host.Import(d, e), Truncated: f != 0}
	}
	stored := host.Import(context, contextSize)
	begin()
	err = handler.run(stored, response, err)
	if !isUndelivered && e > host.LargeSize && !host.IsReset() {
		runtime.GC()
	}
	host.Settle()
	if err != nil {
		return rejected(err)
	}
	return accepted(nil)
}

func importHeaders(address, count uint32) []Header {
	headers := make([]Header, count)
	for i, h := range unsafe.Slice((*[4]uint32)(host.Pointer(address)), count) {
		headers[i] = Header{codec.String(host.Import(h[0], h[1])), codec.String(host.Import(h[2], h[3]))}
	}
	return headers
}

// exportMigrate is called only for a plugin that lists schema versions from which it migrates.
//
//go:wasmexport migrate
func exportMigrate(_, _, _ uint32) unsafe.Pointer {
	begin()
	return rejected(noStepFunction())
}

//go:wasmexport migrate-key
func exportMigrateKey(_, key, keySize, value, valueSize uint32) unsafe.Pointer {
	position, input := host.Import(key, keySize), host.Import(value, valueSize)
	// The function seeds the generators itself.
	beginUnseeded()
	rows, err := runStepFunction(position, input)
	host.Settle()
	if err != nil {
		return rejected(err)
	}
	return accepted(list(rows, func(row []byte) record { return record{}.text("").text(codec.String(row)) }))
}

func accepted(value record) unsafe.Pointer {
	outcome[0] = 0
	copy(outcome[1:], value)
	return unsafe.Pointer(&outcome)
}

func rejected(err error) unsafe.Pointer {
	code, message := codeOf(err), validText(messageOf(err))
	rejection := make(record, 1, len(outcome))
	switch code {
	case codeNotFound:
		rejection[0] = host.NotFound
	case codeInvalidArgument:
		rejection[0] = host.InvalidArgument
	case codeWrongArity:
		rejection[0] = host.WrongArity
	default:
		rejection[0] = host.Refusal
		rejection = rejection.text(validText(code))
	}
	outcome[0] = 1
	copy(outcome[1:], rejection.text(message))
	return unsafe.Pointer(&outcome)
}

// record is a value in the canonical ABI whose parts each take whole words of 32 bits.
type record []uint32

func (r record) text(text string) record  { return append(r, host.Export(text), uint32(len(text))) }
func (r record) with(other record) record { return append(r, other...) }

func (r record) bool(value bool) record {
	if value {
		return append(r, 1)
	}
	return append(r, 0)
}

func (r record) export() unsafe.Pointer { return host.Pointer(host.ExportWords(r)) }

func list[T any](items []T, encode func(T) record) record {
	var all record
	for _, item := range items {
		all = all.with(encode(item))
	}
	return record{host.ExportWords(all), uint32(len(items))}
}
