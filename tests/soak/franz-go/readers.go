// The roles that only consume records.

package main

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	sessionTimeout = 20 * time.Second
	commitInterval = 500 * time.Millisecond
)

func read(options []kgo.Opt, args []string) {
	if args[0] == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	onAssigned := func(_ context.Context, _ *kgo.Client, assigned map[string][]int32) {
		for topic, partitions := range assigned {
			for _, partition := range partitions {
				note("assigned", topic, partition)
			}
		}
	}
	client := connect(options, kgo.ConsumerGroup(args[0]), kgo.ConsumeTopics(args[1:]...), kgo.DisableAutoCommit(),
		kgo.Balancers(kgo.RangeBalancer()), kgo.SessionTimeout(sessionTimeout), kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(onAssigned))
	defer client.Close()
	for running := untilInputEnds(); running.Err() == nil; time.Sleep(commitInterval) {
		for _, record := range records(running, client.PollFetches(running)) {
			noteRead(record)
		}
		client.CommitOffsetsSync(context.Background(), client.UncommittedOffsets(), noteCommit)
		client.AllowRebalance()
	}
}

func noteCommit(_ *kgo.Client, request *kmsg.OffsetCommitRequest, response *kmsg.OffsetCommitResponse, err error) {
	if err != nil {
		note("warning", err)
		return
	}
	for _, topic := range response.Topics {
		for _, partition := range topic.Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				note("warning", err)
				return
			}
		}
	}
	for _, topic := range request.Topics {
		for _, partition := range topic.Partitions {
			note("saved", topic.Topic, partition.Partition, partition.Offset)
		}
	}
}

// fetchNoter notes when a record arrives. The client fetches in advance, so that may be long before it is read.
type fetchNoter struct{}

func (fetchNoter) OnFetchRecordBuffered(record *kgo.Record) {
	note("fetched", id(record))
}

func share(options []kgo.Opt, args []string) {
	var hasFailed atomic.Bool
	client := connect(options, kgo.ShareGroup(args[0]), kgo.ConsumeTopics(args[1]), kgo.WithHooks(fetchNoter{}),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				hasFailed.Store(true)
				note("warning", err)
			}
		}))
	defer client.Close()
	for running := untilInputEnds(); running.Err() == nil; time.Sleep(commitInterval) {
		polled := records(running, client.PollFetches(running))
		hasFailed.Store(false)
		for _, record := range polled {
			noteRead(record)
			record.Ack(kgo.AckAccept)
		}
		check(client.FlushAcks(context.Background()))
		for _, record := range polled {
			if !hasFailed.Load() {
				note("accepted", id(record))
			}
		}
	}
}

// follow is timed, so it asks for new leaders as often as docs/operate/failures.md advises.
func follow(options []kgo.Opt, topics []string) {
	client := connect(options, kgo.ConsumeTopics(topics...), kgo.MetadataMinAge(250*time.Millisecond))
	defer client.Close()
	for running := untilInputEnds(); running.Err() == nil; {
		for _, record := range records(running, client.PollFetches(running)) {
			noteRead(record)
		}
	}
}

// reread reads the topics up to their last stable offsets. It must see the markers to know that it has reached them.
func reread(options []kgo.Opt, topics []string) {
	client := connect(options, kgo.ConsumeTopics(topics...), kgo.KeepControlRecords())
	defer client.Close()
	admin, running := kadm.NewClient(client), untilInputEnds()
	ends := listOffsets(running, admin.ListCommittedOffsets, topics)
	positions := map[string]map[int32]int64{}
	for _, topic := range topics {
		positions[topic] = map[int32]int64{}
	}
	for isFinished := false; !isFinished; {
		poll, cancel := context.WithTimeout(running, time.Second)
		polled := records(poll, client.PollFetches(poll))
		cancel()
		check(running.Err())
		for _, record := range polled {
			if !record.Attrs.IsControl() {
				noteRead(record)
			}
			positions[record.Topic][record.Partition] = record.Offset + 1
		}
		if len(polled) == 0 {
			// Retention may have deleted all that was left to read.
			listOffsets(running, admin.ListStartOffsets, topics).Each(func(start kadm.ListedOffset) {
				positions[start.Topic][start.Partition] = max(start.Offset, positions[start.Topic][start.Partition])
			})
		}
		isFinished = true
		ends.Each(func(end kadm.ListedOffset) {
			isFinished = isFinished && positions[end.Topic][end.Partition] >= end.Offset
		})
	}
	note("finished")
}

// listOffsets retries until all partitions have answered.
func listOffsets(
	running context.Context, list func(context.Context, ...string) (kadm.ListedOffsets, error), topics []string,
) kadm.ListedOffsets {
	for ; ; time.Sleep(commitInterval) {
		check(running.Err())
		if offsets, err := list(running, topics...); err == nil && offsets.Error() == nil {
			return offsets
		}
	}
}
