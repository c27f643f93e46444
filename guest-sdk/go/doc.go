// Package hostd is the SDK for plugins of hostd in Go.
//
// A plugin is a package main that declares its tables, commands and jobs while it is initialized. Its function main never
// runs. `hostctl plugin build` makes a WebAssembly component of it, which every node of a cluster runs on the same log.
//
//	const next hostd.Counter = "next"
//
//	func init() {
//		hostd.Register(hostd.Plugin{Name: "ticket"})
//		hostd.Write("ticket", ticket)
//	}
//
//	// ticket takes the next ticket.
//	func ticket(ctx *hostd.Context, _ hostd.None) (int64, error) {
//		return next.Add(ctx, 1), nil
//	}
//
//	func main() {}
//
// Keep data in a [Table], a [Counter] or plain keys. Variables lose their values after each call.
//
// A decimal.Decimal of github.com/shopspring/decimal has at most 28 digits, and its field's tag says how many follow the point.
// To store or reply with more is a panic, so round first. A uuid.UUID of github.com/google/uuid needs a tag too, or it is plain
// bytes. Where there is no field, as for a whole reply or a setting, declare a type:
//
//	type ID struct {
//		uuid.UUID `hostd:"uuid"`
//	}
//
//	type Money struct {
//		decimal.Decimal `hostd:"scale=2"`
//	}
//
// [NewWriteCall] and [NewReadCall] declare calls of other plugins, and an [Endpoint] makes HTTP requests.
//
// A mistake in a declaration is a panic during initialization. `hostctl plugin check` and `go run .` show it with its
// file and line.
//
// The manual is docs/reference/plugins/go.md in hostd's repository.
package hostd
