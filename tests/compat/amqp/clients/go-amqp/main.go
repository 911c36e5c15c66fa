// Tests go-amqp. The arguments are HOST:PORT and the server's name, because only Tidemark has some of the addresses.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/Azure/go-amqp"
)

var ctx context.Context

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func equal[T comparable](got, wanted T) {
	if got != wanted {
		panic(fmt.Sprintf("The value is %v instead of %v.", got, wanted))
	}
}

func session() *amqp.Session {
	options := &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()}
	return must(must(amqp.Dial(ctx, "amqp://"+os.Args[1], options)).NewSession(ctx, nil))
}

func sender(address string, capabilities ...string) *amqp.Sender {
	return must(session().NewSender(ctx, address, &amqp.SenderOptions{TargetCapabilities: capabilities}))
}

func receiver(address string, capabilities ...string) *amqp.Receiver {
	return must(session().NewReceiver(ctx, address, &amqp.ReceiverOptions{SourceCapabilities: capabilities}))
}

// send runs in the background, because the outcome may depend on the receiver.
func send(link *amqp.Sender, text string, properties *amqp.MessageProperties) <-chan error {
	outcome := make(chan error, 1)
	go func() {
		outcome <- link.Send(ctx, &amqp.Message{Data: [][]byte{[]byte(text)}, Properties: properties}, nil)
	}()
	return outcome
}

func expect(link *amqp.Receiver, text string) *amqp.Message {
	message := must(link.Receive(ctx, nil))
	equal(string(message.GetData()), text)
	return message
}

func accept(link *amqp.Receiver, text string) *amqp.Message {
	message := expect(link, text)
	check(link.AcceptMessage(ctx, message))
	return message
}

func outcomes(name string) {
	out := sender(name, "queue")
	check(<-send(out, "a", nil))
	in := receiver(name, "queue")
	check(in.ReleaseMessage(ctx, expect(in, "a")))
	check(in.ModifyMessage(ctx, expect(in, "a"), &amqp.ModifyMessageOptions{DeliveryFailed: true}))
	message := expect(in, "a")
	equal(message.Header.DeliveryCount, 1)
	check(in.RejectMessage(ctx, message, nil))
	check(<-send(out, "b", nil))
	accept(in, "b")
	check(in.Close(ctx))
	check(<-send(out, "c", nil))
	accept(receiver(name, "queue"), "c")
}

func fanOut(address string, capabilities ...string) {
	first, second := receiver(address, capabilities...), receiver(address, capabilities...)
	outcome := send(sender(address, capabilities...), "news", nil)
	accept(first, "news")
	accept(second, "news")
	check(<-outcome)
}

func reply(address string, capabilities ...string) {
	requests := receiver(address, capabilities...)
	replies := must(session().NewReceiver(ctx, "", &amqp.ReceiverOptions{DynamicAddress: true}))
	outcome := send(sender(address, capabilities...), "request", &amqp.MessageProperties{ReplyTo: new(replies.Address())})
	request := accept(requests, "request")
	check(<-outcome)
	check(<-send(sender(*request.Properties.ReplyTo), "reply", &amqp.MessageProperties{CorrelationID: uint64(7)}))
	equal[any](accept(replies, "reply").Properties.CorrelationID, uint64(7))
}

func replay(name string) {
	out := sender(name)
	check(<-send(out, "consumed", nil))
	accept(receiver(name), "consumed")
	in := receiver(name + "?from=earliest")
	accept(in, "consumed")
	check(<-send(out, "live", nil))
	accept(in, "live")
}

func rejection(address string) {
	in := receiver(address)
	outcome := send(sender(address), "a", nil)
	check(in.RejectMessage(ctx, expect(in, "a"), &amqp.Error{Condition: "test:refused"}))
	refusal, rejected := errors.AsType[*amqp.Error](<-outcome)
	equal(rejected, true)
	equal(refusal.Condition, "test:refused")
}

func main() {
	var cancel func()
	ctx, cancel = context.WithTimeout(context.Background(), 50*time.Second)
	defer cancel()
	name := func() string { return "go-" + rand.Text() }
	outcomes(name())
	fanOut(name(), "topic")
	reply(name(), "queue")
	if os.Args[2] == "tidemark" {
		replay(name())
		reply("direct/" + name())
		rejection("direct/" + name())
		fanOut("broadcast/" + name())
		rejection("broadcast/" + name())
	}
}
