// This program runs the worker that ../run describes with franz-go. In the mode "strict", it also limits each fetch
// to a few records, and renews their locks before it acknowledges them.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

const strictLimit = 7

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func outcome(record *kgo.Record) kgo.AckStatus {
	switch word, _, _ := strings.Cut(string(record.Value), "-"); {
	case word == "reject":
		return kgo.AckReject
	case word == "release", word == "retry" && record.DeliveryCount() == 1:
		return kgo.AckRelease
	default:
		return kgo.AckAccept
	}
}

func main() {
	address, name, mode := os.Args[1], os.Args[2], os.Args[3]
	remaining, err := strconv.Atoi(os.Args[4])
	check(err)
	options := []kgo.Opt{
		kgo.SeedBrokers(address), kgo.ShareGroup(name), kgo.ConsumeTopics(name),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) }),
	}
	if mode == "strict" {
		options = append(options, kgo.ShareMaxRecords(strictLimit), kgo.ShareMaxRecordsStrict())
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()

	ctx := context.Background()
	for remaining > 0 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		if mode == "strict" {
			if fetches.NumRecords() > strictLimit {
				log.Fatalf("a fetch returned %d records", fetches.NumRecords())
			}
			client.MarkAcks(kgo.AckRenew)
			check(client.FlushAcks(ctx))
		}
		for _, record := range fetches.Records() {
			fmt.Println(string(record.Value), record.DeliveryCount())
			remaining--
			if mode != "implicit" {
				record.Ack(outcome(record))
			}
		}
	}
	// A poll accepts the unmarked records of the one before it. Without a context, it does not wait.
	if extra := client.PollFetches(nil).NumRecords(); extra != 0 {
		log.Fatalf("%d more records were delivered", extra)
	}
	check(client.FlushAcks(ctx))
}
