package main

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A client knows a stopped node twice, as a seed and from the metadata. Before 1.22.5, franz-go gave up the search for a
// coordinator when it drew both in a row, which failed the transaction and with it the soak test.
func TestTheSearchForACoordinatorGoesOnAfterRefusedConnections(t *testing.T) {
	const retries = 10
	var attempts atomic.Int32
	refuse := func(context.Context, string, string) (net.Conn, error) {
		attempts.Add(1)
		return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	client := connect(nil, kgo.SeedBrokers("127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"), kgo.Dialer(refuse),
		kgo.RequestRetries(retries), kgo.RetryBackoffFn(func(int) time.Duration { return 0 }), kgo.DisableClientMetrics())
	defer client.Close()
	_, err := client.Request(t.Context(), &kmsg.EndTxnRequest{TransactionalID: "copy"})
	if attempts.Load() <= retries {
		t.Errorf("the client gave up after %d attempts: %v", attempts.Load(), err)
	}
}
