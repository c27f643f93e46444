package hostd

import (
	"reflect"
	"strings"
)

// A plugin never has the text of a password: the receiving node replaces it with a word, as docs/reference/schema.md specifies.
// Package codec reads and writes each of these types as its one string.

// PasswordHash is the hash of a password, as a field of a row. It is always secret, and no argument or reply can have it.
// The zero value cannot be stored, so an account without a password needs a pointer.
type PasswordHash struct{ word string }

// String shows nothing of the hash.
func (PasswordHash) String() string { return "(secret)" }

// NewPassword is an argument, or a field of one, with a new password. Clients send text. Its tag has the least number of
// characters, as in `hostd:"min=8"`. With `hostd:"min=8,lenient"`, a shorter one reaches the command, which can word the refusal.
type NewPassword struct{ word string }

// Hash returns what to store. For a password that is too short, it returns the zero value, which cannot be stored.
func (p NewPassword) Hash() PasswordHash {
	if p.IsTooShort() {
		return PasswordHash{}
	}
	return PasswordHash(p)
}

// IsEmpty says whether a lenient password is the empty string.
func (p NewPassword) IsEmpty() bool { return p.word == "empty" }

// IsTooShort says whether a lenient password has too few characters, or none.
func (p NewPassword) IsTooShort() bool { return p.word == "too_short" || p.IsEmpty() }

// String shows nothing of the hash.
func (NewPassword) String() string { return "(secret)" }

// PasswordAttempt is an argument, or a field of one, with a password that a client tries. Its tag says where the receiving
// node finds the hash: `hostd:"table=users,by=email"`. The table has one [PasswordHash]. The option by has the fields of its
// primary key or of a unique index, as in by='org,email'. The call has their values under the same names, beside the attempt or
// as arguments; by=email:login takes the field email from login. Without by, the primary key is the caller's user.
type PasswordAttempt struct{ word string }

// Matches says whether it is the password of this hash. It is false for the zero value, and if the password has changed since
// the node looked.
func (a PasswordAttempt) Matches(hash PasswordHash) bool {
	unexamined &^= verdictBit(a.word)
	rest, isRight := strings.CutPrefix(a.word, "right ")
	matched, _, _ := strings.Cut(rest, " ")
	return isRight && matched == hash.word
}

// IsEmpty says whether the client has sent the empty string, which never matches.
func (a PasswordAttempt) IsEmpty() bool {
	unexamined &^= verdictBit("empty")
	return a.word == "empty"
}

// String shows nothing of the verdict.
func (PasswordAttempt) String() string { return "(secret)" }

// unexamined has a bit for each verdict that the running command has got, and has not asked for.
var unexamined uint8

func verdictBit(word string) uint8 {
	switch word {
	case "":
		return 0
	case "empty":
		return 1
	case "wrong":
		return 2
	}
	return 4
}

// verdictsIn returns the bits of the attempts in a command's arguments.
func verdictsIn(v reflect.Value) (bits uint8) {
	switch v.Kind() {
	case reflect.Pointer:
		return verdictsIn(v.Elem())
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[PasswordAttempt]() {
			return verdictBit(v.Field(0).String())
		}
		for i := range v.NumField() {
			bits |= verdictsIn(v.Field(i))
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			bits |= verdictsIn(v.Index(i))
		}
	case reflect.Map:
		for entries := v.MapRange(); entries.Next(); {
			bits |= verdictsIn(entries.Value())
		}
	}
	return bits
}

// canHaveAttempt says whether a value of this type can contain a PasswordAttempt. seen ends the search in recursive types.
func canHaveAttempt(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return canHaveAttempt(t.Elem(), seen)
	case reflect.Struct:
		for i := range t.NumField() {
			if canHaveAttempt(t.Field(i).Type, seen) {
				return true
			}
		}
	}
	return t == reflect.TypeFor[PasswordAttempt]()
}

// checkExamined ends a write that has succeeded. Without a look at its attempt, it accepts any password.
func checkExamined() {
	const mistake = "the command has succeeded without calling `Matches` of its password attempt, so it accepts any password; " +
		"call it in any case, with the zero value if there is no account"
	if unexamined != 0 {
		panic(mistake)
	}
}
