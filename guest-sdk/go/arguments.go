package hostd

import (
	"encoding"
	"reflect"
	"strings"
	"time"

	"hostd.local/sdk/internal/codec"
)

// argumentKind has the cases of `argument-kind` in wit/types.wit, in their order.
type argumentKind uint32

const (
	required argumentKind = iota
	optional
	repeated
	keyword
	flag
)

type argument struct {
	codec.Field
	parser
	kind    argumentKind
	keyword string
	// slice is set for the first repeated argument. The later ones alternate with it, as fields of the same items.
	slice *repetition
	// isForHost marks WAIT, which the command's function does not get.
	isForHost bool
}

// repetition is the field that holds a command's repeated arguments.
type repetition struct {
	offset uintptr
	goType reflect.Type
}

// parser reads one argument.
type parser struct {
	// value is the type of the argument, or nil if it parses itself.
	value  *codec.Type
	goType reflect.Type
}

func newParser(goType reflect.Type, options codec.Options, place string) parser {
	if parsesItself(goType) && !options.Has("scale") && !options.Has("uuid") {
		return parser{goType: goType}
	}
	value := codec.Of(goType, place).InField(options, place).Stored(place)
	if value.Kind == codec.Option || value.Kind == codec.Unit {
		codec.Mistake(place, "%v cannot be an argument here", goType)
	}
	return parser{value, goType}
}

func parsesItself(goType reflect.Type) bool {
	_, ok := reflect.New(goType).Interface().(encoding.TextUnmarshaler)
	// These have the method too. But time.Time is refused with advice, and the others are types of the schema.
	return ok && goType.PkgPath() != "time" && goType != reflect.TypeFor[Timestamp]() && goType != reflect.TypeFor[Date]() &&
		!codec.IsNamedUUID(goType) && !codec.IsNamedDecimal(goType)
}

func (p parser) isCompound() bool { return p.value != nil && !p.value.IsScalar() }

func (c *command) declareArguments(arguments reflect.Type) {
	if arguments.Kind() != reflect.Struct {
		codec.Mistake("command "+c.name,
			"its arguments are the fields of a struct, not a %v; without arguments, take hostd.None", arguments)
	}
	for i := range arguments.NumField() {
		field := arguments.Field(i)
		place := "argument " + field.Name + " of " + c.name
		f, ok := readArgument(field, place, codec.AllOptions...)
		switch {
		case !ok:
		case f.Options.Has("alternate"):
			c.declareAlternating(f, field.Type, place)
		default:
			c.declare(newArgument(f, field.Type, place), place)
		}
	}
	if c.blocks {
		place := "argument WAIT of " + c.name
		wait := newParser(reflect.TypeFor[time.Duration](), nil, place)
		c.declare(argument{Field: codec.Field{Name: "duration"}, parser: wait, kind: keyword, keyword: "WAIT", isForHost: true}, place)
	}
}

func readArgument(field reflect.StructField, place string, allowed ...string) (codec.Field, bool) {
	f, ok := codec.ReadField(field, place, allowed...)
	if !f.Options.Has("name") {
		f.Name = strings.ReplaceAll(f.Name, "_", "-")
	}
	return f, ok
}

func newArgument(f codec.Field, goType reflect.Type, place string) argument {
	a := argument{Field: f}
	switch {
	case f.Options.Has("flag"):
		if goType.Kind() != reflect.Bool || f.Options.Has("keyword") || f.Options.Has("key") || f.Options.Has("secret") {
			codec.Mistake(place, "a flag is a bool, and cannot be a keyword, a key or secret")
		}
		a.kind, a.keyword = flag, strings.ToUpper(f.Options["flag"])
	case f.Options.Has("keyword"):
		if goType.Kind() != reflect.Pointer {
			codec.Mistake(place, "a keyword argument can be left out, so its type is *%v", goType)
		}
		a.kind, a.keyword, goType = keyword, strings.ToUpper(f.Options["keyword"]), goType.Elem()
	case goType.Kind() == reflect.Pointer:
		a.kind, goType = optional, goType.Elem()
	case goType.Kind() == reflect.Slice && goType.Elem().Kind() != reflect.Uint8 && !f.Options.Has("json") && !parsesItself(goType):
		a.kind, a.slice, a.Offset, goType = repeated, &repetition{f.Offset, goType}, 0, goType.Elem()
	}
	a.parser = newParser(goType, f.Options, place)
	return a
}

func (c *command) declareAlternating(f codec.Field, goType reflect.Type, place string) {
	if goType.Kind() != reflect.Slice || goType.Elem().Kind() != reflect.Struct || len(f.Options) > 1 {
		codec.Mistake(place, "alternating arguments are a slice of structs, whose fields have the other options")
	}
	slice := &repetition{f.Offset, goType}
	for i := range goType.Elem().NumField() {
		field := goType.Elem().Field(i)
		if f, ok := readArgument(field, place, "key", "secret", "name=", "scale=", "uuid"); ok {
			c.declare(argument{Field: f, parser: newParser(field.Type, f.Options, place), kind: repeated, slice: slice}, place)
			slice = nil
		}
	}
}

// declare adds an argument, if a call can tell it from those before it.
func (c *command) declare(a argument, place string) {
	before := required
	if len(c.arguments) > 0 {
		before = c.arguments[len(c.arguments)-1].kind
	}
	switch alternates := a.kind == repeated && a.slice == nil; {
	case before == repeated && !alternates:
		codec.Mistake(place, "nothing can follow a repeated argument; the option json makes a slice one argument")
	case before >= keyword && a.kind < keyword:
		codec.Mistake(place, "keywords and flags come after all other arguments")
	case before == optional && (a.kind == required || a.kind == repeated):
		codec.Mistake(place, "an argument that must be there cannot follow an optional one")
	case a.kind >= keyword && strings.ContainsAny(a.keyword, " \t"):
		codec.Mistake(place, "a keyword is one word")
	case a.kind >= keyword && c.withKeyword([]byte(a.keyword)) >= 0:
		codec.Mistake(place, "another argument has the keyword %s", a.keyword)
	case a.Options.Has("key") && a.isCompound():
		codec.Mistake(place, "access rules do not see keys inside a JSON argument; take keys one by one")
	}
	if c.arguments = append(c.arguments, a); a.kind < keyword {
		c.positional++
	}
}

// usage returns a line such as `set key value [EX seconds] [NX]`.
func (c *command) usage() string {
	usage, group := c.name, ""
	for _, a := range c.arguments {
		switch a.kind {
		case required:
			usage += " " + a.Name
		case optional:
			usage += " [" + a.Name + "]"
		case repeated:
			group += a.Name + " "
		case keyword:
			usage += " [" + a.keyword + " " + a.Name + "]"
		case flag:
			usage += " [" + a.keyword + "]"
		}
	}
	if group != "" {
		usage += " " + group + "[" + group + "...]"
	}
	return usage
}
