package main

import (
	"fmt"
	"testing"
)

func stat(name string, user, system int) string {
	return fmt.Sprintf("7 (%s) S 1 1 1 0 -1 0 0 0 0 0 %d %d 0 0 20 0 9 0 1 1 1 1", name, user, system)
}

func TestTheCompilersShareCountsOnlyTheTimeBetweenTheSamples(t *testing.T) {
	before := map[string]string{
		"c2": stat("C2 CompilerThre", 9000, 0), "io": stat("data-plane) kaf", 100, 100), "ended": stat("GC", 500, 0),
	}
	after := map[string]string{
		"c2": stat("C2 CompilerThre", 9100, 0), "io": stat("data-plane) kaf", 400, 400), "new": stat("C1 CompilerThre", 50, 50),
	}
	if percent := compilerPercent(before, after); percent != 25 {
		t.Errorf("got %v %%, want 25", percent)
	}
}
