//go:build !wasip1

package host

// Outside of hostd, a plugin compiles and its declarations are checked, but its commands cannot run.
const absent = "hostd: commands run only inside hostd; test them with `hostctl plugin test`"

func Get([]byte) ([]byte, bool)    { panic(absent) }
func GetMany([][]byte) [][]byte    { panic(absent) }
func Put(_, _ []byte)              { panic(absent) }
func Delete([]byte)                { panic(absent) }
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
func Claim(string) (string, bool)  { panic(absent) }
func HasPassed(uint64) bool        { panic(absent) }
func Database() uint32             { panic(absent) }
func SelectDatabase(uint32)        { panic(absent) }
func ClearDatabase()               { panic(absent) }
func SwapDatabases(_, _ uint32)    { panic(absent) }
func Send(*Request)                { panic(absent) }
func Hold()                        {}
func Unhold()                      {}
func Log(_ uint32, message string) { println(message) }
func RequireTriggers()             {}
func RequireRelations()            {}
func RequireIndexes()              {}
func Settle()                      {}

func Call(string, []Token) ([]Token, *Rejection) { panic(absent) }

func Setting(string) []byte { panic(absent) }

func RunQuery(uint32, []byte) []byte { panic(absent) }

func LogIn(string, uint64, [][2]string) string { panic(absent) }
func LogOut()                                  { panic(absent) }
func LogOutAll(string, bool) uint32            { panic(absent) }
func User() (string, bool)                     { panic(absent) }

func PendingCount(string, []byte) uint32 { panic(absent) }
func PendingContexts(string) []byte      { panic(absent) }
func PendingRequests(string) []byte      { panic(absent) }

func ZoneName(string) (string, bool)            { panic(absent) }
func ZoneOffset(string, int64) (int, bool)      { panic(absent) }
func ZoneLocalOffset(string, int64) (int, bool) { panic(absent) }

func GetRow(_ uint32, _, _ []byte) []byte              { panic(absent) }
func GetRows(_ uint32, _, _ []byte) []byte             { panic(absent) }
func HasRow(uint32, []byte) bool                       { panic(absent) }
func InsertRow(uint32, []byte) []byte                  { panic(absent) }
func PutRow(uint32, []byte) []byte                     { panic(absent) }
func ReplaceRow(_ uint32, _, _ []byte) []byte          { panic(absent) }
func DeleteRow(uint32, []byte) []byte                  { panic(absent) }
func NextID(uint32) uint64                             { panic(absent) }
func Query(_ *Selection, _, _ []byte, _ uint32) []byte { panic(absent) }
func Page(*Selection, []byte, string, uint32) []byte   { panic(absent) }
func Count(*Selection, uint32) uint32                  { panic(absent) }
func Sum(*Selection, []byte) []byte                    { panic(absent) }
func IsCursor(string) bool                             { panic(absent) }
func KeyText(uint32, []byte) []byte                    { panic(absent) }

// memory stands in for that of WebAssembly, so that tests can make and read tokens.
var memory = []byte{0}

func Export(content string) uint32 {
	memory = append(memory, content...)
	return uint32(len(memory) - len(content))
}

func Import(address, size uint32) []byte { return memory[address : address+size : address+size] }

// Reseed does nothing outside of a plugin.
func Reseed() {}
