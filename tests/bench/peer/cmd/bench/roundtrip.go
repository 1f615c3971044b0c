// Producers with consumers that follow them, as in the OpenMessaging benchmark.

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// roundtrip reads what it sends. A record counts once it is acknowledged and every consumer has read it, so a broker
// gains nothing by leaving its consumers behind.
func roundtrip(stop context.Context, o *options) {
	partitions, err := ensureTopic(stop, o)
	check(err)
	_, from, _ := offsets(stop, o)
	readers := followingReaders(o, from)
	l := newLoad(o, stop, partitions)
	var reading sync.WaitGroup
	for _, r := range readers {
		r.measured = &window{begin: l.begin, end: l.end}
		r.backlog = make(backlog, o.producers*o.window)
		l.backlogs = append(l.backlogs, r.backlog)
		reading.Go(func() { r.read(context.Background()) })
	}
	rep := &report{Mode: "roundtrip"}
	sending, sent := context.WithCancel(stop)
	if o.history != "" {
		reading.Go(func() { rep.HistoryMBPerS = readHistory(sending, o) })
	}
	acked := l.measure(rep)
	sent()
	_, to, _ := offsets(context.Background(), o)
	for _, r := range readers {
		r.target.Store(span(from, to))
	}
	reading.Wait()

	var endToEnd hist
	records, led := acked, l.ledger()
	for _, r := range readers {
		if r.records < r.target.Load() {
			fail("a consumer got %d of %d records", r.records, r.target.Load())
		}
		endToEnd.merge(&r.measured.latency)
		records = min(records, r.measured.records)
		if rep.Verified == nil || rep.Verified.ok() {
			r.judge(rep, led)
		}
	}
	rep.EndToEndMS = endToEnd.millis()
	rep.finish(records, records*uint64(o.size))
	printJSON(rep)
	l.close()
	exitOn(rep)
}

// followingReaders returns when each group has its assignment, so that no record waits for a rebalance.
func followingReaders(o *options, from kadm.ListedOffsets) (readers []*reader) {
	if o.groups == 0 {
		return []*reader{newReader(o, kgo.ConsumePartitions(positions(from)))}
	}
	assigned := make(chan struct{}, o.groups)
	for range o.groups {
		// A later assignment continues at the committed offsets.
		var first sync.Once
		readers = append(readers, newReader(o,
			kgo.ConsumerGroup(fmt.Sprintf("bench-%x", rand.Uint64())),
			kgo.ConsumeTopics(o.topic),
			kgo.AdjustFetchOffsetsFn(func(_ context.Context, at topicOffsets) (topicOffsets, error) {
				first.Do(func() {
					at = positions(from)
					assigned <- struct{}{}
				})
				return at, nil
			}),
		))
	}
	deadline := time.After(patience)
	for range o.groups {
		select {
		case <-assigned:
		case <-deadline:
			fail("a group has no assignment after %v", patience)
		}
	}
	return readers
}

// readHistory reads another topic from its start until `stop`, and returns the MB/s. The rate is limited, so that all
// brokers do the same work.
func readHistory(stop context.Context, o *options) float64 {
	cl := o.client(
		kgo.ConsumeTopics(o.history),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchMaxBytes(1<<20),
	)
	defer cl.Close()
	start, megabytes := time.Now(), 0.0
	for stop.Err() == nil {
		cl.PollFetches(stop).EachRecord(func(r *kgo.Record) { megabytes += float64(len(r.Value)) / 1e6 })
		select {
		case <-stop.Done():
		case <-time.After(time.Until(start.Add(time.Duration(megabytes / o.historyRate * 1e9)))):
		}
	}
	return round(megabytes/time.Since(start).Seconds(), 1)
}
