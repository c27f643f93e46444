package main

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	hostd "hostd.local/sdk"
)

const steps hostd.Counter = "steps"

type countdown struct{ Left, FailAt int32 }

var countdowns = hostd.NewJob("count_down", func(ctx *hostd.Context, name string, state *countdown) (bool, error) {
	if state.Left == state.FailAt {
		return false, hostd.Reject("stuck", "%s is stuck", name)
	}
	steps.Add(ctx, 1)
	state.Left--
	return state.Left == 0, nil
})

type named struct {
	Name string `hostd:"key"`
}

func plain(name string) []byte { return []byte("plain/" + name) }

func init() {
	hostd.Write("fill", fill)
	hostd.Read("scan", scan)
	hostd.Write("clear", func(ctx *hostd.Context, _ hostd.None) (int, error) {
		return ctx.DeleteRange(hostd.Prefix(plain(""))), nil
	})
	hostd.Write("put", func(ctx *hostd.Context, args struct{ Name, Value string }) (hostd.None, error) {
		ctx.Put(plain(args.Name), []byte(args.Value))
		return ok, nil
	})
	hostd.Write("take", take, hostd.Blocking())
	hostd.Write("swap", func(ctx *hostd.Context, _ hostd.None) (uint32, error) {
		ctx.SwapDatabases(0, 1)
		return ctx.Database(), nil
	})

	hostd.Write("remind", remind)
	hostd.OnTimer(func(ctx *hostd.Context, id string) error {
		ctx.Publish("due", []byte(id))
		return nil
	})

	hostd.Write("start", func(ctx *hostd.Context, args struct {
		Name         string
		Left, FailAt int32
	}) (hostd.None, error) {
		countdowns.StartAfter(ctx, args.Name, countdown{args.Left, args.FailAt}, time.Second)
		return ok, nil
	})
	hostd.Write("stop", func(ctx *hostd.Context, args named) (bool, error) { return countdowns.Cancel(ctx, args.Name), nil })
	hostd.Read("job", func(view *hostd.View, args named) (string, error) {
		status, state := countdowns.Status(view, args.Name)
		return fmt.Sprintf("%s at %d; %d steps; jobs %v", [...]string{"idle", "running", "failed"}[status], state.Left,
			steps.Get(view), slices.Collect(countdowns.Keys(view))), nil
	})
}

// fill writes so many plain keys with values of a size.
func fill(ctx *hostd.Context, args struct{ Count, Size int }) (hostd.None, error) {
	for i := range args.Count {
		ctx.Put(plain(fmt.Sprintf("%03d", i)), bytes.Repeat([]byte{byte(i)}, args.Size))
	}
	return ok, nil
}

// scan reads all plain keys in both directions, and checks their values.
func scan(view *hostd.View, _ hostd.None) (string, error) {
	all := hostd.Prefix(plain(""))
	var keys, values [][]byte
	for key, value := range view.Scan(all) {
		keys, values = append(keys, key), append(values, value)
	}
	areEqual := slices.EqualFunc(values, view.GetMany(keys...), bytes.Equal)
	all.Reverse, all.KeysOnly, all.Limit = true, true, 2
	var last []string
	for key := range view.Scan(all) {
		last = append(last, string(key))
	}
	return fmt.Sprintf("%d keys; equal: %t; last: %v", len(keys), areEqual, last), nil
}

// take removes a plain key and replies with its value.
func take(ctx *hostd.Context, args named) (*[]byte, error) {
	value, found := ctx.Get(plain(args.Name))
	if !found {
		return nil, nil
	}
	ctx.Delete(plain(args.Name))
	return &value, nil
}

// remind sets a timer, or cancels it if no delay is given. It replies whether the timer was set.
func remind(ctx *hostd.Context, args struct {
	What  string
	Delay *time.Duration
}) (bool, error) {
	_, wasSet := ctx.Timer(args.What)
	if args.Delay == nil {
		ctx.CancelTimer(args.What)
	} else {
		ctx.SetTimerAfter(args.What, *args.Delay)
	}
	return wasSet, nil
}
