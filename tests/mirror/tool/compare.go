// Compares the logs of two clusters, as their raw Fetch responses show them.

package main

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type digest = [sha256.Size]byte

// partitionLog is what a consumer can see of a partition.
type partitionLog struct {
	start, end int64
	// All bytes of each batch that has records, with its offset and its leader epoch.
	batches []digest
	// What read_committed returns, by offset; and the offset of each key's newest value.
	committed map[int64]digest
	newest    map[string]int64
}

// summary shows that a comparison has covered what it should.
type summary struct {
	Records   int            `json:"records"`
	Committed int            `json:"committed"`
	Markers   int            `json:"markers"`
	Gaps      int64          `json:"gaps"`
	Codecs    map[int16]bool `json:"codecs"`
	Epochs    map[int32]bool `json:"epochs"`
	HasSameID bool           `json:"has_same_id"`
}

func newSummary() *summary { return &summary{Codecs: map[int16]bool{}, Epochs: map[int32]bool{}} }

// compare fails unless the topics are identical. It prints a summary of each, as the destination has it.
func compare(source, destination string, topics []string) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	from, to := connect(source), connect(destination)
	summaries := map[string]*summary{}
	for _, name := range topics {
		original, copied := describe(ctx, from, name), describe(ctx, to, name)
		if len(original.Partitions) != len(copied.Partitions) {
			fail("%s has %d and %d partitions", name, len(original.Partitions), len(copied.Partitions))
		}
		summaries[name] = newSummary()
		summaries[name].HasSameID = original.ID == copied.ID
		for index := range original.Partitions {
			a, b := read(ctx, from, original, index, newSummary()), read(ctx, to, copied, index, summaries[name])
			if why := difference(a, b, name == "compacted"); why != "" {
				fail("%s-%d: %s", name, index, why)
			}
		}
	}
	check(json.NewEncoder(os.Stdout).Encode(summaries))
}

// Each cluster compacts at its own times, so a compacted log must only agree in the records that both have, and in
// the newest value of each key.
func difference(a, b partitionLog, isCompacted bool) string {
	if a.end != b.end || (!isCompacted && a.start != b.start) {
		return fmt.Sprintf("the offsets are %d to %d, and %d to %d", a.start, a.end, b.start, b.end)
	}
	for offset, record := range a.committed {
		if other, has := b.committed[offset]; has && other != record {
			return fmt.Sprintf("offset %d has another record", offset)
		}
	}
	switch {
	case !maps.Equal(a.newest, b.newest):
		return "the newest values of the keys differ"
	case !isCompacted && !slices.Equal(a.batches, b.batches):
		return fmt.Sprintf("the %d and %d batches differ", len(a.batches), len(b.batches))
	case !isCompacted && len(a.committed) != len(b.committed):
		return fmt.Sprintf("read_committed returns %d and %d records", len(a.committed), len(b.committed))
	}
	return ""
}

func describe(ctx context.Context, client *kgo.Client, name string) kadm.TopicDetail {
	topics, err := kadm.NewClient(client).ListTopics(ctx, name)
	check(err)
	check(topics[name].Err)
	return topics[name]
}

func read(ctx context.Context, client *kgo.Client, topic kadm.TopicDetail, index int32, sum *summary) partitionLog {
	starts, err := kadm.NewClient(client).ListStartOffsets(ctx, topic.Topic)
	check(err)
	check(starts.Error())
	start := starts[topic.Topic][index].Offset
	log := partitionLog{start: start, committed: map[int64]digest{}, newest: map[string]int64{}}
	offsets := int64(0)
	for next := start; ; {
		response := fetch(ctx, client, topic, index, next)
		log.end = response.HighWatermark
		if len(response.RecordBatches) == 0 {
			if next < log.end {
				fail("%s-%d has nothing for read_committed from offset %d to %d", topic.Topic, index, next, log.end)
			}
			sum.Gaps += max(0, log.end-start-offsets)
			return log
		}
		offsets += log.addBatches(response.RecordBatches, sum)
		options := kgo.ProcessFetchPartitionOpts{Offset: next, IsolationLevel: kgo.ReadCommitted()}
		var parsed kgo.FetchPartition
		parsed, next = kgo.ProcessFetchPartition(options, response, kgo.DefaultDecompressor(), nil)
		check(parsed.Err)
		for _, record := range parsed.Records {
			log.addRecord(record)
		}
		sum.Committed += len(parsed.Records)
	}
}

func fetch(ctx context.Context, client *kgo.Client, topic kadm.TopicDetail, index int32, offset int64) *kmsg.FetchResponseTopicPartition {
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition, partition.FetchOffset, partition.PartitionMaxBytes = index, offset, 4<<20
	request := kmsg.NewPtrFetchRequest()
	request.ReplicaID, request.IsolationLevel, request.MaxBytes = -1, 1, 4<<20
	request.Topics = []kmsg.FetchRequestTopic{
		{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}},
	}
	response, err := request.RequestWith(ctx, client.Broker(int(topic.Partitions[index].Leader)))
	check(err)
	check(kerr.ErrorForCode(response.ErrorCode))
	result := &response.Topics[0].Partitions[0]
	check(kerr.ErrorForCode(result.ErrorCode))
	return result
}

// addBatches returns how many records and markers the whole batches in `bytes` have.
func (log *partitionLog) addBatches(bytes []byte, sum *summary) (count int64) {
	const lengthEnd, codecBits, controlBit = 12, 0x07, 0x20
	for len(bytes) >= lengthEnd {
		size := lengthEnd + int(binary.BigEndian.Uint32(bytes[8:]))
		if size > len(bytes) {
			break
		}
		var batch kmsg.RecordBatch
		check(batch.ReadFrom(bytes[:size]))
		if batch.NumRecords > 0 {
			log.batches = append(log.batches, sha256.Sum256(bytes[:size]))
			sum.Epochs[batch.PartitionLeaderEpoch] = true
			count += int64(batch.NumRecords)
			if batch.Attributes&controlBit != 0 {
				sum.Markers++
			} else {
				sum.Records += int(batch.NumRecords)
				sum.Codecs[batch.Attributes&codecBits] = true
			}
		}
		bytes = bytes[size:]
	}
	return count
}

func (log *partitionLog) addRecord(record *kgo.Record) {
	log.committed[record.Offset] = sha256.Sum256(fmt.Appendf(nil, "%q %q %q %d %d",
		record.Key, record.Value, record.Headers, record.Timestamp.UnixMilli(), record.LeaderEpoch))
	if record.Value == nil {
		delete(log.newest, string(record.Key))
	} else {
		log.newest[string(record.Key)] = record.Offset
	}
}
