// Stops the brokers and removes the volumes, however the program ends.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
)

// running ends with a signal or a failure. A signal only cancels it, and the main goroutine fails at its next step, so
// nothing is started while the cleanup runs.
var running, cancel = context.WithCancel(context.Background())

func catchSignals() {
	running, _ = signal.NotifyContext(running, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
}

func failIfInterrupted() {
	if running.Err() != nil {
		fail("interrupted")
	}
}

// script returns a command that Ctrl-C does not reach, because it must not stop halfway.
func script(path string, args ...string) *exec.Cmd {
	cmd := exec.Command(path, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// output runs a command. If that fails, the error has what it wrote to standard error.
func output(cmd *exec.Cmd) (string, error) {
	text, err := cmd.Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = fmt.Errorf("%s: %w: %s", cmd, err, exit.Stderr)
	}
	return string(text), err
}

// undo has the steps that remove what the current setup has started.
var undo []func() error

// tearDown takes all steps of undo, the last one first, also after one has failed.
func tearDown() (err error) {
	for _, step := range slices.Backward(undo) {
		err = errors.Join(err, step())
	}
	undo = nil
	return err
}

func cleanUp() {
	cancel()
	if err := errors.Join(tearDown(), os.RemoveAll(work)); err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(2)
	}
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

func fail(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "compare: "+format+"\n", args...)
	cleanUp()
	os.Exit(2)
}
