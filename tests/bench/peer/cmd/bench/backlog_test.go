package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAFloodWaitsForItsSlowestConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop, cancel := context.WithCancel(t.Context())
		fast, slow := &reader{backlog: make(backlog, 3)}, &reader{backlog: make(backlog, 3)}
		l := &load{o: &options{}, stop: stop, end: time.Now().Add(time.Hour), backlogs: []backlog{fast.backlog, slow.backlog}}
		record, sent := &kgo.Record{Value: newPayload(64)}, 0
		go func() {
			for l.more(l.waitForConsumers()) {
				sent++
				fast.take(record, time.Now())
			}
		}()
		expect := func(want int) {
			t.Helper()
			if synctest.Wait(); sent != want {
				t.Errorf("%d records are sent, want %d", sent, want)
			}
		}
		expect(3)
		slow.take(record, time.Now())
		expect(4)
		(&writer{load: l}).done(record, errors.New("no consumer will read it"))
		expect(5)
		cancel() // The test fails if the flood still waits after this.
	})
}

func TestTheWaitForAStalledConsumerEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		full, end := make(backlog), time.Now().Add(patience+time.Second)
		if full.add(t.Context(), end) {
			t.Error("a long stall must be reported")
		}
		if !full.add(t.Context(), end) || !time.Now().Equal(end) {
			t.Error("the wait must end with the load")
		}
	})
}
