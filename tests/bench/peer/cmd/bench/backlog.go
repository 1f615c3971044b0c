// Keeps a flood from leaving its consumers behind. Otherwise the broker would spend CPU time on records that don't count,
// and a short run would count a few huge fetches, or none.

package main

import (
	"context"
	"time"
)

// backlog has an element for each record that is sent, and that one consumer has yet to read.
type backlog chan struct{}

// add waits for room, a signal or the end of the load. It returns false if the consumer reads nothing for too long.
func (b backlog) add(stop context.Context, end time.Time) bool {
	select {
	case b <- struct{}{}:
		return true
	default: // Only a wait pays for timers.
	}
	select {
	case b <- struct{}{}:
	case <-stop.Done():
	case <-time.After(time.Until(end)):
	case <-time.After(patience):
		return false
	}
	return true
}

// remove never waits, because a consumer may also read duplicates and others' records, or have no backlog.
func (b backlog) remove() {
	select {
	case <-b:
	default:
	}
}
