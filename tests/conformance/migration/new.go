// The twin of new.rs.
package main

import (
	crypto "crypto/rand"
	"fmt"
	older "math/rand"
	"math/rand/v2"
	"strings"
	"time"

	hostd "hostd.local/sdk"
)

type member struct {
	ID           uint64 `hostd:"key"`
	Login, Token string
}

type phone struct {
	ID    uint64 `hostd:"key"`
	Phone string
}

type ticket struct {
	ID          uint64 `hostd:"key"`
	Title, Text string
}

type user struct {
	ID    uint64
	Name  string
	Phone *string
}

type issue struct {
	ID     uint64
	Title  string
	Bodies *struct{ Text string }
}

type archived struct {
	ID    uint64
	Title string
}

const walked hostd.Counter = "walked"

var (
	members = hostd.NewTable[uint64, member]("members")
	phones  = hostd.NewTable[uint64, phone]("phones")
	tickets = hostd.NewTable[uint64, ticket]("tickets")
	byLogin = members.Index("by_login", "Login")
	byToken = members.UniqueIndex("by_token", "Token")
	byTitle = tickets.Index("by_title", "Title")
	own     *hostd.Job[string, uint32]
)

func init() {
	hostd.Register(hostd.Plugin{Name: "tracker", StateVersion: 2, Migrates: []uint32{1}})
	hostd.MigrateTable("users", members, func(old user) (*member, error) {
		return &member{old.ID, old.Name, token()}, nil
	}).Drops("users.fax")
	hostd.MigrateTable("users", phones, func(old user) (*phone, error) {
		if old.Phone == nil {
			return nil, nil
		}
		return &phone{old.ID, *old.Phone}, nil
	})
	hostd.MigrateTable("issues", tickets, func(old issue) (*ticket, error) {
		if old.Bodies == nil {
			return &ticket{old.ID, old.Title, ""}, nil
		}
		return &ticket{old.ID, old.Title, old.Bodies.Text}, nil
	}).Join("bodies")
	hostd.MigrateTable("archive", tickets, func(old archived) (*ticket, error) { return &ticket{old.ID, old.Title, ""}, nil })

	hostd.NewJob("walk", walk)
	own = hostd.NewJob("own", ownStep)
	hostd.Write("report", report)
	hostd.Write("begin", func(ctx *hostd.Context, args struct{ How string }) (hostd.None, error) {
		own.Start(ctx, args.How, 0)
		return hostd.None{}, nil
	})
}

// token uses each source of chance.
func token() string {
	buffered := make([]byte, 3)
	older.Read(buffered)
	for key := range map[byte]bool{1: true, 2: true, 3: true, 4: true} {
		buffered = append(buffered, key)
	}
	return fmt.Sprint(crypto.Text(), rand.Uint64(), buffered, time.Now().UnixNano())
}

func report(ctx *hostd.Context, _ hostd.None) (string, error) {
	first, _ := byLogin.Query(ctx).First()
	number, _ := phones.Get(ctx, first.ID)
	text := fmt.Sprintf("%s %s; %d tokens, %d phones, %d walked; next %d %d %d;", first.Login, number.Phone,
		byToken.Query(ctx).Count(), phones.Query(ctx).Count(), walked.Get(ctx),
		members.NextID(ctx), phones.NextID(ctx), tickets.NextID(ctx))
	for one := range byTitle.Query(ctx).All() {
		text += " " + one.Title + ":" + one.Text
	}
	return text, nil
}

func walk(ctx *hostd.Context, _ hostd.None, cursor *hostd.Cursor) (bool, error) {
	page, err := byLogin.Query(ctx).Page(cursor, 100)
	walked.Add(ctx, int64(len(page.Rows)))
	if page.Next != nil {
		*cursor = *page.Next
	}
	return page.Next == nil, err
}

func ownStep(ctx *hostd.Context, how string, state *uint32) (bool, error) {
	ctx.Publish("step", fmt.Append(nil, *state))
	action, done := strings.CutSuffix(how, "-done")
	switch {
	case *state > 0:
		return true, nil
	case action == "delay":
		own.StartAfter(ctx, how, 1, time.Hour)
	case action == "restart":
		own.Start(ctx, how, 1)
	default:
		own.Cancel(ctx, how)
	}
	*state = 2
	return done, nil
}

func main() {}
