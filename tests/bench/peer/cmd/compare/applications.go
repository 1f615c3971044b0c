// The cases with many producers, and consumer groups that follow them.

package main

import (
	"fmt"
	"slices"
)

var (
	applications           = setup{name: "applications on 1 node", nodes: 1, applications: true}
	applicationsWithTLS    = setup{name: "applications with TLS", nodes: 1, applications: true, tls: true}
	replicatedApplications = setup{name: "applications on 3 nodes", nodes: 3, applications: true}
)

// application has a small window, so that a flood of 20 clients fits into the memory and has small batches.
const application = "roundtrip --producers 20 --linger-ms 1 --acks all --size 1024 --keyed --window 1000"

// shape is the load of a case.
type shape struct {
	partitions int
	rate       int // records/s; 0: a flood
	groups     int
	sessions   bool
	oldData    bool
}

var applicationCases = slices.Concat(
	casesOf(applications,
		shape{partitions: 100, rate: 2000, groups: 1, sessions: true},
		shape{partitions: 100, rate: 2000, groups: 1},
		shape{partitions: 100, rate: 2000, groups: 4},
		shape{partitions: 100, rate: 8000, groups: 1},
		shape{partitions: 100, rate: 2000, groups: 1, sessions: true, oldData: true},
		shape{partitions: 100, groups: 1},
		shape{partitions: 100, groups: 4, sessions: true},
		shape{partitions: 1000, rate: 2000, groups: 1},
		shape{partitions: 1000, rate: 2000, groups: 4, sessions: true},
		shape{partitions: 1000, groups: 1, sessions: true},
	),
	casesOf(applicationsWithTLS, shape{partitions: 100, rate: 2000, groups: 1, sessions: true}),
	casesOf(replicatedApplications,
		shape{partitions: 100, rate: 2000, groups: 1},
		shape{partitions: 100, rate: 2000, groups: 4, sessions: true},
		shape{partitions: 100, groups: 1},
		shape{partitions: 1000, rate: 2000, groups: 1, sessions: true},
		shape{partitions: 1000, groups: 1, sessions: true},
	),
)

func applicationTopic(partitions int) string { return fmt.Sprint("partitions-", partitions) }

// casesOf returns a case for each shape, after those that create its topics. Cases with as many partitions share a
// topic, so that no run pays for the first writes to them.
func casesOf(k setup, shapes ...shape) (cases []scenario) {
	for _, s := range shapes {
		topic := applicationTopic(s.partitions)
		if !slices.ContainsFunc(cases, func(c scenario) bool { return c.topic == topic }) {
			args := firstAppend(s.partitions)
			cases = append(cases, scenario{name: "first append", setup: k, topic: topic, once: true, args: args})
		}
		c := scenario{
			name: s.String(), setup: k, topic: topic, besideKafka: true, goals: s.goals(),
			args: fmt.Sprintf("%s --rate %d --groups %d --sessions=%t", application, s.rate, s.groups, s.sessions) + timed,
		}
		if s.oldData {
			c.history, c.evict = "history", true
			cases = append(cases, scenario{name: "fill", setup: k, topic: c.history, once: true, args: bulk + " --count 300000"})
		}
		cases = append(cases, c)
	}
	return cases
}

func (s shape) String() string {
	load, groups := "flood", "1 group"
	if s.rate > 0 {
		load = fmt.Sprint(s.rate, "/s")
	}
	if s.groups > 1 {
		groups = fmt.Sprint(s.groups, " groups")
	}
	name := fmt.Sprintf("%s, %d partitions, %s", load, s.partitions, groups)
	if !s.sessions {
		name += ", no sessions"
	}
	if s.oldData {
		name += ", old data"
	}
	return name
}

func (s shape) goals() []goal {
	goals := []goal{{metric: perCPU, against: kafka, atLeast: 3}, {metric: cpu, against: baseline, atMost: 0.6}}
	if s.rate == 0 {
		return append(goals, goal{metric: rate, against: kafka, atLeast: 1.5})
	}
	return append(goals, goal{metric: consumerP99, against: kafka, atMost: 1})
}

// firstAppend is the load that creates a topic and writes to each of its partitions.
func firstAppend(partitions int) string {
	return fmt.Sprintf("produce --spread --partitions %d --count %d", partitions, 4*partitions)
}
