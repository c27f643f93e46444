//go:build generated

// Calls the plugins zoo and kv through generated clients. The test generates them, and sets the build tag.
package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log"
	"math"
	"reflect"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/shopspring/decimal"

	hostd "hostd.local/client"
	"hostd.local/client/typed"

	"example/awkward"
	"example/kv"
	"example/zoo"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func equal[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		log.Panicf("got %#v, want %#v", got, want)
	}
}

func main() {
	ctx := context.Background()
	client := must(hostd.Connect(ctx, hostd.Config{Timeout: time.Minute}))
	defer client.Close()
	values(ctx, zoo.New(client))
	dates(ctx, zoo.New(client))
	decimals(ctx, zoo.New(client))
	arguments(ctx, zoo.New(client))
	writes(ctx, zoo.New(client))
	liveQueries(ctx, zoo.New(client))
	olderClient(ctx, awkward.New(client))
	withoutSchema(ctx, kv.New(client))
}

func values(ctx context.Context, z *zoo.Client) {
	sample := zoo.Sample{
		Tame: true, Small: -128, Least: math.MinInt64, Most: math.MaxUint64, Ratio: 0.1,
		Limits: []float64{math.Inf(-1), 0.1, 1e300},
		Class:  "größe",
		Bytes:  []byte{0, 255},
		Digest: [4]byte{1, 2, 3, 255},
		BornAt: time.Unix(1_700_000_000, 123_456_789).UTC(),
		Nap:    90*time.Minute + time.Nanosecond,
		Gaps:   []*string{nil, typed.Some("")},
		Pair:   zoo.Tuple2[string, int64]{V0: "a", V1: -1},
		ByName: map[string]uint32{"__proto__": 1}, ByID: map[uint64]zoo.Diet{math.MaxUint64: zoo.DietRawMeat},
		ByDiet:  map[zoo.Diet]bool{zoo.DietPlants: false},
		ByBytes: []zoo.Tuple2[[]byte, uint8]{{V0: []byte{255}, V1: 7}},
		Origins: []zoo.Origin{{Wild: true}, {Zoo: typed.Some("")}, {Bred: &zoo.OriginBredValue{Mother: 1}}},
		Pedigree: zoo.Pedigree{
			Name: "cub", Mother: &zoo.Pedigree{Name: "mother", Young: []zoo.Pedigree{}}, Young: []zoo.Pedigree{},
		},
	}
	equal(must(z.Echo(ctx, sample)), sample)
	for _, origin := range sample.Origins {
		equal(must(z.EchoOrigin(ctx, origin)), origin)
	}
	_, err := z.EchoOrigin(ctx, zoo.Origin{})
	equal(strings.Contains(err.Error(), "set exactly one"), true)

	got := must(z.EchoScalars(ctx, sample.Most, math.Inf(1), true, sample.Bytes, sample.BornAt, sample.Nap, zoo.DietRawMeat))
	equal([]any{got.V0.V0, got.V0.V1, got.V0.V2, got.V1, got.V2.V0, got.V2.V1, got.V3},
		[]any{sample.Most, math.Inf(1), true, sample.Bytes, sample.BornAt, sample.Nap, zoo.DietRawMeat})
}

