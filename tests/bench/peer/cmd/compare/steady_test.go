package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestASegmentOfADeletedTopicIsFoundInBothLayouts(t *testing.T) {
	for file, isFound := range map[string]bool{
		"wal/steady/0/00000000000000000000.log":             true,
		"wal/steady/3~1.deleted/00000000000000000000.log":   true,
		"steady-7.1f2e-delete/00000000000000000000.log":     true,
		"wal/steady/0/partition.json":                       false,
		"wal/__meta/1.log":                                  false,
		"__consumer_offsets-0/00000000000000000000.log":     false,
		"wal/steadying/0/00000000000000000000.log":          false,
		"steady-0/00000000000000000000.log.deleted":         true,
		"wal/other/0/00000000000000000000.log.steady-other": false,
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o644); err != nil {
			t.Fatal(err)
		}
		if found, err := findSegment([]string{t.TempDir(), dir}, "steady"); err != nil || (found == path) != isFound {
			t.Errorf("%s: %q, %v", file, found, err)
		}
	}
}

func TestEachGoalRefersToACaseThatExists(t *testing.T) {
	for _, c := range matrix {
		for _, g := range c.goals {
			if g.againstCase != "" && !slices.ContainsFunc(matrix, func(it scenario) bool { return it.title() == g.againstCase }) {
				t.Errorf("%s: %s", c.title(), g.againstCase)
			}
		}
	}
}

func TestAGoalCanCompareTwoMetrics(t *testing.T) {
	few, many := newRow("few"), newRow("many")
	few.addRun(tested, result{Latency: percentiles{P99: 10, P999: 100}})
	many.addRun(tested, result{Latency: percentiles{P99: 15, P999: 50}})
	g := goal{metric: p999, againstCase: "few", againstMetric: p99, atMost: 4}
	if measured, met := g.judge("many", []*row{few, many}); measured != "**5.000**" || met != "**no**" {
		t.Error(measured, met)
	}
}
