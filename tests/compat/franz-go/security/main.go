// Runs the cases that ../../security/run describes with franz-go.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func read(path string) string {
	return string(must(os.ReadFile(path)))
}

func connect(login, address string, options ...kgo.Opt) *kgo.Client {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM([]byte(read("certs/ca.pem")))
	if login == "CERTIFICATE" {
		const keystore = "certs/alice/client.pem"
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(keystore, keystore))}
	} else {
		password := read("password")
		options = append(options, kgo.SASL(map[string]sasl.Mechanism{
			"PLAIN":         plain.Auth{User: "alice", Pass: password}.AsMechanism(),
			"SCRAM-SHA-256": scram.Auth{User: "alice", Pass: password}.AsSha256Mechanism(),
			"SCRAM-SHA-512": scram.Auth{User: "alice", Pass: password}.AsSha512Mechanism(),
			"OAUTHBEARER":   oauth.Auth{Token: read("token")}.AsMechanism(),
		}[login]))
	}
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(address), kgo.DialTLSConfig(config))...))
}

func run(login, address, name string, rounds int) {
	ctx := context.Background()
	check := func(err error) {
		if err != nil {
			log.Panic(name, ": ", err)
		}
	}
	producer := connect(login, address)
	transactional := connect(login, address, kgo.TransactionalID(name))
	consumer := connect(login, address,
		kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer consumer.Close()
	for round := 1; round <= rounds; round++ {
		value := func(kind string) string { return fmt.Sprint(kind, " ", round) }
		check(producer.ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte(value("plain"))}).FirstErr())
		for _, outcome := range []string{"aborted", "committed"} {
			check(transactional.BeginTransaction())
			check(transactional.ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte(value(outcome))}).FirstErr())
			check(transactional.EndTransaction(ctx, outcome == "committed"))
		}
		var values []string
		for len(values) < 2 {
			fetches := consumer.PollFetches(ctx)
			check(fetches.Err())
			fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
		}
		if !slices.Equal(values, []string{value("plain"), value("committed")}) {
			log.Panic(name, ": ", values)
		}
		time.Sleep(time.Second)
	}
}

func main() {
	var cases sync.WaitGroup
	for line := range strings.Lines(read("cases")) {
		words := strings.Fields(line)
		cases.Add(1)
		go func() {
			run(words[0], words[1], words[2], must(strconv.Atoi(words[3])))
			cases.Done()
		}()
	}
	cases.Wait()
}
