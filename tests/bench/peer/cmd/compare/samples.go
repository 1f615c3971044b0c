// Writes the figures of each round for `make figures`. See "Samples" in tests/bench/README.md.

package main

import (
	"encoding/json"
	"fmt"
	"os"
)

type sample struct {
	Case   string  `json:"case"`
	Metric metric  `json:"metric"`
	Side   string  `json:"side"`
	Value  float64 `json:"value"`
}

var sampleSides = map[role]string{kafka: "kafka", baseline: "baseline", tested: "chronik"}

// samples returns each side's values in the order of the rounds. A metric that a round lacks is left out altogether.
func (r *row) samples() (samples []sample, err error) {
	for side, name := range sampleSides {
		if r.errors[side] > 0 {
			return nil, fmt.Errorf("%s: %d records failed on the side %s", r.title, r.errors[side], side)
		}
		for _, m := range r.metrics {
			if values := r.values[m][side]; isComplete(values) {
				for _, value := range values {
					samples = append(samples, sample{r.title, m, name, value})
				}
			}
		}
	}
	return samples, nil
}

// report prints the row, and appends its samples to the file that SAMPLES names, if it is set.
func report(r *row) {
	fmt.Print(r)
	if path := os.Getenv("SAMPLES"); path != "" {
		samples, err := r.samples()
		check(err)
		for _, s := range samples {
			appendJSON(path, s)
		}
	}
}

func appendJSON(path string, value any) {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	check(err)
	check(json.NewEncoder(f).Encode(value))
	check(f.Close())
}
