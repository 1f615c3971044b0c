// The driver (see ../drivers.py) of franz-go.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

type command struct {
	Do, ID                         string
	Bootstrap, Topic, Group, Value string
	BusyWith                       string `json:"busy_with"`
}

type application struct {
	id       string
	producer *kgo.Client
	// `open` ends with the command close, and `busy` also with resume.
	open, busy    context.Context
	close, resume context.CancelFunc
}

// A logger writes whole lines, from any goroutine.
var events = log.New(os.Stdout, "", 0)

func newApplication(id string) *application {
	a := &application{id: id}
	a.open, a.close = context.WithCancel(context.Background())
	a.busy, a.resume = context.WithCancel(a.open)
	return a
}

func (a *application) report(event, text string) {
	line, err := json.Marshal(map[string]string{"id": a.id, "event": event, "text": text})
	if err != nil {
		log.Fatal(err)
	}
	events.Print(string(line))
}

func (a *application) connect(bootstrap string, options ...kgo.Opt) *kgo.Client {
	level := kgo.LogLevelInfo
	if os.Getenv("CLIENT_DEBUG") != "" {
		level = kgo.LogLevelDebug
	}
	logger := kgo.BasicLogger(os.Stderr, level, func() string { return a.id + " " })
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.WithLogger(logger))...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func (a *application) consume(c command) {
	consumer := a.connect(c.Bootstrap, kgo.ConsumerGroup(c.Group), kgo.ConsumeTopics(c.Topic))
	for a.open.Err() == nil {
		fetches := consumer.PollFetches(a.open)
		fetches.EachError(func(_ string, _ int32, err error) {
			if !errors.Is(err, context.Canceled) {
				a.report("error", err.Error())
			}
		})
		for record := range fetches.RecordsAll() {
			a.report("record", string(record.Value))
			if string(record.Value) == c.BusyWith {
				<-a.busy.Done()
			}
		}
	}
	// Automatic commits leave out the records of the last poll, until the next one begins.
	consumer.PollFetches(a.open)
	consumer.Close()
	a.report("closed", "")
}

func (a *application) produce(c command) {
	if a.producer == nil {
		a.producer = a.connect(c.Bootstrap)
	}
	a.producer.Produce(a.open, &kgo.Record{Topic: c.Topic, Value: []byte(c.Value)}, func(_ *kgo.Record, err error) {
		if err != nil {
			a.report("error", err.Error())
		} else {
			a.report("acknowledged", c.Value)
		}
	})
}

func main() {
	applications := map[string]*application{}
	for commands := json.NewDecoder(os.Stdin); ; {
		var c command
		if err := commands.Decode(&c); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if applications[c.ID] == nil {
			applications[c.ID] = newApplication(c.ID)
		}
		switch a := applications[c.ID]; c.Do {
		case "consume":
			go a.consume(c)
		case "produce":
			a.produce(c)
		case "resume":
			a.resume()
		case "close":
			a.close()
		default:
			log.Fatalf("unknown command: %s", c.Do)
		}
	}
}
