package hostd

import (
	"encoding/binary"
	"reflect"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// stepFunction is a function of a named step.
type stepFunction struct {
	step, table, direction string
	input, output          *codec.Type
	run                    func(row []byte) ([][]byte, error)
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

// MigrateFill declares how a step makes any number of rows of a table from each row of its fill_from, as [MigrateUp] does.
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
	run := func(value []byte) ([][]byte, error) {
		var old In
		if !input.Decode(value, codec.Pointer(&old)) {
			return nil, Reject("unreadable", "a row is not of the type that `%s` of the step %s takes for '%s'", direction, step, table)
		}
		host.Reseed()
		rows, err := convert(old)
		if err != nil {
			return nil, err
		}
		encoded := make([][]byte, len(rows))
		for i := range rows {
			encoded[i] = output.Append(nil, codec.Pointer(&rows[i]))
		}
		return encoded, nil
	}
	declared.stepFunctions = append(declared.stepFunctions, stepFunction{step, table, direction, input, output, run})
}

func runStepFunction(position, input []byte) ([][]byte, error) {
	if len(position) != 4 || int(binary.LittleEndian.Uint32(position)) >= len(declared.stepFunctions) {
		return nil, noStepFunction()
	}
	return declared.stepFunctions[binary.LittleEndian.Uint32(position)].run(input)
}

func noStepFunction() error {
	return Reject("no_migration", "the plugin has no such function of a step")
}

// stepFunctionsSchema comes last in the schema, so that its types take no names from the plugin's own.
func stepFunctionsSchema(types *codec.Types) string {
	return codec.If(len(declared.stepFunctions) > 0, codec.Array(declared.stepFunctions, func(f stepFunction) string {
		return codec.Object("step", codec.Quote(f.step), "table", codec.Quote(f.table), "direction", codec.Quote(f.direction),
			"input", types.Describe(f.input), "output", types.Describe(f.output))
	}))
}
