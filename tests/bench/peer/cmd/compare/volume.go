// The simulated cloud volumes of tests/disk.

package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// volume is the mount point of a volume.
type volume string

// checkVolumes says why this machine can't have volumes.
func checkVolumes() error {
	if *volumeScript == "" {
		return errors.New("-volume-script is not set")
	}
	if reason, err := script(*volumeScript, "check").CombinedOutput(); err != nil {
		return fmt.Errorf("%s (%w)", strings.TrimSpace(string(reason)), err)
	}
	return checkMemory(0)
}

// checkMemory fails before the volumes' images, which are in memory, exhaust it.
func checkMemory(bytesToWrite uint64) error {
	needed := 2<<30 + bytesToWrite
	info, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return err
	}
	var kib uint64
	_, rest, _ := strings.Cut(string(info), "MemAvailable:")
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		return fmt.Errorf("MemAvailable in /proc/meminfo: %w", err)
	}
	var shm unix.Statfs_t
	if err := unix.Statfs("/dev/shm", &shm); err != nil {
		return err
	}
	if min(kib<<10, uint64(shm.Bavail)*uint64(shm.Bsize)) < needed {
		return fmt.Errorf("less than %.1f GiB of memory or /dev/shm is left for the volumes", float64(needed)/(1<<30))
	}
	return nil
}

func newVolume(path string, mbPerSecond int) volume {
	failIfInterrupted()
	undo = append(undo, func() error {
		_, err := output(script(*volumeScript, "down", path))
		return err
	})
	_, err := output(script(*volumeScript, "up", path, "--size", "16G", "--mbps", strconv.Itoa(mbPerSecond)))
	check(err)
	return volume(path)
}

// trim releases the memory that holds the blocks of deleted files.
func (v volume) trim() {
	_, err := output(script(*volumeScript, "trim", string(v)))
	check(err)
}

// count returns the bytes that the device has "read" or "written".
func (v volume) count(what string) float64 {
	text, err := output(script(*volumeScript, what, string(v)))
	check(err)
	bytes, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	check(err)
	return bytes
}
