package main

import (
	"fmt"
	"time"

	"github.com/Azure/go-amqp"
)

const mostMessages = 200_000

// cost returns the rate and the server's CPU time for each of the messages that the work counts.
func cost(s server, work func() int) []float64 {
	cpu, start := s.cpuMicros(), time.Now()
	count := float64(work())
	return []float64{count / time.Since(start).Seconds(), (s.cpuMicros() - cpu) / count}
}

// fill keeps a window of durable messages in flight for one round, and returns how many were accepted.
func fill(sender *amqp.Sender, window int) (accepted int) {
	message := &amqp.Message{Header: &amqp.MessageHeader{Durable: true, Priority: 4}, Data: [][]byte{payload}}
	var pending []amqp.SendReceipt
	for start := time.Now(); ; accepted++ {
		for len(pending) < window && accepted+len(pending) < mostMessages && time.Since(start) < *roundTime {
			pending = append(pending, must(sender.SendWithReceipt(ctx, message, nil)))
		}
		if len(pending) == 0 {
			return accepted
		}
		outcome := must(pending[0].Wait(ctx))
		if _, ok := outcome.(*amqp.StateAccepted); !ok {
			panic(fmt.Sprintf("A message has the outcome %#v.", outcome))
		}
		pending = pending[1:]
	}
}

// rates fills a queue, and then empties it. Receiving includes the detach, so that late acknowledgements count.
func rates(s server, window int) []float64 {
	connection, session := s.connect()
	defer connection.Close()
	name, queue, count := fmt.Sprint("rates-", window), []string{"queue"}, 0
	sender := must(session.NewSender(ctx, name, &amqp.SenderOptions{TargetCapabilities: queue}))
	sent := cost(s, func() int {
		count = fill(sender, window)
		return count
	})
	received := cost(s, func() int {
		receiver := must(session.NewReceiver(ctx, name, &amqp.ReceiverOptions{SourceCapabilities: queue, Credit: int32(window)}))
		for range count {
			check(receiver.AcceptMessage(ctx, must(receiver.Receive(ctx, nil))))
		}
		check(receiver.Close(ctx))
		return count
	})
	return append(sent, received...)
}
