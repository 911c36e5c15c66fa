package main

import (
	"io"
	"net"
	"time"

	"github.com/Azure/go-amqp"
)

// latencies repeats an exchange, and returns its p50 and p99 in microseconds.
func latencies(duration time.Duration, exchange func()) []float64 {
	var micros []float64
	for end := time.Now().Add(duration); time.Now().Before(end); {
		start := time.Now()
		exchange()
		micros = append(micros, time.Since(start).Seconds()*1e6)
	}
	return []float64{percentile(micros, 50), percentile(micros, 99)}
}

// replies sends one request at a time to a responder on another connection. Requests get an outcome, and replies do not.
func replies(s server) []float64 {
	address := map[string]string{"tidemark": "direct/requests", "artemis": "requests"}[s.name]
	client, asking := s.connect()
	defer client.Close()
	responder, answering := s.connect()
	defer responder.Close()
	requests := must(answering.NewReceiver(ctx, address, &amqp.ReceiverOptions{Credit: 100}))
	answers := must(asking.NewReceiver(ctx, "", &amqp.ReceiverOptions{DynamicAddress: true, Credit: 100}))
	ask := must(asking.NewSender(ctx, address, nil))
	answer := must(answering.NewSender(ctx, answers.Address(), &amqp.SenderOptions{SettlementMode: amqp.SenderSettleModeSettled.Ptr()}))
	request := &amqp.Message{Properties: &amqp.MessageProperties{ReplyTo: new(answers.Address())}, Data: [][]byte{payload}}
	return latencies(*roundTime, func() {
		receipt := must(ask.SendWithReceipt(ctx, request, nil))
		got := must(requests.Receive(ctx, nil))
		check(answer.Send(ctx, amqp.NewMessage(got.GetData()), nil))
		check(requests.AcceptMessage(ctx, got))
		check(answers.AcceptMessage(ctx, must(answers.Receive(ctx, nil))))
		must(receipt.Wait(ctx))
	})
}

// echoes makes two round trips within this process, because a request and its reply cross loopback four times.
func echoes() []float64 {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	client := must(net.Dial("tcp", listener.Addr().String()))
	defer client.Close()
	peer := must(listener.Accept())
	defer peer.Close()
	go io.Copy(peer, peer)
	buffer := make([]byte, len(payload))
	return latencies(*roundTime/10, func() {
		for range 2 {
			must(client.Write(payload))
			must(io.ReadFull(client, buffer))
		}
	})
}
