package hostd

import (
	"encoding/binary"
	"math"
	"reflect"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// functionCall is the schema version with which hostd runs a stepFunction: see migration_functions in docs/reference/schema.md.
const functionCall = math.MaxUint32

// stepFunction is a function of a named step.
type stepFunction struct {
	step, table, direction string
	input, output          *codec.Type
	run                    func(row []byte) ([]Pair, error)
}

// MigrateUp declares how a step converts each row of a table in a deploy. A nil row is deleted. The result must depend only on
// the parameter. `hostctl migration new` writes the call, in the package migrations, which the build imports.
func MigrateUp[In, Out any](step, table string, convert func(row In) (*Out, error)) {
	addStepFunction(step, table, "up", atMostOne(convert))
}

// MigrateDown declares how a rollback converts each row back, as [MigrateUp] does.
func MigrateDown[In, Out any](step, table string, convert func(row In) (*Out, error)) {
	addStepFunction(step, table, "down", atMostOne(convert))
}

// MigrateFill declares how a step makes any number of rows of a new table from each row of its fill_from, as [MigrateUp] does.
func MigrateFill[In, Out any](step, table string, fill func(row In) ([]Out, error)) {
	addStepFunction(step, table, "up", fill)
}

func atMostOne[In, Out any](convert func(In) (*Out, error)) func(In) ([]Out, error) {
	return func(old In) ([]Out, error) {
		row, err := convert(old)
		if row == nil {
			return nil, err
		}
		return []Out{*row}, err
	}
}

func addStepFunction[In, Out any](step, table, direction string, convert func(In) ([]Out, error)) {
	place := "the step " + step
	declare(place)
	input, output := codec.Stored(reflect.TypeFor[In](), place), codec.Stored(reflect.TypeFor[Out](), place)
	run := func(value []byte) ([]Pair, error) {
		var old In
		if !input.Decode(value, codec.Pointer(&old)) {
			return nil, Reject("unreadable", "a row is not of the type that `%s` of the step %s takes for '%s'", direction, step, table)
		}
		host.Reseed()
		rows, err := convert(old)
		if err != nil {
			return nil, err
		}
		pairs := make([]Pair, len(rows))
		for i := range rows {
			pairs[i].Value = output.Append(nil, codec.Pointer(&rows[i]))
		}
		return pairs, nil
	}
	declared.stepFunctions = append(declared.stepFunctions, stepFunction{step, table, direction, input, output, run})
}

func runStepFunction(call Pair) ([]Pair, error) {
	if len(call.Key) != 4 || int(binary.LittleEndian.Uint32(call.Key)) >= len(declared.stepFunctions) {
		return nil, Reject("no_migration", "the plugin has no such function of a step")
	}
	return declared.stepFunctions[binary.LittleEndian.Uint32(call.Key)].run(call.Value)
}

// stepFunctionsSchema comes last in the schema, so that its types take no names from the plugin's own.
func stepFunctionsSchema(types *codec.Types) string {
	return codec.If(len(declared.stepFunctions) > 0, codec.Array(declared.stepFunctions, func(f stepFunction) string {
		return codec.Object("step", codec.Quote(f.step), "table", codec.Quote(f.table), "direction", codec.Quote(f.direction),
			"input", types.Describe(f.input), "output", types.Describe(f.output))
	}))
}
