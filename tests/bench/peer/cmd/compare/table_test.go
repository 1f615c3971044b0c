package main

import (
	"slices"
	"testing"
)

func TestTheIntervalOfTheMedianNarrowsWithMoreRounds(t *testing.T) {
	// The ranks are those of the tables of the sign test.
	for rounds, rank := range map[int]float64{2: 1, 7: 1, 8: 2, 11: 3, 20: 6} {
		var values []float64
		for i := range rounds {
			values = append(values, float64(rounds-i))
		}
		if low, high := medianInterval(values); low != rank || high != float64(rounds)+1-rank {
			t.Errorf("%d rounds: %v to %v", rounds, low, high)
		}
	}
}

func TestARatioPairsTheRunsOfARound(t *testing.T) {
	if got := ratio([]float64{11, 220, 3000}, []float64{10, 200, 3000}); got != "**1.100** (1.00 to 1.10)" {
		t.Error(got)
	}
}

func TestARunIsChargedWithWhatIsWrittenAfterItButNotWithAWarmUp(t *testing.T) {
	const mb = 1000 * bulkBytes
	r := newRow("flood")
	r.addDeviceFigures(tested, []result{
		{Records: 1000, Seconds: 1, syncSeconds: 1, writtenBefore: mb},
		{Records: 1000, Seconds: 1, writtenAtTurn: 3 * mb, writtenBefore: 9 * mb},
	}, 12*mb)
	if got := r.values[amplification][tested]; !slices.Equal(got, []float64{2, 3}) {
		t.Error(got)
	}
	if got := r.values[deviceRate][tested]; !slices.Equal(got, []float64{0.512, 1.024}) {
		t.Error(got)
	}
}

func TestAGoalIsOnlyMetIfAllItsFiguresWereMeasured(t *testing.T) {
	one, two := newRow("one"), newRow("two")
	one.add(tested, rate, 50)
	two.add(tested, rate, 100)
	two.add(baseline, rate, 80)
	for g, want := range map[goal]string{
		{metric: rate, atLeast: 100}:                     "yes",
		{metric: rate, atMost: 99}:                       "**no**",
		{metric: rate, against: baseline, atLeast: 1.2}:  "yes",
		{metric: rate, against: baseline, atLeast: 1.3}:  "**no**",
		{metric: rate, againstCase: "one", atLeast: 1.8}: "yes",
		{metric: rate, against: kafka, atMost: 2}:        "not measured",
		{metric: rate, againstCase: "other", atMost: 2}:  "not measured",
		{metric: p99, atMost: 2}:                         "not measured",
	} {
		if _, got := g.judge("two", []*row{one, two}); got != want {
			t.Errorf("%v: %s", g, got)
		}
	}
}

func TestSamplesLeaveOutWhatWasNotMeasuredAndRefuseFailedRecords(t *testing.T) {
	r := newRow("consume")
	r.addRun(tested, result{MsgsPerS: 7})
	r.addRun(tested, result{MsgsPerS: 5})
	r.addRun(baseline, result{MsgsPerS: 3})
	r.addRun(baseline, result{})
	want := []sample{{"consume", rate, "chronik", 7}, {"consume", rate, "chronik", 5}}
	if got, err := r.samples(); err != nil || !slices.Equal(got, want) {
		t.Error(got, err)
	}
	r.addRun(kafka, result{MsgsPerS: 9, Errors: 1})
	if got, err := r.samples(); err == nil {
		t.Error(got)
	}
}

func TestZeroIsAValue(t *testing.T) {
	r := newRow("idle")
	r.add(tested, "idle CPU %", 0)
	r.add(tested, "idle CPU %", 0)
	if got, err := r.samples(); err != nil || len(got) != 2 {
		t.Error(got, err)
	}
	if got := cell([]float64{0, 0}); got != "0.00" {
		t.Error(got)
	}
}
