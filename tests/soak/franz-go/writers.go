// The roles that produce records.

package main

import (
	"bufio"
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func write(options []kgo.Opt, args []string) {
	if len(args) > 0 {
		options = append(options, kgo.TransactionalID(args[0]))
	}
	client, ctx, began := connect(options), context.Background(), time.Now()
	defer client.Close()
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, 1<<20)
	for input.Scan() {
		switch words := strings.Fields(input.Text()); words[0] {
		case "begin":
			began = time.Now()
			check(client.BeginTransaction())
		case "send":
			sent := time.Now()
			client.Produce(ctx, parse(words), func(record *kgo.Record, err error) {
				check(err)
				note("ack", id(record), record.Offset, time.Since(sent).Milliseconds())
			})
		default:
			check(client.Flush(ctx))
			check(client.EndTransaction(ctx, words[0] == "commit"))
			outcome := map[string]string{"commit": "committed", "abort": "aborted"}[words[0]]
			note(outcome, words[1], time.Since(began).Milliseconds())
		}
	}
	check(input.Err())
	check(client.Flush(ctx))
}

func parse(words []string) *kgo.Record {
	partition, err := strconv.Atoi(words[3])
	check(err)
	record := &kgo.Record{Topic: words[2], Partition: int32(partition), Key: []byte(words[4])}
	record.Headers = []kgo.RecordHeader{{Key: "id", Value: []byte(words[1])}}
	if words[5] != tombstone {
		record.Value = []byte(words[5])
	}
	return record
}

func copyTopic(options []kgo.Opt, args []string) {
	source, destination := args[0], args[1]
	options = append(options, kgo.ConsumeTopics(source), kgo.ConsumerGroup(destination), kgo.TransactionalID(destination))
	options = append(options, kgo.SessionTimeout(sessionTimeout))
	session, err := kgo.NewGroupTransactSession(options...)
	check(err)
	defer session.Close()
	ctx := context.Background()
	for running := untilInputEnds(); running.Err() == nil; time.Sleep(commitInterval) {
		polled := records(running, session.PollFetches(running))
		check(session.Begin())
		for _, it := range polled {
			copied := &kgo.Record{Topic: destination, Partition: it.Partition, Key: it.Key, Value: it.Value, Headers: it.Headers}
			session.Produce(ctx, copied, func(_ *kgo.Record, err error) { check(err) })
		}
		_, err := session.End(ctx, kgo.TryCommit)
		check(err)
	}
}
