// Ticket hands out tickets: numbers that only rise.
package main

import hostd "hostd.local/sdk"

const next hostd.Counter = "next"

func init() {
	hostd.Register(hostd.Plugin{Name: "ticket", Summary: "Hands out tickets: numbers that only rise"})
	hostd.Write("ticket", ticket)
}

// ticket takes the next ticket: an integer larger than every earlier one.
//
// Example: ticket
func ticket(ctx *hostd.Context, _ hostd.None) (int64, error) {
	return next.Add(ctx, 1), nil
}

func main() {}
