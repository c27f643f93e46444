package main

import (
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	hostd "hostd.local/sdk"
)

const late hostd.Counter = "late"

// garbage keeps the compiler from putting allocations on the stack.
var garbage []byte

func init() {
	hostd.Write("draw", draw)
	hostd.Write("clock", func(ctx *hostd.Context, _ hostd.None) (bool, error) {
		fmt.Println("the date is", time.Now())
		ctx.Logf(hostd.LevelDebug, "the time is %d", ctx.Now())
		return time.Now().Equal(ctx.Date(ctx.Now())) && ctx.TimeOf(time.Now()) == ctx.Now(), nil
	})
	hostd.Write("waste", func(_ *hostd.Context, args struct{ MiB int }) (hostd.None, error) {
		for range args.MiB * 16 {
			garbage = make([]byte, 64<<10)
		}
		return ok, nil
	})
	hostd.Write("parallel", parallel)
	hostd.Write("after-func", func(ctx *hostd.Context, args struct{ Delay time.Duration }) (hostd.None, error) {
		time.AfterFunc(args.Delay, func() { late.Add(ctx, 1) })
		return ok, nil
	})
	hostd.Read("late", func(view *hostd.View, _ hostd.None) (int64, error) { return late.Get(view), nil })
	hostd.Write("crash", crash)
}

// draw replies whether all of Go's generators give numbers that they have not given before.
func draw(ctx *hostd.Context, _ hostd.None) (bool, error) {
	areNew := true
	for _, drawn := range []any{rand.Uint64(), cryptorand.Text(), ctx.Rand().Uint64()} {
		key := fmt.Append(nil, "drawn/", drawn)
		_, isOld := ctx.Get(key)
		ctx.Put(key, nil)
		areNew = areNew && !isOld
	}
	return areNew, nil
}

// parallel writes and reads rows in goroutines, with enough garbage for the collector to switch between them.
func parallel(ctx *hostd.Context, _ hostd.None) (correct int, err error) {
	results := make(chan bool)
	var group sync.WaitGroup
	for _, row := range []string{"p", "q", "r", "s"} {
		group.Add(1)
		go func() {
			defer group.Done()
			for number := range uint16(50) {
				garbage = make([]byte, 64<<10)
				seat := Seat{Row: row, Number: number, Holder: fmt.Sprint(row, number)}
				err := seats.Put(ctx, seat)
				stored, _ := seats.Get(ctx, SeatKey{row, number})
				results <- err == nil && stored == seat
			}
		}()
	}
	go func() {
		group.Wait()
		close(results)
	}()
	for isCorrect := range results {
		if isCorrect {
			correct++
		}
	}
	return correct, nil
}

// crash does something that ends the command.
func crash(ctx *hostd.Context, args struct{ How string }) (hostd.None, error) {
	late.Add(ctx, 100)
	var order *Order
	switch never := make(chan int); args.How {
	case "nil":
		order.ID++
	case "goroutine":
		go func() { panic("in a goroutine") }()
		<-never
	case "sleep":
		time.Sleep(time.Millisecond)
	case "deadlock":
		<-never
	case "leak":
		go func() { <-never }()
	case "exit":
		os.Exit(1)
	case "enum":
		return ok, orders.Put(ctx, Order{})
	case "text":
		return ok, seats.Put(ctx, Seat{Holder: "\xff"})
	case "query":
		seats.Query(ctx).Eq(7)
	}
	return ok, nil
}
