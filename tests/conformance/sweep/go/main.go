// Sweep has a table and three commands for each type of field: see tests/conformance/tests/sdks/sweep.rs.
package main

import (
	"time"

	"github.com/google/uuid"
	"github.com/shopspring/decimal"
	hostd "hostd.local/sdk"
)

type (
	row[T any] struct {
		ID    uint32 `hostd:"key"`
		Value T
	}
	money struct {
		decimal.Decimal `hostd:"scale=2"`
	}
	id struct {
		uuid.UUID `hostd:"uuid"`
	}
	status  string
	payment struct {
		hostd.OneOf
		Cash    bool
		Voucher *string
	}
	pair struct {
		hostd.Tuple
		Name  string
		Count uint32
	}
	person struct {
		Name string
		Age  *uint32
	}
	count = struct{ Count uint32 }
)

func (status) Variants() []string { return []string{"open", "paid"} }

func sweep[T any](kind string) {
	rows := hostd.NewTable[uint32, row[T]](kind)
	hostd.Write("write-"+kind, func(ctx *hostd.Context, args struct {
		Count uint32
		Row   row[T]
	}) (none hostd.None, err error) {
		for id := uint32(0); id < args.Count && err == nil; id++ {
			args.Row.ID = id
			err = rows.Put(ctx, args.Row)
		}
		return none, err
	})
	hostd.Read("read-"+kind, func(view *hostd.View, args count) (found uint32, err error) {
		for range rows.Query(view).Limit(int(args.Count)).All() {
			found++
		}
		return found, nil
	})
	hostd.Read("reply-"+kind, func(view *hostd.View, args count) ([]row[T], error) {
		return rows.Query(view).Limit(int(args.Count)).Collect(), nil
	})
}

func init() {
	hostd.Register(hostd.Plugin{Name: "sweep", Limits: map[string]uint64{"fuel_per_command": 5_000_000_000}})
	sweep[bool]("bool")
	sweep[int32]("i32")
	sweep[uint64]("u64")
	sweep[float32]("f32")
	sweep[float64]("f64")
	sweep[hostd.Timestamp]("timestamp")
	sweep[hostd.Date]("date")
	sweep[hostd.Time]("time")
	sweep[time.Duration]("duration")
	sweep[money]("decimal")
	sweep[id]("uuid")
	sweep[status]("enum")
	sweep[payment]("union")
	sweep[*string]("option")
	sweep[[]string]("list")
	sweep[pair]("tuple")
	sweep[map[string]uint32]("map")
	sweep[person]("record")
	sweep[string]("text")
	sweep[[]byte]("bytes")
}

func main() {}
