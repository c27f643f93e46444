package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	hostd "hostd.local/sdk"
)

// Payment is an enum with values.
type Payment struct {
	hostd.OneOf
	Cash    bool
	Voucher *string
}

// Basket has compound values of all kinds.
type Basket struct {
	// Counts has the number of each article.
	Counts  map[string]uint16
	Payment Payment
	Span    struct {
		hostd.Tuple
		From, To int8
	}
	Note *string
}

// Path parses itself.
type Path []string

// UnmarshalText reads an absolute path.
func (p *Path) UnmarshalText(text []byte) error {
	rest, isAbsolute := strings.CutPrefix(string(text), "/")
	if !isAbsolute {
		return errors.New("a path begins with /")
	}
	*p = strings.Split(rest, "/")
	return nil
}

type scalars struct {
	Small  int8
	Large  uint64
	Ratio  float64
	Paid   bool
	Age    time.Duration
	Status Status
	Bytes  []byte `hostd:"secret"`
}

type options struct {
	Name    string `hostd:"key"`
	First   *int
	Second  *string
	Seconds *uint32 `hostd:"keyword=EX"`
	OnlyNew bool    `hostd:"flag=NX"`
}

type pair struct {
	Key   string `hostd:"key"`
	Value int32
}

var errClosed = hostd.NewError("closed", "the shop is closed")

func init() {
	hostd.Read("scalars", echo[scalars])
	hostd.Read("options", echo[options])
	hostd.Read("basket", echo[struct{ Basket Basket }])
	hostd.Read("repeated", echo[struct{ Numbers []int16 }])
	hostd.Read("list", echo[struct {
		Numbers []int16 `hostd:"json"`
		Last    string
	}])
	hostd.Read("pairs", echo[struct {
		Pairs []pair `hostd:"alternate"`
	}])
	hostd.Read("path", echo[struct{ Path *Path }])
	hostd.Read("date", func(view *hostd.View, args struct{ At hostd.Time }) (any, error) {
		return []any{view.Date(args.At).Format(time.RFC3339Nano), view.IsPast(args.At), nil}, nil
	})
	hostd.Read("refuse", refuse)
	hostd.Read("whoami", func(view *hostd.View, _ hostd.None) (string, error) { return view.Caller(), nil })
}

// echo replies with its arguments.
func echo[A any](_ *hostd.View, args A) (A, error) { return args, nil }

// refuse returns an error of some kind.
func refuse(_ *hostd.View, args struct{ Kind string }) (hostd.None, error) {
	switch args.Kind {
	case "declared":
		return ok, errClosed
	case "wrapped":
		return ok, fmt.Errorf("on Sundays %w", errClosed)
	case "formatted":
		return ok, hostd.Reject("sold_out", "only %d are left", 2)
	}
	return ok, errors.New("a plain error")
}
