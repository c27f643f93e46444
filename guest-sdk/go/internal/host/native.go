//go:build !wasip1

package host

// Outside of hostd, a plugin compiles and its declarations are checked, but its commands cannot run.
const absent = "hostd: commands run only inside hostd; test them with `hostctl plugin test`"

func Get([]byte) ([]byte, bool)    { panic(absent) }
func GetMany([][]byte) [][]byte    { panic(absent) }
func Put(_, _ []byte)              { panic(absent) }
func Delete([]byte)                { panic(absent) }
func WriteBatch([]Change)          { panic(absent) }
func scan(Range) []byte            { panic(absent) }
func DeleteRange(Range) uint64     { panic(absent) }
func Now() uint64                  { panic(absent) }
func Latest() uint64               { panic(absent) }
func Date() uint64                 { panic(absent) }
func Random() uint64               { panic(absent) }
func SetTimer(string, uint64)      { panic(absent) }
func CancelTimer(string)           { panic(absent) }
func Timer(string) (uint64, bool)  { panic(absent) }
func Publish(string, []byte)       { panic(absent) }
func Caller() string               { panic(absent) }
func Database() uint32             { panic(absent) }
func SelectDatabase(uint32)        { panic(absent) }
func ClearDatabase()               { panic(absent) }
func SwapDatabases(_, _ uint32)    { panic(absent) }
func Export(string) uint32         { panic(absent) }
func Log(_ uint32, message string) { println(message) }
func Settle()                      {}
