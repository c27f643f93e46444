//go:build hostd

package host

import (
	"encoding/binary"
	"io"
	_ "unsafe" // for go:linkname
)

// These libraries seed their ids once, while packages are initialized, so each call would make the same ones. If a plugin
// lacks the library, the variable is this package's own, and stays zero. `hostctl plugin build` refuses other versions of
// them than those in guest-sdk/build/src/go/mod.rs.

//go:linkname ulidEntropy github.com/oklog/ulid/v2.defaultEntropy
var ulidEntropy io.Reader

//go:linkname xidMachine github.com/rs/xid.machineID
var xidMachine []byte

//go:linkname xidProcess github.com/rs/xid.pid
var xidProcess int

//go:linkname xidCounter github.com/rs/xid.objectIDCounter
var xidCounter uint32

//go:linkname objectProcess go.mongodb.org/mongo-driver/bson/primitive.processUnique
var objectProcess [5]byte

//go:linkname objectCounter go.mongodb.org/mongo-driver/bson/primitive.objectIDCounter
var objectCounter uint32

//go:linkname objectProcess2 go.mongodb.org/mongo-driver/v2/bson.processUnique
var objectProcess2 [5]byte

//go:linkname objectCounter2 go.mongodb.org/mongo-driver/v2/bson.objectIDCounter
var objectCounter2 uint32

//go:linkname ksuidFast github.com/segmentio/ksuid.FastRander
var ksuidFast io.Reader

// The author's packages may keep these sources.
func init() { seedReaders() }

func seedIDs() {
	seedReaders()
	if xidMachine != nil {
		bits := runtimeRand()
		xidMachine[0], xidMachine[1], xidMachine[2] = byte(bits), byte(bits>>8), byte(bits>>16)
		xidProcess, xidCounter = int(uint16(bits>>24)), uint32(bits>>40)
	}
	seedObjectIDs(&objectProcess, &objectCounter)
	seedObjectIDs(&objectProcess2, &objectCounter2)
}

func seedObjectIDs(process *[5]byte, counter *uint32) {
	if *counter != 0 {
		bits := runtimeRand()
		binary.LittleEndian.PutUint32(process[:], uint32(bits))
		process[4], *counter = byte(bits>>32), uint32(bits>>40)|1<<24
	}
}

func seedReaders() {
	if ksuidFast != nil {
		redirectKSUIDs(ksuidFast)
		ksuidFast = &ulids
	}
	if ulidEntropy != nil {
		redirectULIDs(ulidEntropy)
		ulids = ulidSource{}
		ulidEntropy = &ulids
	}
}

// ulidSource is a ulid.MonotonicReader: the ids of one call rise.
type ulidSource struct {
	isUsed bool
	high   uint16
	low    uint64
}

var ulids ulidSource

// Read fills the buffer with random bytes.
func (*ulidSource) Read(buffer []byte) (int, error) {
	for i := range buffer {
		buffer[i] = byte(runtimeRand())
	}
	return len(buffer), nil
}

// MonotonicRead writes the ten random bytes of an id.
func (s *ulidSource) MonotonicRead(_ uint64, entropy []byte) error {
	if !s.isUsed {
		// The top bit leaves room for the increments.
		s.isUsed, s.high, s.low = true, uint16(runtimeRand()), runtimeRand()>>1
	}
	s.low += 1 + runtimeRand()>>32
	binary.BigEndian.PutUint16(entropy, s.high)
	binary.BigEndian.PutUint64(entropy[2:], s.low)
	return nil
}
