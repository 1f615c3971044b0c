// Builds record batches, also invalid ones, and describes those in responses.

package main

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Positions in the header of a batch.
const lengthAt, afterLength, crcAt, afterCRC = 8, 12, 17, 21

// Attributes of a batch.
const gzipBit, transactionalBit, controlBit = 0x01, 0x10, 0x20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// buildBatches builds the batches of a description such as "n=3 gzip + n=1 badcrc". README.md lists the words.
func buildBatches(description string) ([]byte, error) {
	var all []byte
	for part := range strings.SplitSeq(description, "+") {
		words := map[string]int64{
			"n": 1, "ts": 1000, "pid": -1, "epoch": -1, "seq": -1, "magic": 2, "declared": 0, "cut": 0,
			"txn": 0, "control": 0, "gzip": 0, "badcrc": 0, "nokey": 0,
		}
		for word := range strings.FieldsSeq(part) {
			name, value, _ := strings.Cut(word, "=")
			number, err := strconv.ParseInt(cmp.Or(value, "1"), 10, 64)
			if _, isKnown := words[name]; !isKnown || err != nil {
				return nil, fmt.Errorf("%q does not describe a batch", word)
			}
			words[name] = number
		}
		batch, err := buildBatch(words)
		if err != nil {
			return nil, err
		}
		all = append(all, batch...)
	}
	return all, nil
}

func buildBatch(words map[string]int64) ([]byte, error) {
	const msBetweenRecords = 10
	count := words["n"]
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1,
		Magic:                int8(words["magic"]),
		Attributes:           int16(words["gzip"]*gzipBit | words["txn"]*transactionalBit | words["control"]*controlBit),
		LastOffsetDelta:      int32(count - 1),
		FirstTimestamp:       words["ts"],
		MaxTimestamp:         words["ts"] + (count-1)*msBetweenRecords,
		ProducerID:           words["pid"],
		ProducerEpoch:        int16(words["epoch"]),
		FirstSequence:        int32(words["seq"]),
		NumRecords:           int32(cmp.Or(words["declared"], count)),
	}
	for i := range count {
		record := kmsg.Record{TimestampDelta64: i * msBetweenRecords, OffsetDelta: int32(i), Value: fmt.Append(nil, "v", i)}
		if words["nokey"] == 0 {
			record.Key = fmt.Append(nil, "k", i)
		}
		// Without the length itself, which takes one byte while it is zero.
		record.Length = int32(len(record.AppendTo(nil)) - 1)
		batch.Records = record.AppendTo(batch.Records)
	}
	if words["gzip"] != 0 {
		var compressed bytes.Buffer
		writer := gzip.NewWriter(&compressed)
		_, err := writer.Write(batch.Records)
		if err := errors.Join(err, writer.Close()); err != nil {
			return nil, err
		}
		batch.Records = compressed.Bytes()
	}
	raw := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[lengthAt:], uint32(len(raw)-afterLength))
	binary.BigEndian.PutUint32(raw[crcAt:], crc32.Checksum(raw[afterCRC:], castagnoli)+uint32(words["badcrc"]))
	return raw[:len(raw)-int(words["cut"])], nil
}

// describeBatches describes the header and the content of each batch, without the producer id.
func describeBatches(raw []byte) string {
	var parts []string
	for len(raw) > 0 {
		var batch kmsg.RecordBatch
		if batch.ReadFrom(raw) != nil {
			parts = append(parts, fmt.Sprintf("{%d bytes of a batch}", len(raw)))
			break
		}
		size := int(batch.Length) + afterLength
		times := fmt.Sprintf("%d-%d", batch.FirstTimestamp, batch.MaxTimestamp)
		if batch.Attributes&controlBit != 0 || bytes.Contains(batch.Records, []byte("__dlq.errors.")) {
			times = "of the broker"
		}
		parts = append(parts, fmt.Sprintf(
			"{at %d+%d, %d records %08x, attributes %#x, time %s, epochs %d and %d, sequence %d, valid %t}",
			batch.FirstOffset, batch.LastOffsetDelta, batch.NumRecords, crc32.Checksum(batch.Records, castagnoli),
			batch.Attributes, times, batch.PartitionLeaderEpoch, batch.ProducerEpoch, batch.FirstSequence,
			crc32.Checksum(raw[afterCRC:size], castagnoli) == uint32(batch.CRC)))
		raw = raw[size:]
	}
	return cmp.Or(strings.Join(parts, " "), "no batches")
}
