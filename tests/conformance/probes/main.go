// A plugin with the same commands in each language.
package main

import (
	"encoding/json"
	"time"

	hostd "hostd.local/sdk"
)

const total hostd.Counter = "total"

var (
	noted     = hostd.NewTopic[int64]("noted")
	fee       = hostd.NewSetting[uint64]("fee", 7, "")
	countdown *hostd.Job[hostd.None, uint32]
	ok        hostd.None
)

type user struct {
	Name   string `hostd:"key"`
	APIKey string `hostd:"secret"`
}

var _ = hostd.NewTable[string, user]("users")

type leakArgs struct {
	SMTPPassword string `hostd:"secret"`
}

type dates struct {
	hostd.Tuple
	Day hostd.Date
	At  hostd.Timestamp
}

func init() {
	hostd.Register(hostd.Plugin{Name: "votes", Strict: true, NotPasswords: []string{"smtp_password"}})
	hostd.Write("crash", func(_ *hostd.Context, args struct{ Text string }) (hostd.None, error) {
		panic("bad " + args.Text)
	})
	hostd.Write("leak", func(_ *hostd.Context, args leakArgs) (hostd.None, error) {
		panic("wrong " + args.SMTPPassword)
	})
	hostd.Read("user", func(*hostd.View, hostd.None) (*hostd.HTTPResponse, error) {
		return hostd.HTTPJSON(json.Marshal(user{"ada", "sk-4711"}))
	}, hostd.Route("GET /user"))
	hostd.Write("refuse", func(ctx *hostd.Context, args struct{ Code, Message string }) (hostd.None, error) {
		total.Add(ctx, 1)
		return ok, hostd.Reject(args.Code, "%s", args.Message)
	})
	hostd.Write("add", func(ctx *hostd.Context, args struct{ Amount int64 }) (int64, error) {
		noted.Publish(ctx, args.Amount)
		return total.Add(ctx, args.Amount), nil
	})
	hostd.Read("fee", func(view *hostd.View, _ hostd.None) (uint64, error) { return fee.Get(view), nil })
	hostd.Read("divide", func(_ *hostd.View, args struct{ A, B float64 }) (float64, error) { return args.A / args.B, nil })
	hostd.Read("narrow", func(_ *hostd.View, args struct{ Value float32 }) (float32, error) { return args.Value, nil })
	hostd.Read("dates", func(_ *hostd.View, args struct {
		Day hostd.Date
		At  hostd.Timestamp
	}) (dates, error) {
		return dates{Day: args.Day, At: args.At}, nil
	})
	hostd.Write("ago", func(ctx *hostd.Context, args struct{ Span time.Duration }) (hostd.Time, error) {
		return ctx.Now().Add(-args.Span), nil
	})
	hostd.Write("start", func(ctx *hostd.Context, args struct {
		Left  uint32
		Delay time.Duration
	}) (hostd.None, error) {
		countdown.StartAfter(ctx, ok, args.Left, args.Delay)
		return ok, nil
	})
	hostd.Write("restart", func(ctx *hostd.Context, args struct{ Left uint32 }) (hostd.None, error) {
		countdown.Cancel(ctx, ok)
		countdown.Start(ctx, ok, args.Left)
		return ok, nil
	})
	hostd.Write("twice", func(ctx *hostd.Context, args struct{ First, Second uint32 }) (hostd.None, error) {
		countdown.Start(ctx, ok, 7)
		countdown.Cancel(ctx, ok)
		countdown.Start(ctx, ok, args.First)
		countdown.Start(ctx, ok, args.Second)
		countdown.Cancel(ctx, ok)
		return ok, nil
	})
	countdown = hostd.NewJob("countdown", func(ctx *hostd.Context, _ hostd.None, left *uint32) (bool, error) {
		if *left == 13 {
			return false, hostd.Reject("unlucky", "not 13")
		}
		noted.Publish(ctx, int64(*left))
		if *left == 3 {
			countdown.Start(ctx, ok, 0)
			countdown.StartAfter(ctx, ok, 2, time.Hour)
		}
		*left--
		return *left == 0, nil
	})
	hostd.Write("remind", func(ctx *hostd.Context, args struct {
		ID    string
		Delay time.Duration
	}) (hostd.None, error) {
		ctx.SetTimerAfter(args.ID, args.Delay)
		return ok, nil
	})
	hostd.OnTimer(func(ctx *hostd.Context, id string) error {
		ctx.Publish("due", []byte(id))
		return nil
	})
}

func main() {}
