// The cases of -steady. Each run lasts a minute, so that it meets many checkpoints.

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

var (
	steadyVolume  = setup{name: "steady on a volume", nodes: 1, volumes: 1, mbPerSecond: 125, applications: true, steady: true}
	steadyFlushed = setup{
		name: "steady on a volume, fsync before ack", nodes: 1, volumes: 1, mbPerSecond: 125, applications: true,
		steady: true, fsync: true,
	}
	steadyVolumes = setup{
		name: "steady on 3 nodes with a volume each", nodes: 3, volumes: 1, mbPerSecond: 125, applications: true,
		steady: true,
	}
	steadyLocal = setup{name: "steady on the local disk", nodes: 1, applications: true, steady: true}
)

const (
	// steadyTopic is deleted after each run, because the images of the volumes are in memory.
	steadyTopic = "steady"
	steadyLoad  = "roundtrip --producers 4 --linger-ms 5 --acks all --size 1024 --keyed --groups 1"
	// On so few partitions, each segment is written in large pieces. That is the latency to aim at.
	fewPartitions = 12
	deletionLimit = 3 * time.Minute
)

var steadyCases = slices.Concat(
	flatLatencyCases(steadyVolume, 10, 100, 1000),
	flatLatencyCases(steadyVolume, 30, 100, 1000),
	flatLatencyCases(steadyVolumes, 10, 100, 1000),
	// At 10 MB/s on 1,000 partitions, three nodes with their simulated volumes and the clients can fill two cores.
	flatLatencyCases(steadyVolumes, 5, 1000),
	[]scenario{
		besideBackground(steadyCase(steadyVolume, 10, 100), compaction),
		besideBackground(steadyCase(steadyVolume, 10, 100), diskRead),
		besideBackground(steadyCase(steadyVolumes, 10, 100), catchUp),
		steadyApplications(steadyVolume, "flood", 0, goal{metric: rate, atLeast: float64(recordsPerSecond(100))}),
		steadyApplications(steadyLocal, "8000/s", 8000, goal{metric: p99, against: kafka, atMost: 1}),
		flushedCase(10, 100),
		flushedCase(30, 100),
	},
)

func recordsPerSecond(mbPerSecond int) int { return mbPerSecond * 1e6 / bulkBytes }

func steadyCase(k setup, mbPerSecond, partitions int) scenario {
	return scenario{
		name: fmt.Sprintf("%d MB/s, %d partitions", mbPerSecond, partitions), setup: k,
		partitions: partitions, mbPerSecond: mbPerSecond,
		args: fmt.Sprintf("%s --rate %d", steadyLoad, recordsPerSecond(mbPerSecond)) + timed, besideKafka: true,
		goals: []goal{{metric: p99, against: kafka, atMost: 1}, {metric: p999, against: kafka, atMost: 1}},
	}
}

// flatLatencyCases compares each number of partitions with the same load on few.
func flatLatencyCases(k setup, mbPerSecond int, partitionCounts ...int) []scenario {
	few := steadyCase(k, mbPerSecond, fewPartitions)
	cases := []scenario{few}
	for _, partitions := range partitionCounts {
		c := steadyCase(k, mbPerSecond, partitions)
		c.goals = append(c.goals,
			goal{metric: p99, againstCase: few.title(), atMost: 2},
			goal{metric: p999, againstCase: few.title(), againstMetric: p99, atMost: 4},
		)
		cases = append(cases, c)
	}
	return cases
}

// flushedCase is the comparison at equal durability.
func flushedCase(mbPerSecond, partitions int) scenario {
	c := steadyCase(steadyFlushed, mbPerSecond, partitions)
	c.repeatsForKafka = true
	return c
}

func steadyApplications(k setup, load string, recordsPerSecond int, g goal) scenario {
	return scenario{
		name: "applications, " + load, setup: k, partitions: warmUpPartitions, besideKafka: true, goals: []goal{g},
		args: fmt.Sprintf("%s --rate %d --groups 1", application, recordsPerSecond) + timed,
	}
}

// steadyBytes is what a run of a steady case adds to the images of the volumes.
func (c scenario) steadyBytes() uint64 {
	if !c.setup.steady {
		return 0
	}
	mbPerSecond := c.setup.nodes * cmp.Or(c.mbPerSecond, c.setup.mbPerSecond)
	if c.background != nil {
		mbPerSecond += c.setup.mbPerSecond
	}
	return uint64(float64(mbPerSecond) * 1e6 * (*warmup + *seconds))
}

// createSteadyTopics also appends to each partition, so that the run does not pay for the creation of its files.
func (s *side) createSteadyTopics(c scenario) {
	if c.background != nil {
		s.fillOldTopic(*c.background)
	}
	s.bench(append(strings.Fields(firstAppend(c.partitions)), "--topic", steadyTopic, "--rf", c.setup.rf())...)
	s.sync()
}

// deleteTopic returns when its files are gone, and the volumes have released their memory.
func (s *side) deleteTopic(topic string) {
	s.bench("delete", "--topic", topic)
	for deadline := time.Now().Add(deletionLimit); ; time.Sleep(200 * time.Millisecond) {
		failIfInterrupted()
		path, err := findSegment(slices.Concat(s.dataDirs...), topic)
		check(err)
		if path == "" {
			break
		}
		if time.Now().After(deadline) {
			fail("%s is still there %v after the deletion of its topic", path, deletionLimit)
		}
	}
	s.sync()
	for _, v := range s.volumes {
		v.trim()
	}
}

// findSegment returns the path of any segment of the topic, or "".
func findSegment(dataDirs []string, topic string) (found string, err error) {
	err = forEachSegment(dataDirs, topic, func(path string) error {
		found = path
		return fs.SkipAll
	})
	return found, err
}

// forEachSegment knows Chronik's layout and Kafka's.
func forEachSegment(dataDirs []string, topic string, visit func(path string) error) (err error) {
	for _, dir := range dataDirs {
		err = errors.Join(err, forEachFile(dir, func(path string) error {
			below := strings.TrimPrefix(strings.TrimPrefix(path, dir), "/wal")
			isOfTopic := strings.HasPrefix(below, "/"+topic+"/") || strings.HasPrefix(below, "/"+topic+"-")
			if isOfTopic && strings.Contains(filepath.Base(path), ".log") {
				return visit(path)
			}
			return nil
		}))
	}
	return err
}
