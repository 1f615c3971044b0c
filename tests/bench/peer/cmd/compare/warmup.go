// Loads Kafka until its JIT compiler has little left to do.

package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

// A JVM is warm when its compiler has taken less than warmPercent of its CPU time for a whole warmPeriod.
const (
	warmPercent = 5
	warmPeriod  = 10 * time.Second
)

// warmUp repeats a load until the JVMs are warm, or until the limit.
func warmUp(title, pids string, limitSeconds float64, load func()) {
	start := time.Now()
	limit := time.Duration(limitSeconds * float64(time.Second))
	shares := repeatUntilWarm(limit, func() map[string]string { return threadStats(pids) }, load)
	outcome := "not warm"
	if shares[len(shares)-1] < warmPercent {
		outcome = "warm"
	}
	fmt.Fprintf(os.Stderr, "%s: Kafka is %s after %.0f s; its JIT compiler took %.0f %% of its CPU time\n",
		title, outcome, time.Since(start).Seconds(), shares)
}

// repeatUntilWarm runs the load at least once, and returns the compiler's share in each period.
func repeatUntilWarm(limit time.Duration, threads func() map[string]string, load func()) (shares []float64) {
	start := time.Now()
	for periodStart, before := start, threads(); ; {
		load()
		isOver := time.Since(start) >= limit
		if !isOver && time.Since(periodStart) < warmPeriod {
			continue
		}
		after := threads()
		share := compilerPercent(before, after)
		shares = append(shares, share)
		if isOver || share < warmPercent {
			return shares
		}
		periodStart, before = time.Now(), after
	}
}

// warmUpSeconds grows with the nodes, because their compilers share the cores.
func (k setup) warmUpSeconds() float64 { return *jitSeconds * float64(k.nodes) }

// warmUpSetup has the code compiled that all cases share. That takes minutes, so the repeated load writes few bytes.
func (s *side) warmUpSetup(k setup) {
	load := func(args string) { s.bench(append(strings.Fields(args), "--topic", k.topic(), "--rf", k.rf())...) }
	// The compiler discards its work when it meets a new kind of request, so the other kinds come first.
	once := []string{"produce --linger-ms 5 --acks 1 --seconds 5", "consume"}
	repeated := "produce --tasks 16 --acks all --seconds 10"
	if k == standalone {
		// Its cases of catching up send too few Fetch requests to get that code compiled.
		repeated = "roundtrip --tasks 16 --acks all --seconds 10"
	}
	if k.applications {
		common := fmt.Sprintf("%s --partitions %d --groups 2 --seconds 10", application, warmUpPartitions)
		once, repeated = []string{common}, common+" --rate 2000 --sessions=false"
	}
	for _, args := range once {
		load(args)
	}
	warmUp(k.name, s.pids, k.warmUpSeconds(), func() { load(repeated) })
	if k.steady {
		s.deleteTopic(steadyTopic)
	}
	s.sync()
}

// warmUpCase has the rest compiled. Its limit is lower, because a flood writes gigabytes in a minute.
func (s *side) warmUpCase(c scenario) {
	limit := c.setup.warmUpSeconds() / 6
	if c.setup.volumes > 0 {
		limit /= 2 // Their images are in memory.
	}
	c.seconds = min(*seconds, max(limit, warmPeriod.Seconds()))
	warmUp(c.title(), s.pids, limit, func() { s.run(c) })
}

// warmUpWithCommand is -warm-pids, for the benchmarks that have their own brokers and loads.
func warmUpWithCommand(command []string) {
	if len(command) == 0 {
		fail("-warm-pids needs a command")
	}
	warmUp(strings.Join(command, " "), *warmPids, *jitSeconds, func() {
		_, err := output(exec.CommandContext(running, command[0], command[1:]...))
		check(err)
	})
}
