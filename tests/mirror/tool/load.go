// Writes every kind of batch that a mirror has to copy.

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A load has this many steps, each of which is one flush or one transaction.
const steps = 20

// load writes `records` records to the topics that are named after the codecs, and a tenth of that to each of
// "compacted" and "transactions". Brokers may be killed meanwhile.
func load(bootstrap string, records int, duration time.Duration) {
	codecs := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}
	var writers sync.WaitGroup
	for topic, codec := range codecs {
		writers.Go(func() { writePlain(bootstrap, topic, codec, records/len(codecs)/steps, duration) })
	}
	writers.Go(func() { writePlain(bootstrap, "compacted", kgo.Lz4Compression(), records/10/steps, duration) })
	writers.Go(func() { writeTransactions(bootstrap, records/10/steps, duration) })
	writers.Wait()
}

func newRecords(topic string, count int) []*kgo.Record {
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{
			Topic:   topic,
			Key:     fmt.Appendf(nil, "key %d", rand.IntN(2000)),
			Value:   fmt.Appendf(nil, "a value that can be compressed a little: %d", rand.Uint64()),
			Headers: []kgo.RecordHeader{{Key: "index", Value: fmt.Append(nil, i)}},
		}
		if rand.IntN(20) == 0 {
			records[i].Value = nil
		}
	}
	return records
}

func inSteps(duration time.Duration, step func(index int)) {
	start := time.Now()
	for index := range steps {
		time.Sleep(time.Until(start.Add(duration * time.Duration(index) / steps)))
		step(index)
	}
}

func writePlain(bootstrap, topic string, codec kgo.CompressionCodec, count int, duration time.Duration) {
	// A broker that is busy or has just started may not know the topic yet.
	client := connect(bootstrap, kgo.ProducerBatchCompression(codec), kgo.MetadataMinAge(200*time.Millisecond),
		kgo.UnknownTopicRetries(-1))
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), duration+3*time.Minute)
	defer cancel()
	inSteps(duration, func(int) {
		// franz-go gives up if the broker is killed that it asks for a producer id.
		for ; ; time.Sleep(200 * time.Millisecond) {
			err := client.ProduceSync(ctx, newRecords(topic, count)...).FirstErr()
			if err == nil {
				return
			}
			fmt.Fprintln(os.Stderr, "a write has failed:", err)
			check(ctx.Err())
		}
	})
}

// writeTransactions aborts every third transaction. After an error, a new producer fences the old one.
func writeTransactions(bootstrap string, count int, duration time.Duration) {
	open := func() *kgo.Client {
		return connect(bootstrap, kgo.TransactionalID("load"), kgo.TransactionTimeout(20*time.Second),
			kgo.MetadataMinAge(200*time.Millisecond))
	}
	client := open()
	defer func() { client.Close() }()
	inSteps(duration, func(index int) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err := client.BeginTransaction()
		if err == nil {
			err = client.ProduceSync(ctx, newRecords("transactions", count)...).FirstErr()
		}
		if err == nil {
			err = client.EndTransaction(ctx, index%3 != 0)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "a transaction has failed:", err)
			client.Close()
			client = open()
		}
	})
}
