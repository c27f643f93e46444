// Command load writes through the Go client. bench/src/system/clients.rs describes its argument and its output.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	hostd "hostd.local/client"
)

type plan struct {
	Callers, Keys, Stride, First int64
	ValueBytes                   int   `json:"value_bytes"`
	WarmupMs                     int64 `json:"warmup_ms"`
	DurationMs                   int64 `json:"duration_ms"`
}

func main() {
	var p plan
	if err := json.Unmarshal([]byte(os.Args[len(os.Args)-1]), &p); err != nil {
		log.Fatal(err)
	}
	// As in the load generator of etcd.
	debug.SetGCPercent(400)
	client, err := hostd.Connect(context.Background(), hostd.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	duration := time.Duration(p.DurationMs) * time.Millisecond
	from := time.Now().Add(time.Duration(p.WarmupMs) * time.Millisecond)
	until := from.Add(duration)
	var total atomic.Int64
	var callers sync.WaitGroup
	measured := make([][]time.Duration, p.Callers)
	for caller := range measured {
		callers.Add(1)
		go func() {
			defer callers.Done()
			for start := time.Now(); start.Before(until); start = time.Now() {
				write(client, p, p.First+total.Add(1)-1)
				if end := time.Now(); !end.Before(from) && end.Before(until) {
					measured[caller] = append(measured[caller], end.Sub(start))
				}
			}
		}()
	}
	callers.Wait()

	latencies := slices.Concat(measured...)
	slices.Sort(latencies)
	quantile := func(q float64) int64 {
		if len(latencies) == 0 {
			return 0
		}
		return latencies[int(q*float64(len(latencies)))].Microseconds()
	}
	fmt.Printf(`{"operations":%d,"errors":0,"seconds":%g,"p50_us":%d,"p99_us":%d,"total":%d}`+"\n",
		len(latencies), duration.Seconds(), quantile(0.5), quantile(0.99), total.Load())
}

func write(client *hostd.Client, p plan, number int64) {
	// Each call has a context of its own, as those to etcd have.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	key := fmt.Sprintf("key:%012d", number%p.Keys*p.Stride%p.Keys)
	if _, err := client.Call(ctx, "set", key, fmt.Sprintf("%0*d", p.ValueBytes, number)); err != nil {
		log.Fatal(err)
	}
}
