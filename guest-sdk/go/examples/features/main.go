// Features uses all of the SDK, for the scripts in tests/scripts.
package main

import hostd "hostd.local/sdk"

func init() {
	hostd.Register(hostd.Plugin{
		Name:            "features",
		Summary:         "Uses every feature of the SDK for Go",
		StateVersion:    2,
		Migrates:        []uint32{1},
		Databases:       2,
		WatchedPrefixes: []string{"plain/"},
	})
	// Version 1 had no status.
	type oldOrder struct {
		ID       uint64
		Customer string
		Created  hostd.Time
	}
	hostd.MigrateTable("orders", orders, func(old oldOrder) (*Order, error) {
		return &Order{ID: old.ID, Customer: old.Customer, Created: old.Created, Status: Open}, nil
	})
}

// ok is the reply of a command that has none.
var ok hostd.None

func main() {}
