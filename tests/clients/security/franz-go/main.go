// The driver (see ../drivers.py) of franz-go.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type command struct {
	Do, ID                                 string
	Address, Protocol, CA, Topic, Keystore string
	Mechanism, User, Password, Token       string
	Values                                 []string
	Count                                  int
}

type answer struct {
	Values     []string `json:"values,omitempty"`
	ThrottleMs int64    `json:"throttle_ms"`
	Error      string   `json:"error,omitempty"`
}

type client struct {
	topic      string
	producer   *kgo.Client
	options    []kgo.Opt
	consumer   *kgo.Client
	throttleMs atomic.Int64
	// Ends with the first failed login as its cause. The library itself would try again without end.
	accepted context.Context
	refuse   context.CancelCauseFunc
}

func (c *client) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if err != nil {
		c.refuse(err)
	}
}

func (c *client) OnBrokerThrottle(_ kgo.BrokerMetadata, interval time.Duration, _ bool) {
	c.throttleMs.Store(max(c.throttleMs.Load(), interval.Milliseconds()))
}

func tlsConfig(login command) (*tls.Config, error) {
	authorities, err := os.ReadFile(login.CA)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authorities)
	if login.Keystore != "" {
		certificate, err := tls.LoadX509KeyPair(login.Keystore, login.Keystore)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return config, nil
}

func open(login command) (*client, error) {
	c := &client{topic: login.Topic}
	c.accepted, c.refuse = context.WithCancelCause(context.Background())
	c.options = []kgo.Opt{kgo.SeedBrokers(login.Address), kgo.WithHooks(c)}
	if strings.HasSuffix(login.Protocol, "SSL") {
		config, err := tlsConfig(login)
		if err != nil {
			return nil, err
		}
		c.options = append(c.options, kgo.DialTLSConfig(config))
	}
	password := scram.Auth{User: login.User, Pass: login.Password}
	switch login.Mechanism {
	case "PLAIN":
		c.options = append(c.options, kgo.SASL(plain.Auth{User: login.User, Pass: login.Password}.AsMechanism()))
	case "SCRAM-SHA-256":
		c.options = append(c.options, kgo.SASL(password.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		c.options = append(c.options, kgo.SASL(password.AsSha512Mechanism()))
	case "OAUTHBEARER":
		c.options = append(c.options, kgo.SASL(oauth.Auth{Token: login.Token}.AsMechanism()))
	}
	var err error
	// Without compression, so that the records count towards a quota with their size.
	c.producer, err = kgo.NewClient(append(c.options, kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	return c, err
}

func (c *client) produce(values []string) error {
	results := make(chan error, len(values))
	for _, value := range values {
		record := &kgo.Record{Topic: c.topic, Value: []byte(value)}
		c.producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) { results <- err })
	}
	for range values {
		select {
		case err := <-results:
			if err != nil {
				return err
			}
		case <-c.accepted.Done():
			return context.Cause(c.accepted)
		}
	}
	return nil
}

func (c *client) consume(count int) (values []string, err error) {
	if c.consumer == nil {
		own := []kgo.Opt{kgo.ConsumerGroup(c.topic), kgo.ConsumeTopics(c.topic), kgo.FetchMaxWait(100 * time.Millisecond)}
		if c.consumer, err = kgo.NewClient(append(own, c.options...)...); err != nil {
			return nil, err
		}
	}
	for len(values) < count {
		fetches := c.consumer.PollFetches(c.accepted)
		if err := errors.Join(context.Cause(c.accepted), fetches.Err()); err != nil {
			return nil, err
		}
		fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
	}
	return values, nil
}

func (c *client) close() {
	c.producer.Close()
	if c.consumer != nil {
		c.consumer.Close()
	}
}

func run(clients map[string]*client, next command) (result answer, err error) {
	c := clients[next.ID]
	switch next.Do {
	case "open":
		clients[next.ID], err = open(next)
		return result, err
	case "produce":
		err = c.produce(next.Values)
	case "consume":
		result.Values, err = c.consume(next.Count)
	case "close":
		delete(clients, next.ID)
		c.close()
	default:
		err = fmt.Errorf("unknown command %q", next.Do)
	}
	result.ThrottleMs = c.throttleMs.Load()
	return result, err
}

func main() {
	clients := map[string]*client{}
	commands, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var next command
		if err := commands.Decode(&next); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		result, err := run(clients, next)
		if err != nil {
			result.Error = err.Error()
		}
		if err := answers.Encode(result); err != nil {
			log.Fatal(err)
		}
	}
}
