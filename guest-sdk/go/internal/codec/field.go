package codec

import (
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

// Field is a field of a struct, or a variant of an enum.
type Field struct {
	// Name is the name in the schema, in stored data and in replies.
	Name   string
	GoName string
	Offset uintptr
	// Type is nil for a variant of an Enum.
	Type    *Type
	Options Options
	tag     uint32
}

// Options has the options of a struct tag `hostd:"key,name=id"`, each with its value.
type Options map[string]string

// AllOptions is what a field can have. A record ignores the options of arguments, so that a struct can be both.
var AllOptions = []string{"key", "secret", "name=", "keyword=", "flag=", "alternate", "json"}

// Has says whether the tag has an option.
func (o Options) Has(option string) bool {
	_, ok := o[option]
	return ok
}

// In returns the address of the field in a struct.
func (f *Field) In(record unsafe.Pointer) unsafe.Pointer { return unsafe.Add(record, f.Offset) }

// ReadField reads the name and the tag of a field, and returns false if the tag is "-". Options that need a value end
// with "=" in the list of allowed ones.
func ReadField(field reflect.StructField, place string, allowed ...string) (Field, bool) {
	f := Field{Name: snakeCase(field.Name), GoName: field.Name, Offset: field.Offset}
	tag, hasTag := field.Tag.Lookup("hostd")
	switch {
	case tag == "-":
		return f, false
	case !hasTag && strings.Contains(string(field.Tag), "hostd:"):
		Mistake(place, "the tag is malformed; write it as `hostd:\"key\"`")
	case field.Anonymous:
		Mistake(place, "embedded fields are not supported; give it a name. hostd.Tuple and hostd.OneOf come first")
	case !field.IsExported():
		// To skip it would silently lose data, and to store it would show the private parts of types such as big.Int.
		Mistake(place, "the field is not exported; begin its name with a capital letter, or leave it out with `hostd:\"-\"`")
	case tag == "":
		return f, true
	}
	f.Options = Options{}
	for _, option := range strings.Split(tag, ",") {
		name, value, hasValue := strings.Cut(option, "=")
		if !slices.Contains(allowed, option[:len(option)-len(value)]) || hasValue && value == "" {
			Mistake(place, "the tag has the option %q; here it can have: %s", option, strings.Join(allowed, " "))
		}
		f.Options[name] = value
	}
	if name, ok := f.Options["name"]; ok {
		f.Name = name
	}
	return f, true
}

func (t *Type) addFields() {
	first, allowed := 0, AllOptions
	if t.Kind != Record {
		first, allowed = 1, []string{"name="}
	}
	for i := first; i < t.Go.NumField(); i++ {
		field := t.Go.Field(i)
		place := strings.TrimPrefix(t.Go.Name()+"."+field.Name, ".")
		f, ok := ReadField(field, place, allowed...)
		if !ok {
			continue
		}
		f.Type = Of(field.Type, place).inField(place)
		if t.Kind == OneOf && f.Type.Kind != Option && f.Type.Kind != Bool {
			Mistake(place, "a variant is a pointer to its value, or a bool if it has none")
		}
		if f.Type.Kind != Option {
			t.required++
		}
		t.add(f, place)
	}
}

// inField gives a field with durations a plan of its own that knows the field's name. So encoding need not track where it is.
func (t *Type) inField(place string) *Type {
	own := *t
	switch {
	case t.Kind == Duration:
		own.field = place
	case t.Elem != nil && t.Elem.Kind == Duration:
		own.Elem = t.Elem.inField(place)
	default:
		return t
	}
	return &own
}

// RecordOf returns the plan for some required fields of a struct.
func RecordOf(fields []Field) *Type {
	return &Type{Kind: Record, Fields: fields, required: len(fields)}
}

func (t *Type) add(f Field, place string) {
	f.tag = Hash(f.Name) & 0xffffff
	if other := t.withTag(f.tag); other != nil {
		Mistake(place, "the name %q cannot be told from %q in stored data; choose another", f.Name, other.Name)
	}
	t.Fields = append(t.Fields, f)
}

func (t *Type) withTag(tag uint32) *Field {
	for i := range t.Fields {
		if t.Fields[i].tag == tag {
			return &t.Fields[i]
		}
	}
	return nil
}

// Field returns the field or variant with this name in the schema, or nil.
func (t *Type) Field(name string) *Field {
	for i := range t.Fields {
		if t.Fields[i].Name == name {
			return &t.Fields[i]
		}
	}
	return nil
}

// variant returns the variant that an Enum or OneOf has, and the address of its value if it has one.
func (t *Type) variant(p unsafe.Pointer) (chosen *Field, value unsafe.Pointer) {
	if t.Kind == Enum {
		if chosen = t.Field(*(*string)(p)); chosen == nil {
			panic("a " + t.Go.String() + " has a value that is none of its Variants")
		}
		return chosen, nil
	}
	count := 0
	for i := range t.Fields {
		f := &t.Fields[i]
		if f.Type.Kind == Bool && *(*bool)(f.In(p)) {
			chosen, count = f, count+1
		} else if f.Type.Kind == Option && pointerAt(f.In(p)) != nil {
			chosen, value, count = f, pointerAt(f.In(p)), count+1
		}
	}
	if count != 1 {
		panic("exactly one field of a " + t.Go.String() + " must be set")
	}
	return chosen, value
}

// snakeCase makes user_id of UserID, http_status of HTTPStatus, and seat_ids of SeatIDs.
func snakeCase(name string) string {
	isUpper := func(i int) bool { return name[i] >= 'A' && name[i] <= 'Z' }
	isLower := func(i int) bool { return i < len(name) && name[i] >= 'a' && name[i] <= 'z' }
	snake := make([]byte, 0, len(name)+4)
	for i := range len(name) {
		if !isUpper(i) {
			snake = append(snake, name[i])
			continue
		}
		isPlural := isLower(i+1) && name[i+1] == 's' && !isLower(i+2)
		if i > 0 && name[i-1] != '_' && (!isUpper(i-1) || isLower(i+1) && !isPlural) {
			snake = append(snake, '_')
		}
		snake = append(snake, name[i]+'a'-'A')
	}
	return string(snake)
}
