package main

import (
	"os"
	"strconv"
	"strings"

	"github.com/Azure/go-amqp"
)

type server struct{ name, address, pid string }

func (s server) connect() (*amqp.Conn, *amqp.Session) {
	connection := must(amqp.Dial(ctx, "amqp://"+s.address, &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()}))
	return connection, must(connection.NewSession(ctx, nil))
}

// proc returns a number from one of the process's files, by its position after a marker.
func (s server) proc(file, marker string, position int) float64 {
	text := string(must(os.ReadFile("/proc/" + s.pid + "/" + file)))
	return must(strconv.ParseFloat(strings.Fields(text[strings.LastIndex(text, marker):])[position], 64))
}

// cpuMicros adds the user and system times, which Linux reports in hundredths of a second.
func (s server) cpuMicros() float64 {
	return (s.proc("stat", ")", 12) + s.proc("stat", ")", 13)) * 10_000
}

func (s server) anonymousKiB() float64 { return s.proc("status", "RssAnon:", 1) }
