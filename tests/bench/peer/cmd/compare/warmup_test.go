package main

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAWarmUpEndsAfterAQuietPeriodOrAtItsLimit(t *testing.T) {
	for name, c := range map[string]struct {
		limit    time.Duration
		percents []int // of the compiler, in loads of half a period
		want     []float64
	}{
		"one quiet load is too short": {time.Hour, []int{60, 40, 0, 20, 4, 2}, []float64{50, 10, 3}},
		"never warm":                  {warmPeriod * 3 / 2, []int{60, 40, 30}, []float64{50, 30}},
		"no time":                     {0, []int{60}, []float64{60}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var loads, compiler int
			threads := func() map[string]string {
				return map[string]string{
					"c2": stat("C2 CompilerThre", 100*compiler, 0), "io": stat("data-plane", 100*(100*loads-compiler), 0),
				}
			}
			shares := repeatUntilWarm(c.limit, threads, func() {
				time.Sleep(warmPeriod / 2) // Simulated time.
				compiler += c.percents[loads]
				loads++
			})
			if !slices.Equal(shares, c.want) {
				t.Errorf("%s: got %v, want %v", name, shares, c.want)
			}
		})
	}
}