func dates(ctx context.Context, z *zoo.Client) {
	booked := time.Unix(1_700_000_000, 3316).UTC()
	for _, text := range []string{"0001-01-01T00:00:00Z", "1965-03-14T23:59:59.000000001Z", "9999-12-31T23:59:59.999999999Z"} {
		at := must(time.Parse(time.RFC3339, text))
		day := typed.DateOf(at)
		visit := zoo.Visit{Day: day, At: at, Booked: booked, Stay: 1, Earlier: []zoo.Tuple2[typed.Date, time.Time]{{V0: day, V1: at}}}
		book := func() { equal(z.Book(ctx, visit), nil) }
		for event, err := range z.WatchVisits(ctx, typed.WatchOptions{OnBegin: book}) {
			if must(event, err).Type == hostd.EventPut {
				equal(event.Row, visit)
				equal(must(z.Visit(ctx, event.Key.Day, event.Key.At, event.Key.Booked)), &visit)
				break
			}
		}
	}
	_, err := z.Visit(ctx, typed.Date{Year: 2040, Month: time.February, Day: 30}, booked, booked)
	equal(strings.Contains(err.Error(), "must be a date"), true)
	_, err = z.Visit(ctx, typed.DateOf(booked), booked.AddDate(8000, 0, 0), booked)
	equal(strings.Contains(err.Error(), "must be a timestamp"), true)
}

func decimals(ctx context.Context, z *zoo.Client) {
	id := uuid.MustParse("123e4567-e89b-12d3-a456-426614174000")
	rates := []zoo.Tuple2[uuid.UUID, decimal.Decimal]{{V0: id, V1: decimal.New(1, -28)}}
	for _, price := range []decimal.Decimal{{}, decimal.New(1, 3), decimal.RequireFromString("-99999999999999999999999999.99")} {
		ticket := zoo.Ticket{ID: id, Price: price, Rates: rates}
		sell := func() { equal(z.Sell(ctx, ticket), nil) }
		for event, err := range z.WatchTickets(ctx, typed.WatchOptions{OnBegin: sell}) {
			if must(event, err).Type == hostd.EventPut {
				equal(fmt.Sprint(event.Row), fmt.Sprint(ticket))
				equal(must(z.Ticket(ctx, event.Key.ID, event.Key.Price)), &event.Row)
				break
			}
		}
	}
	_, err := z.Ticket(ctx, id, decimal.New(1, -3))
	equal(strings.Contains(err.Error(), "price"), true)
}

func arguments(ctx context.Context, z *zoo.Client) {
	equal(must(z.Describe(ctx, "a", nil, hostd.WithStale())), "[97] None None None false")
	options := zoo.DescribeOptions{Second: typed.Some("b"), Time: typed.Some(time.Second), Loud: true}
	equal(must(z.Describe(ctx, "\xff", &options)), `[255] None Some("b") Some(1s) true`)
	equal(must(z.List(ctx, []string{"a", "b"}, []int64{1, 2})), []zoo.Tuple2[string, int64]{{V0: "a", V1: 1}, {V0: "b", V1: 2}})
}

func writes(ctx context.Context, z *zoo.Client) {
	animal := zoo.Animal{House: "a/b", ID: math.MaxUint64, Diet: zoo.DietPlants, Keeper: zoo.Keeper{Name: "ada", Phone: "555"}, Chip: "4242"}
	equal(fmt.Sprint(animal), "{House:a/b ID:18446744073709551615 Diet:plants Keeper:{Name:ada}}")
	key := zoo.AnimalsKey{House: animal.House, ID: animal.ID}
	watched := zoo.WatchedAnimal{House: animal.House, ID: animal.ID, Diet: animal.Diet, Keeper: zoo.WatchedKeeper{Name: "ada"}}

	admit := func() { equal(must(z.Admit(ctx, animal)), animal.ID) }
	for message, err := range z.WatchArrived(ctx, typed.WatchOptions{OnBegin: admit}) {
		equal(must(message, err).Topic, "arrived/a/b")
		equal(message.Payload, watched)
		break
	}
	equal(must(z.Find(ctx, animal.House, animal.ID)), &animal)
	equal(must(z.Find(ctx, animal.House, 1)), nil)

	_, err := z.Admit(ctx, zoo.Animal{House: "attic", Diet: zoo.DietPlants})
	equal([]bool{errors.Is(err, zoo.ErrNoRoom), errors.Is(err, zoo.ErrDuplicate)}, []bool{true, false})
	equal(errors.Is(z.Release(ctx, "attic", 0), hostd.ErrNotFound), true)

	for event, err := range z.WatchAnimals(ctx, typed.WatchOptions{Prefix: "b", Present: true}) {
		if must(event, err).Type != hostd.EventBegin {
			equal(event.Type, hostd.EventSynced)
			break
		}
	}
	for _, err := range z.WatchArrived(ctx, typed.WatchOptions{Prefix: "b"}) {
		equal(strings.Contains(err.Error(), "only for tables"), true)
	}

	pull, stop := iter.Pull2(z.WatchAnimals(ctx, typed.WatchOptions{Prefix: "a%2Fb/", Present: true}))
	defer stop()
	expect := func(kind hostd.EventType, key zoo.AnimalsKey, row zoo.WatchedAnimal) {
		event, err, _ := pull()
		for err == nil && event.Type == hostd.EventProgress {
			event, err, _ = pull()
		}
		equal([]any{event.Type, event.Key, event.Row, err}, []any{kind, key, row, nil})
	}
	expect(hostd.EventBegin, zoo.AnimalsKey{}, zoo.WatchedAnimal{})
	expect(hostd.EventPresent, key, watched)
	expect(hostd.EventSynced, zoo.AnimalsKey{}, zoo.WatchedAnimal{})
	equal(z.Release(ctx, animal.House, animal.ID), nil)
	expect(hostd.EventDelete, key, zoo.WatchedAnimal{})
	admit()
	expect(hostd.EventPut, key, watched)
}

