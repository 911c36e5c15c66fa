// Measures AMQP servers. The arguments are a part, and then NAME HOST:PORT PID for each server. The script `run` starts it.
package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"
)

var (
	rounds      = flag.Int("rounds", 5, "the number of rounds that count")
	warmUp      = flag.Int("warm-up", 3, "the number of rounds before them")
	roundTime   = flag.Duration("time", 2*time.Second, "how long a round sends")
	connections = flag.Int("connections", 10_000, "the number of idle connections")
	payload     = make([]byte, 100)
	ctx         = context.Background()
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func percentile(values []float64, percent int) float64 {
	slices.Sort(values)
	return values[len(values)*percent/100]
}

// compare lets the servers take turns, and prints the median of each figure that a round returns.
func compare(servers []server, title string, labels []string, round func(server) []float64) {
	samples := map[[2]string][]float64{}
	for number := -*warmUp; number < *rounds; number++ {
		for _, s := range servers {
			limit := time.AfterFunc(2*time.Minute+*roundTime, func() { panic("A round with " + s.name + " hangs.") })
			for i, value := range round(s) {
				if key := [2]string{s.name, labels[i]}; number >= 0 {
					samples[key] = append(samples[key], value)
				}
			}
			limit.Stop()
		}
	}
	fmt.Printf("\n%-36s", title)
	for _, s := range servers {
		fmt.Printf("%12s", s.name)
	}
	if len(servers) == 2 {
		fmt.Printf("%12s", "ratio")
	}
	for _, label := range labels {
		median := func(s server) float64 { return percentile(samples[[2]string{s.name, label}], 50) }
		fmt.Printf("\n  %-34s", label)
		for _, s := range servers {
			fmt.Printf("%12.1f", median(s))
		}
		if len(servers) == 2 {
			fmt.Printf("%12.2f", median(servers[0])/median(servers[1]))
		}
	}
	fmt.Println()
}

func main() {
	flag.Parse()
	var servers []server
	for words := range slices.Chunk(flag.Args()[1:], 3) {
		servers = append(servers, server{words[0], words[1], words[2]})
	}
	switch part := flag.Arg(0); part {
	case "rates":
		labels := []string{"sent, messages/s", "sent, CPU µs/message", "received, messages/s", "received, CPU µs/message"}
		// The larger window comes first, because it warms up a JVM sooner.
		for _, window := range []int{200, 1} {
			compare(servers, fmt.Sprintf("100 B, %d in flight", window), labels, func(s server) []float64 { return rates(s, window) })
		}
	case "replies":
		labels := []string{"p50, µs", "p99, µs", "floor of two TCP echoes, p50, µs", "floor of two TCP echoes, p99, µs"}
		compare(servers, "request and reply", labels, func(s server) []float64 { return append(replies(s), echoes()...) })
	case "idle-topic", "idle-queue":
		idle(servers[0], strings.TrimPrefix(part, "idle-"))
	default:
		panic("There is no part " + part + ".")
	}
}
