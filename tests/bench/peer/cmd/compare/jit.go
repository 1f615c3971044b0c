// The share of a JVM's CPU time that its JIT compiler takes. While that is high, Kafka is slower than it will be.

package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// threadStats returns the stat file of each thread of the processes, by its path.
func threadStats(pids string) map[string]string {
	stats := map[string]string{}
	for pid := range strings.SplitSeq(pids, ",") {
		paths, err := filepath.Glob(filepath.Join("/proc", pid, "task", "*", "stat"))
		check(err)
		for _, path := range paths {
			// Threads end meanwhile.
			if stat, err := os.ReadFile(path); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH) {
				check(err)
				stats[path] = string(stat)
			}
		}
	}
	return stats
}

// compilerPercent compares two results of threadStats. It leaves out the threads that have ended between them.
func compilerPercent(before, after map[string]string) float64 {
	var compiler, all float64
	for path, stat := range after {
		seconds, _ := parseStat(stat)
		if earlier, ok := before[path]; ok {
			spent, _ := parseStat(earlier)
			seconds -= spent
		}
		all += seconds
		// Linux keeps 15 bytes of names such as "C2 CompilerThread0".
		if strings.Contains(stat, " CompilerThre)") {
			compiler += seconds
		}
	}
	return quotient(100*compiler, all)
}
