package hostd

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/source"
)

// schema returns the document of docs/reference/schema.md, without what the export `describe` says.
func schema() string {
	types := &codec.Types{Summary: fieldSummary}
	commands := codec.Array(declared.commands, func(c *command) string { return c.schema(types) })
	tables := codec.Array(declared.tables, func(t *table) string { return t.schema(types) })
	topics := codec.Array(declared.topics, func(t *topic) string {
		return codec.Object("name", codec.Quote(t.name), "payload", types.Describe(t.payload))
	})
	jobs := codec.Array(declared.jobs, func(j *job) string {
		return codec.Object("name", codec.Quote(j.name), "key", types.Describe(j.key), "state", types.Describe(j.state))
	})
	timer := ""
	if declared.timer != nil {
		timer = declared.timer.id.schema(types, `"any"`)
	}
	handlers := codec.Array(declared.handlers, func(h *handler) string {
		return codec.Object("name", codec.Quote(h.name), "context", types.Describe(h.context))
	})
	settings := codec.Array(declared.settings, func(s *setting) string { return s.schema(types) })
	if types.NeedsRelations != nil && source.RequireRelations == nil {
		codec.Mistake(types.NeedsRelations.String(),
			"the build finds defaults and ordered enums only in local modules; declare the type in the plugin's module")
	}
	return codec.Object("commands", commands, "tables", tables, "topics", topics, "jobs", jobs, "timer", timer,
		"secret_calls", codec.If(len(declared.secretCalls) > 0, codec.Array(declared.secretCalls, codec.Quote)), "limits", limitsSchema(),
		"settings", codec.If(len(declared.settings) > 0, settings),
		"planner", codec.If(len(declared.queries) > 0, "1"),
		"queries", codec.If(len(declared.queries) > 0, codec.Array(declared.queries, func(q *declaredQuery) string { return q.schema(types) })),
		"invariants", codec.If(len(declared.invariants) > 0, codec.Array(declared.invariants, (*invariant).schema)),
		"ownership", codec.If(len(declared.ownership) > 0, codec.Array(declared.ownership, (*ownershipCheck).schema)),
		"strict", "true",
		"not_passwords", codec.If(len(declared.plugin.NotPasswords) > 0, codec.Array(declared.plugin.NotPasswords, codec.Quote)),
		"calls", codec.Array(declared.calls, codec.Quote), "handlers", handlers,
		"migration_functions", stepFunctionsSchema(types), "types", types.Named())
}

func limitsSchema() string {
	var members []string
	for _, name := range slices.Sorted(maps.Keys(declared.plugin.Limits)) {
		members = append(members, name, strconv.FormatUint(declared.plugin.Limits[name], 10))
	}
	return codec.If(members != nil, codec.Object(members...))
}

func (c *command) schema(types *codec.Types) string {
	arguments := codec.Array(c.arguments, func(a argument) string {
		return codec.Object("type", a.schema(types, `"text"`), "unchecked", codec.If(a.value == nil, "true"))
	})
	rejections := slices.Concat(c.rejections, c.source().Rejections)
	slices.Sort(rejections)
	rejections = slices.DeleteFunc(slices.Compact(rejections), func(code string) bool {
		return code == codeNotFound || code == codeInvalidArgument || code == codeWrongArity
	})
	if c.writes && len(declared.tables) > 0 && !slices.Contains(rejections, "duplicate") {
		rejections = append(rejections, "duplicate")
	}
	return codec.Object("name", codec.Quote(c.name), "arguments", arguments, "reply", types.Describe(c.reply),
		"secret_reply", codec.If(c.isSecret, "true"),
		"rejections", codec.Array(rejections, codec.Quote), c.trigger.kind, c.trigger.schema(c.answers.members(c.reply, types)),
		"deduplicate", codec.If(c.trigger.byBody, `"body"`), "refuses_null", codec.If(c.trigger.method == "PATCH", "true"),
		"body_bytes_max", c.trigger.bodyMax, "cross_origin", codec.If(c.trigger.crossOrigin, "true"),
		"commit_on_error", codec.If(c.trigger.commitOnError, "true"))
}

func (r parser) schema(types *codec.Types, ifUnchecked string) string {
	if r.value == nil {
		return ifUnchecked
	}
	return types.Describe(r.value)
}

func fieldNames(fields []codec.Field) string {
	return codec.Array(fields, func(f codec.Field) string { return codec.Quote(f.Name) })
}

func (t *table) schema(types *codec.Types) string {
	indexes := codec.Array(t.indexes, func(i *index) string {
		return codec.Object("name", codec.Quote(i.name), "fields", fieldNames(i.fields),
			"unique", strconv.FormatBool(i.isUnique), "totals", i.totals.schema(),
			"ignore_case", codec.If(len(i.ignoreCase) > 0, fieldNames(i.ignoreCase)),
			"where", codec.If(len(i.conditions) > 0, "["+strings.Join(i.conditions, ",")+"]"))
	})
	return codec.Object("name", codec.Quote(t.name), "row", types.Describe(t.row), "key", fieldNames(t.key),
		"indexes", indexes, "watchable", strconv.FormatBool(t.isWatchable),
		"references", codec.If(len(t.references) > 0, codec.Array(t.references, reference.schema)))
}

func fieldSummary(record, field string) string {
	if record == "Page" && field == "Next" {
		return "Where the next page begins; absent on the last page."
	}
	for _, f := range source.Fields {
		if f.Struct == record && f.Name == field {
			return f.Summary
		}
	}
	return ""
}

func (c *command) source() source.Command {
	for _, found := range source.Commands {
		if found.Name == c.name {
			return found
		}
	}
	return source.Command{}
}

// helpParts splits a command's help into its first paragraph, the rest, and its examples.
func (c *command) helpParts() (summary, details string, examples []string) {
	help := c.help
	if help == "" {
		help = c.source().Help
	}
	var text strings.Builder
	for line := range strings.Lines(help) {
		if example, ok := strings.CutPrefix(line, "Example:"); ok {
			examples = append(examples, strings.TrimSpace(example))
		} else {
			text.WriteString(line)
		}
	}
	summary, details, _ = strings.Cut(strings.TrimSpace(text.String()), "\n\n")
	return strings.ReplaceAll(summary, "\n", " "), strings.TrimSpace(details), examples
}
