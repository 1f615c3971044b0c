// Work that competes with a steady load for the volumes, from the start of a run to its end.

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

const (
	// oldTopic is filled before each run, and deleted after it.
	oldTopic   = "old"
	oldRecords = 500_000
)

// background is work on the old topic.
type background struct {
	name string
	// Flags of the load that creates and fills the topic.
	fill string
	// Commands of the load generator, which are repeated in turn.
	steps []string
	// Whether the topic leaves the page cache before each repetition.
	evicts bool
}

var (
	diskRead = background{name: "a read from the disk", steps: []string{"consume"}, evicts: true}
	catchUp  = background{
		name: "a catch-up", fill: "--replicas 1", evicts: true,
		steps: []string{"reassign --replicas 1,2", "reassign --replicas 1"},
	}
	// A trickle of records overwrites keys in all segments, so each pass rewrites the whole topic.
	compaction = background{
		name: "a compaction",
		fill: fmt.Sprintf("--keyed --keys %d --config cleanup.policy=compact --config segment.ms=1000 "+
			"--config min.cleanable.dirty.ratio=0", oldRecords),
		steps: []string{fmt.Sprintf("produce --keyed --keys %d --rate 50 --seconds 10", oldRecords)},
	}
)

// besideBackground compares a steady case with and without the work.
func besideBackground(alone scenario, b background) scenario {
	c := alone
	c.name, c.background = alone.name+", beside "+b.name, &b
	c.goals = []goal{
		{metric: p99, againstCase: alone.title(), atMost: 3},
		{metric: unusedBandwidth, againstCase: alone.title(), atMost: 0.5},
	}
	return c
}

func (s *side) fillOldTopic(b background) {
	s.bench(strings.Fields(fmt.Sprintf("%s --topic %s --count %d %s", bulk, oldTopic, oldRecords, b.fill))...)
}

// benchBeside is like bench, and repeats the work meanwhile.
func (s *side) benchBeside(b background, args ...string) []byte {
	loading, endLoad := context.WithCancel(running)
	defer endLoad()
	var line []byte
	var loadErr error
	go func() {
		line, loadErr = s.tryBench(running, args...)
		endLoad()
	}()
	for loading.Err() == nil {
		if b.evicts {
			check(forEachSegment(slices.Concat(s.dataDirs...), oldTopic, evictFile))
		}
		for _, step := range b.steps {
			if _, err := s.tryBench(loading, append(strings.Fields(step), "--topic", oldTopic)...); loading.Err() == nil {
				check(err)
			}
		}
	}
	failIfInterrupted()
	check(loadErr)
	return line
}
