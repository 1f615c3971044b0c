package main

import "testing"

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
