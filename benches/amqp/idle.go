package main

import (
	"context"
	"fmt"
	"time"

	"github.com/Azure/go-amqp"
)

// idle prints the memory of a connection with one receiving link. All links are on the same topic or queue.
func idle(s server, kind string) {
	defer time.AfterFunc(2*time.Minute, func() { panic("The connections take too long to open.") }).Stop()
	var receivers []*amqp.Receiver
	memoryAfter := func(count int) float64 {
		for range count {
			_, session := s.connect()
			options := &amqp.ReceiverOptions{SourceCapabilities: []string{kind}, Credit: 10}
			receivers = append(receivers, must(session.NewReceiver(ctx, "idle-"+kind, options)))
		}
		time.Sleep(3 * time.Second)
		return s.anonymousKiB()
	}
	before := memoryAfter(10) // The first links pay for what all of them share.
	after := memoryAfter(*connections)
	// The figure holds only if the server has kept every link, which is then still able to wait for a message.
	over, cancel := context.WithCancel(ctx)
	cancel()
	for _, receiver := range receivers {
		// Receive picks at random between an ended link and an ended context, so it gets several tries.
		for range 16 {
			if _, err := receiver.Receive(over, nil); err != context.Canceled {
				check(err)
			}
		}
	}
	fmt.Printf("\n%d idle connections on a %s take %.1f KiB of RssAnon each.\n", *connections, kind, (after-before)/float64(*connections))
}
