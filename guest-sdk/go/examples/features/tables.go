package main

import (
	"errors"

	hostd "hostd.local/sdk"
)

// Status is an enum.
type Status string

// The statuses of an order.
const (
	Open Status = "open"
	Paid Status = "paid"
)

// Variants returns all statuses.
func (Status) Variants() []string { return []string{string(Open), string(Paid)} }

// Order has a sequence and two indexes.
type Order struct {
	ID       uint64 `hostd:"key"`
	Customer string
	Status   Status
	Created  hostd.Time
	Ticket   *int64
	Card     *string `hostd:"secret"`
}

// SeatKey is a primary key of two fields.
type SeatKey struct {
	Row    string
	Number uint16
}

// Seat has no index.
type Seat struct {
	Row    string `hostd:"key"`
	Number uint16 `hostd:"key"`
	Holder string
}

var (
	orders     = hostd.NewTable[uint64, Order]("orders", hostd.Watchable())
	byCustomer = orders.Index("by_customer", "Customer", "Created")
	byTicket   = orders.UniqueIndex("by_ticket", "Ticket")
	seats      = hostd.NewTable[SeatKey, Seat]("seats")
	sold       = hostd.NewTopic[Seat]("sold")
)

type byID struct{ ID uint64 }

func id(order Order) uint64 { return order.ID }

func init() {
	hostd.Write("order", func(ctx *hostd.Context, args struct{ Customer string }) (uint64, error) {
		order := Order{ID: orders.NextID(ctx), Customer: args.Customer, Status: Open, Created: ctx.Now()}
		return order.ID, orders.Insert(ctx, order)
	})
	hostd.Write("issue", issue)
	hostd.Write("renumber", func(ctx *hostd.Context, args struct{ From, To uint64 }) (uint64, error) {
		order, err := orders.Update(ctx, args.From, func(order *Order) error {
			order.ID = args.To
			return nil
		})
		return order.ID, err
	})
	hostd.Write("cancel", func(ctx *hostd.Context, args byID) (bool, error) {
		_, existed := orders.Delete(ctx, args.ID)
		return existed && !orders.Contains(ctx, args.ID), nil
	})
	hostd.Read("orders", listOrders)
	hostd.Read("ticket", func(view *hostd.View, args struct{ Ticket *int64 }) (*uint64, error) {
		if order, found := byTicket.Query(view).Eq(args.Ticket).First(); found {
			return &order.ID, nil
		}
		return nil, nil
	})
	hostd.Write("sell", sell)
	hostd.Read("seat", func(view *hostd.View, key SeatKey) (string, error) {
		seat, _ := seats.Get(view, key)
		return seat.Holder, nil
	})
	hostd.Read("seats", countSeats)
}

// issue gives an order a ticket that no other order has.
func issue(ctx *hostd.Context, args struct {
	ID     uint64
	Ticket int64
}) (Status, error) {
	order, err := orders.Update(ctx, args.ID, func(order *Order) error {
		order.Ticket, order.Status = &args.Ticket, Paid
		return nil
	})
	return order.Status, err
}

// listOrders lists a customer's orders in pages of two, newest first.
func listOrders(view *hostd.View, args struct {
	Customer string
	After    *hostd.Cursor
}) (hostd.Page[uint64], error) {
	page, err := byCustomer.Query(view).Eq(args.Customer).Reverse().Page(args.After, 2)
	return hostd.MapPage(page, id), err
}

// sell sells the seats 1 to count of a row that are free, and replies with their number.
func sell(ctx *hostd.Context, args struct {
	Row    string
	Count  uint16
	Holder string
}) (count int, err error) {
	var seat Seat
	for number := range args.Count {
		seat = Seat{Row: args.Row, Number: number + 1, Holder: args.Holder}
		if err := seats.Insert(ctx, seat); err == nil {
			count++
		} else if !errors.Is(err, hostd.ErrDuplicate) {
			return 0, err
		}
	}
	sold.PublishUnder(ctx, args.Row, seat)
	return count, nil
}

// countSeats counts the seats of a row between two numbers in several ways.
func countSeats(view *hostd.View, args struct {
	Row      string
	From, To int
}) (map[string]int, error) {
	row := seats.Query(view).Eq(args.Row)
	inclusive := row.From(args.From).To(args.To)
	sum := 0
	for seat := range inclusive.Reverse().All() {
		sum += int(seat.Number)
	}
	return map[string]int{
		"inclusive": inclusive.Count(),
		"exclusive": len(row.After(args.From).Before(args.To).Collect()),
		"limited":   len(inclusive.Limit(70).Collect()),
		"sum":       sum,
	}, nil
}
