// The application with franz-go. ../clients.py describes its arguments, input and output. A setting is an option as
// it is written in Go, such as kgo.DialTimeout(2*time.Second).
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const valueBytes = 2000

var (
	settingSyntax = regexp.MustCompile(`^kgo\.(\w+)\((\d+)\*time\.(Second|Millisecond)\)$`)
	units         = map[string]string{"Second": "s", "Millisecond": "ms"}
	options       = map[string]func(time.Duration) kgo.Opt{
		"DialTimeout":            kgo.DialTimeout,
		"FetchMaxWait":           func(it time.Duration) kgo.Opt { return kgo.FetchMaxWait(it) },
		"MetadataMaxAge":         kgo.MetadataMaxAge,
		"MetadataMinAge":         kgo.MetadataMinAge,
		"ProduceRequestTimeout":  func(it time.Duration) kgo.Opt { return kgo.ProduceRequestTimeout(it) },
		"RequestTimeoutOverhead": kgo.RequestTimeoutOverhead,
	}
)

func main() {
	bootstrap, topic, group, settings := os.Args[1], os.Args[2], os.Args[3], os.Args[4:]
	go consume(connect(bootstrap, settings, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group)))
	producer := connect(bootstrap, settings, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		record := &kgo.Record{Topic: topic, Value: make([]byte, valueBytes)}
		_, err := fmt.Sscan(lines.Text(), &record.Partition, &record.Key)
		check(err)
		rand.Read(record.Value)
		producer.Produce(context.Background(), record, noteDelivery)
	}
	check(lines.Err())
}

func connect(bootstrap string, settings []string, own ...kgo.Opt) *kgo.Client {
	for _, setting := range settings {
		own = append(own, parse(setting))
	}
	client, err := kgo.NewClient(append(own, kgo.SeedBrokers(strings.Split(bootstrap, ",")...))...)
	check(err)
	return client
}

func parse(setting string) kgo.Opt {
	parts := settingSyntax.FindStringSubmatch(setting)
	if parts == nil || options[parts[1]] == nil {
		log.Fatalf("unknown setting %s", setting)
	}
	duration, err := time.ParseDuration(parts[2] + units[parts[3]])
	check(err)
	return options[parts[1]](duration)
}

func consume(consumer *kgo.Client) {
	for {
		fetches := consumer.PollFetches(context.Background())
		fetches.EachError(func(_ string, partition int32, err error) { log.Println(partition, err) })
		fetches.EachRecord(func(record *kgo.Record) { note("read", record) })
	}
}

func noteDelivery(record *kgo.Record, err error) {
	if err != nil {
		log.Println(err)
		note("failed", record)
	} else {
		note("ack", record)
	}
}

func note(kind string, record *kgo.Record) {
	fmt.Println(time.Now().UnixMicro(), kind, record.Partition, string(record.Key))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
