// Model runs any sequence of table operations: see tests/conformance/tests/sdks/model.rs.
package main

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	hostd "hostd.local/sdk"
)

type (
	item struct {
		ID    int32 `hostd:"key"`
		Price *int32
		Name  *string
		Tags  []string
	}
	tree struct{ Children []tree }
	load struct {
		ID    uint32 `hostd:"key"`
		Name  string
		Text  string
		Flags []bool
		Tree  tree
	}
	end struct {
		Value  *int32
		Closed bool
	}
	plan struct {
		Order    string
		From, To *end
		Prefix   string
		Reverse  bool
		Limit    *uint32
	}
	op struct {
		Kind string
		By   int32
		Item item
	}
	body   struct{ Ops []op }
	walked struct {
		Rows     []item
		Outcomes []string
	}
	planned = struct{ Plan plan }
)

var (
	items       = hostd.NewTable[int32, item]("items")
	byPrice     = items.Index("by_price", "Price").Totals("Price")
	_           = items.UniqueIndex("by_name", "Name")
	byTag       = items.Index("by_tag", "Tags")
	loads       = hostd.NewTable[uint32, load]("loads")
	loadsByName = loads.Index("by_name", "Name")
)

func query(view hostd.Reader, p plan) hostd.Query[item] {
	q := items.Query(view)
	switch p.Order {
	case "price":
		q = byPrice.Query(view)
	case "tag":
		q, p.From, p.To = byTag.Query(view).StartingWith(p.Prefix), nil, nil
	}
	if p.From != nil && p.From.Closed {
		q = q.From(p.From.Value)
	} else if p.From != nil {
		q = q.After(p.From.Value)
	}
	if p.To != nil && p.To.Closed {
		q = q.To(p.To.Value)
	} else if p.To != nil {
		q = q.Before(p.To.Value)
	}
	if p.Reverse {
		q = q.Reverse()
	}
	if p.Limit != nil {
		q = q.Limit(int(*p.Limit))
	}
	return q
}

// run adds base to the operation's id.
func run(ctx *hostd.Context, o op, base int32) string {
	o.Item.ID += base
	id := o.Item.ID
	raise := func(row *item) error {
		price := o.By
		if row.Price != nil {
			price += *row.Price % 1000
		}
		row.Price = &price
		return nil
	}
	var err error
	switch o.Kind {
	case "insert":
		err = items.Insert(ctx, o.Item)
	case "put":
		err = items.Put(ctx, o.Item)
	case "delete":
		_, existed := items.Delete(ctx, id)
		return strconv.FormatBool(existed)
	case "next":
		return strconv.FormatUint(items.NextID(ctx), 10)
	case "raise":
		_, err = items.Update(ctx, id, raise)
	case "move":
		_, err = items.Update(ctx, id, func(row *item) error { row.ID += o.By; return nil })
	default:
		_, err = items.Update(ctx, id, func(row *item) error {
			if row.Tags = o.Item.Tags; o.Kind == "raise-inside" {
				_, _ = items.Update(ctx, id+o.By/2, raise)
			} else {
				items.Delete(ctx, id+o.By/2)
			}
			return nil
		})
	}
	var refused *hostd.Error
	if errors.As(err, &refused) {
		return refused.Code
	}
	return "ok"
}

func init() {
	hostd.Register(hostd.Plugin{Name: "model",
		Limits: map[string]uint64{"fuel_per_command": 5_000_000_000, "memory_bytes_max": 256 << 20}})
	hostd.Write("change", func(ctx *hostd.Context, args struct{ Body body }) (outcomes []string, _ error) {
		for _, o := range args.Body.Ops {
			outcomes = append(outcomes, run(ctx, o, 0))
		}
		return outcomes, nil
	})
	hostd.Write("walk", func(ctx *hostd.Context, args struct {
		Plan plan
		Body body
	}) (w walked, _ error) {
		for row := range query(ctx, args.Plan).All() {
			for _, o := range args.Body.Ops {
				w.Outcomes = append(w.Outcomes, run(ctx, o, row.ID))
			}
			w.Rows = append(w.Rows, row)
		}
		return w, nil
	})
	hostd.Read("rows", func(view *hostd.View, args planned) ([]item, error) {
		return query(view, args.Plan).Collect(), nil
	})
	hostd.Read("totals", func(view *hostd.View, args planned) ([]int64, error) {
		q := query(view, args.Plan)
		return []int64{int64(q.Count()), hostd.Sum[int64](q, "Price")}, nil
	})
	hostd.Read("page", func(view *hostd.View, args struct {
		Plan  plan
		Size  uint32
		After *hostd.Cursor
	}) (hostd.Page[item], error) {
		return query(view, args.Plan).Page(args.After, int(args.Size))
	})
	hostd.Write("load", func(ctx *hostd.Context, args struct{ ID, Name, Text, Flags, Depth uint32 }) (hostd.None, error) {
		row := load{ID: args.ID, Name: strings.Repeat("n", int(args.Name)), Text: strings.Repeat("t", int(args.Text))}
		row.Flags = slices.Repeat([]bool{true}, int(args.Flags))
		for range args.Depth {
			row.Tree = tree{[]tree{row.Tree}}
		}
		return hostd.None{}, loads.Put(ctx, row)
	})
	hostd.Read("loads", func(view *hostd.View, args struct {
		Size  uint32
		After *hostd.Cursor
	}) (hostd.Page[load], error) {
		return loadsByName.Query(view).Page(args.After, int(args.Size))
	})
}

func main() {}
