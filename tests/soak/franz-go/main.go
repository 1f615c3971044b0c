// The client of the soak test with franz-go. ../clients.py describes its arguments and input, ../ledger.py its output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const tombstone = "-"

func main() {
	bootstrap, caFile, user, password, role, args := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5], os.Args[6:]
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()),
		kgo.DialTLSConfig(&tls.Config{RootCAs: authority(caFile)}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}
	roles := map[string]func([]kgo.Opt, []string){
		"write": write, "read": read, "share": share, "copy": copyTopic, "follow": follow, "reread": reread,
	}
	roles[role](options, args)
}

func authority(file string) *x509.CertPool {
	pem, err := os.ReadFile(file)
	check(err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	return pool
}

func connect(options []kgo.Opt, more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, more...)...)
	check(err)
	return client
}

func untilInputEnds() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, err := io.Copy(io.Discard, os.Stdin)
		check(err)
	}()
	return ctx
}

func note(words ...any) {
	line := fmt.Sprintln(append([]any{time.Now().UnixMilli()}, words...)...)
	fmt.Println(strings.ReplaceAll(strings.TrimSpace(line), "\n", " "))
}

func noteRead(record *kgo.Record) {
	value := string(record.Value)
	if record.Value == nil {
		value = tombstone
	}
	crc := crc32.ChecksumIEEE([]byte(string(record.Key) + " " + value))
	note("read", record.Topic, record.Partition, record.Offset, id(record), crc)
}

func id(record *kgo.Record) string {
	return string(record.Headers[0].Value)
}

// records returns those of a poll, and notes its errors.
func records(running context.Context, fetches kgo.Fetches) []*kgo.Record {
	fetches.EachError(func(topic string, partition int32, err error) {
		if running.Err() == nil {
			note("warning", topic, partition, err)
		}
	})
	return fetches.Records()
}

func check(err error) {
	if err != nil {
		note("error", err)
		os.Exit(1)
	}
}
