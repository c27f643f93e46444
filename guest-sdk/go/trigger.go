package hostd

import (
	"strconv"
	"strings"
	"time"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Route makes a command the handler of HTTP requests under /app/PLUGIN, such as "GET /files/{id}". GET needs a [Read].
//
// Arguments are taken from a request by their names: from the path, from the listed headers, and otherwise from the query.
// The field Body gets the body, and RawQuery the whole query. The answer is an [HTTPResponse], or any other reply as JSON.
func Route(pattern string, headers ...string) CommandOption {
	method, path, _ := strings.Cut(pattern, " ")
	// The rest of a path is {name...} in package net/http, and {*name} in the schema.
	if start := strings.LastIndexByte(path, '{'); start >= 0 && strings.HasSuffix(path, "...}") {
		path = path[:start] + "{*" + strings.TrimSuffix(path[start+1:], "...}") + "}"
	}
	names := codec.Array(headers, func(name string) string { return codec.Quote(strings.ToLower(name)) })
	return func(c *command) {
		c.trigger.method = method
		c.setTrigger("route", "method", codec.Quote(method), "path", codec.Quote(strings.TrimSpace(path)), "headers", names)
	}
}

// BodyBytesMax makes a [Route] refuse a larger body before that enters the log. Unsigned writes have
// 64 KiB by default.
func BodyBytesMax(bytes uint32) CommandOption {
	return func(c *command) { c.trigger.bodyMax = strconv.FormatUint(uint64(bytes), 10) }
}

// CrossOrigin lets pages of other origins post to a [Route], as a login provider's callback does. The route then ignores the
// site's cookie.
func CrossOrigin() CommandOption {
	return func(c *command) { c.trigger.crossOrigin = true }
}

// CommitOnError keeps the writes of a [Route] that answers with a status of 400 or more, as for a count of failed attempts. A
// rejection still undoes them.
func CommitOnError() CommandOption {
	return func(c *command) { c.trigger.commitOnError = true }
}

// SignatureStyle is how a sender signs its webhooks.
type SignatureStyle string

// The styles that hostd verifies.
const (
	StandardWebhooks SignatureStyle = "standard"
	Stripe           SignatureStyle = "stripe"
	GitHub           SignatureStyle = "github"
)

// Signed makes the [Route] of a write a webhook. The node verifies each request with the secret in this file of
// `hostd --webhook-secrets DIR`, and a repeated delivery takes effect once. The command cannot be called in any other way.
func Signed(style SignatureStyle, secretFile string) CommandOption {
	return func(c *command) {
		c.trigger.signature = codec.Object("style", codec.Quote(string(style)), "secret", codec.Quote(secretFile))
		c.trigger.style = style
	}
}

// DeduplicateByBody makes a delivery from [GitHub] a duplicate if its body is equal, whatever its X-GitHub-Delivery, which is
// not signed. That stops replayed requests, and drops events that recur. By default both must be equal.
func DeduplicateByBody() CommandOption {
	return func(c *command) { c.trigger.byBody = true }
}

// Cron runs a write at the times of an expression such as "0 9 * * *", in a zone such as "Europe/Berlin" or "UTC". The
// command takes [None], or a struct with one [Timestamp]: the due time.
func Cron(expression string, zone Zone) CommandOption {
	return func(c *command) {
		c.setTrigger("schedule", "cron", codec.Quote(expression), "zone", codec.Quote(string(zone)))
	}
}

// Every runs a write at each multiple of an interval since the Unix epoch. Its arguments are as for [Cron].
func Every(interval time.Duration) CommandOption {
	return func(c *command) {
		if interval <= 0 {
			codec.Mistake("command "+c.name, "hostd.Every needs a positive interval, such as 5*time.Minute")
		}
		c.setTrigger("schedule", "every", codec.Quote(codec.DurationText(interval)))
	}
}

// OnlyLatest runs a schedule only for the last of several due times that have passed, as after an outage. By default it runs
// for each of them.
func OnlyLatest() CommandOption {
	return func(c *command) { c.trigger.onlyLatest = true }
}

// trigger is a command's route or schedule. hostd validates it.
type trigger struct {
	// kind is its property in the schema, and members has its names and values for [codec.Object].
	kind      string
	members   []string
	signature string
	style     SignatureStyle
	byBody    bool
	method    string
	// bodyMax is in decimal digits, or empty.
	bodyMax       string
	crossOrigin   bool
	commitOnError bool
	onlyLatest    bool
}

func (c *command) setTrigger(kind string, members ...string) {
	if c.trigger.kind != "" {
		codec.Mistake("command "+c.name, "it has a %s already; declare another command with the same function", c.trigger.kind)
	}
	c.trigger.kind, c.trigger.members = kind, members
	declared.requireTriggers = func() { host.RequireTriggers() }
}

func (t trigger) check(place string) {
	if t.signature != "" && t.kind != "route" {
		codec.Mistake(place, "hostd.Signed needs hostd.Route")
	}
	if t.bodyMax != "" && t.kind != "route" {
		codec.Mistake(place, "hostd.BodyBytesMax needs hostd.Route")
	}
	if t.crossOrigin && t.method != "POST" {
		codec.Mistake(place, "hostd.CrossOrigin needs hostd.Route with POST")
	}
	if t.commitOnError && (t.kind != "route" || t.signature != "") {
		codec.Mistake(place, "hostd.CommitOnError needs hostd.Route without hostd.Signed")
	}
	if t.byBody && t.style != GitHub {
		codec.Mistake(place, "hostd.DeduplicateByBody needs hostd.Signed with hostd.GitHub")
	}
	if t.onlyLatest && t.kind != "schedule" {
		codec.Mistake(place, "hostd.OnlyLatest needs hostd.Cron or hostd.Every")
	}
}

func (t trigger) schema(ofRoute []string) string {
	members := append([]string{"signature", t.signature, "missed", codec.If(t.onlyLatest, `"latest"`)}, t.members...)
	if t.kind == "route" {
		members = append(members, ofRoute...)
	}
	return codec.If(t.kind != "", codec.Object(members...))
}
