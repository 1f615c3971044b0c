// Keeps a flood from leaving its consumers behind. Otherwise the broker would spend CPU time on records that don't count,
// and a short run would count a few huge fetches, or none.

package main

import "time"

// backlog has an element for each record that is sent, and that one consumer has yet to read.
type backlog chan struct{}

// add waits for room, and returns false if the consumer reads nothing for too long.
func (b backlog) add() bool {
	select {
	case b <- struct{}{}:
		return true
	default: // Only a wait pays for a timer.
	}
	select {
	case b <- struct{}{}:
		return true
	case <-time.After(patience):
		return false
	}
}

// remove never waits, because a consumer may also read duplicates and others' records, or have no backlog.
func (b backlog) remove() {
	select {
	case <-b:
	default:
	}
}
