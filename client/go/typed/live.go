package typed

import (
	"context"
	"iter"

	hostd "hostd.local/client"
)

// Live subscribes to a command that only reads, as [hostd.Client.Live] does. [ErrMismatch] ends the query.
func Live[T any](ctx context.Context, p Plugin, command string, args Args, options []hostd.CallOption) iter.Seq2[T, error] {
	named, invalid := args.encode()
	if invalid != nil {
		return func(yield func(T, error) bool) { yield(*new(T), invalid) }
	}
	replies := p.Client.LiveTyped(ctx, hostd.Command{Plugin: p.Name, Name: command}, named, options...)
	return func(yield func(T, error) bool) {
		for reply, err := range replies {
			var value T
			if err == nil {
				if value, err = unmarshal[T](reply); err != nil {
					yield(*new(T), err)
					return
				}
			}
			if !yield(value, err) {
				return
			}
		}
	}
}

// Rows decodes the rows of a list of [hostd.Client.LivePages].
func Rows[T any](list hostd.PagedList) (rows []T, err error) {
	rows = make([]T, len(list.Rows))
	for at, row := range list.Rows {
		if rows[at], err = unmarshal[T](row); err != nil {
			return nil, err
		}
	}
	return rows, nil
}