func liveQueries(ctx context.Context, z *zoo.Client) {
	animal := zoo.Animal{House: "live", ID: math.MaxUint64, Diet: zoo.DietPlants, Keeper: zoo.Keeper{Name: "ada"}}
	var seen []*zoo.Animal
	for found, err := range z.LiveFind(ctx, animal.House, animal.ID) {
		if seen = append(seen, must(found, err)); len(seen) == 3 {
			break
		} else if found == nil {
			must(z.Admit(ctx, animal))
		} else {
			equal(z.Release(ctx, animal.House, animal.ID), nil)
		}
	}
	equal(seen, []*zoo.Animal{nil, &animal, nil})

	equal(must(first(z.LiveDescribe(ctx, "a", &zoo.DescribeOptions{Loud: true}))), "[97] None None None true")
	_, err := first(z.LiveEchoOrigin(ctx, zoo.Origin{}))
	equal(strings.Contains(err.Error(), "set exactly one"), true)
}

func first[T any](items iter.Seq2[T, error]) (T, error) {
	for item, err := range items {
		return item, err
	}
	panic("the live query has no item")
}

func olderClient(ctx context.Context, older *awkward.Client) {
	equal(must(older.Find(ctx, "a/b", math.MaxUint64, hostd.WithPlugin("zoo"))), &awkward.FindReply{ID: math.MaxUint64})
	// The command live-find has the name LiveFind.
	equal(must(first(older.LiveFind2(ctx, "a/b", math.MaxUint64, hostd.WithPlugin("zoo")))), &awkward.FindReply{ID: math.MaxUint64})
	equal(must(older.List(ctx, []string{"a"}, []uint16{7}, hostd.WithPlugin("zoo")))[0].V1, 7)
	reply := must(older.EchoOrigin(ctx, awkward.EchoOriginOrigin{Zoo: typed.Some("a")}, hostd.WithPlugin("zoo")))
	equal(reply.Unrecognized().Name, "zoo")
	equal(must(first(older.LiveEchoOrigin(ctx, awkward.EchoOriginOrigin{OneOf: reply.OneOf}, hostd.WithPlugin("zoo")))), reply)
}

func withoutSchema(ctx context.Context, k *kv.Client) {
	must(k.Set(ctx, "a", "\xff", &kv.SetOptions{Seconds: typed.Some[int64](1000)}))
	equal(must(k.Get(ctx, "a")).Value(), any([]byte{255}))
}
