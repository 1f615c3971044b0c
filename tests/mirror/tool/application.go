// The application of the tests with franz-go. ../applications.py describes what it prints.

package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func untilInputEnds() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, err := io.Copy(io.Discard, os.Stdin)
		check(err)
	}()
	return ctx
}

func produce(bootstrap, topic, name string, rate int) {
	client := connect(bootstrap, kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	defer client.Close()
	running, start := untilInputEnds(), time.Now()
	for sent := 0; running.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for ; float64(sent) < time.Since(start).Seconds()*float64(rate); sent++ {
			value, at := fmt.Sprintf("%s-%d", name, sent), time.Now()
			client.Produce(context.Background(), kgo.StringRecord(value), func(_ *kgo.Record, err error) {
				if err != nil {
					fmt.Println("error", err)
				} else {
					fmt.Println("ack", value, time.Since(at).Milliseconds())
				}
			})
		}
	}
	check(client.Flush(context.Background()))
}

func consume(bootstrap, topic, group, protocol string, readsCommitted bool) {
	options := []kgo.Opt{kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.BlockRebalanceOnPoll()}
	if protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	if readsCommitted {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	// By default it commits only what the poll before the last has returned.
	options = append(options, kgo.GreedyAutoCommit())
	client := connect(bootstrap, options...)
	defer client.Close()
	for running := untilInputEnds(); running.Err() == nil; client.AllowRebalance() {
		fetches := client.PollFetches(running)
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println("record", string(record.Value)) })
		fetches.EachError(func(_ string, _ int32, err error) {
			if running.Err() == nil {
				fmt.Println("warning", err)
			}
		})
	}
	if err := client.CommitUncommittedOffsets(context.Background()); err != nil {
		fmt.Println("error", err)
	}
}
