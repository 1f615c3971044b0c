// A connection that sends each request in exactly the version that it carries.

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// Two ways to answer that are compared like responses.
var (
	errClosed     = errors.New("connection closed")
	errNoResponse = errors.New("no response")
)

const (
	correlationID   = 7
	maxResponseSize = 100 << 20
	// silence is how long a broker must not answer a request with acks=0.
	silence = 300 * time.Millisecond
	// password is that of every user.
	password = "wire-diff"
)

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("wire-diff"))

type connection struct{ net.Conn }

func (c connection) exchange(request kmsg.Request) (kmsg.Response, error) {
	timeout := patience
	if produce, ok := request.(*kmsg.ProduceRequest); ok && produce.Acks == 0 {
		timeout = silence
	}
	frame, err := c.exchangeFrames(formatter.AppendRequest(nil, request, correlationID), timeout)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, errNoResponse
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return nil, errClosed
	case err != nil:
		return nil, err
	}
	response := request.ResponseKind()
	return response, decode(response, frame)
}

func (c connection) exchangeFrames(request []byte, timeout time.Duration) ([]byte, error) {
	if err := c.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	if _, err := c.Write(request); err != nil {
		return nil, err
	}
	var size int32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size < 4 || size > maxResponseSize {
		return nil, fmt.Errorf("a response of %d bytes", size)
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(c, frame)
	return frame, err
}

func decode(response kmsg.Response, frame []byte) error {
	if id := binary.BigEndian.Uint32(frame); id != correlationID {
		return fmt.Errorf("the correlation id is %d instead of %d", id, correlationID)
	}
	body := frame[4:]
	// The header of ApiVersions never has tagged fields.
	if response.IsFlexible() && response.Key() != kmsg.ApiVersions.Int16() {
		if len(body) == 0 || body[0] != 0 {
			return errors.New("the header of the response does not end with an empty list of tags")
		}
		body = body[1:]
	}
	if err := response.ReadFrom(body); err != nil {
		return fmt.Errorf("the response can't be decoded: %w", err)
	}
	if size := len(response.AppendTo(nil)); size != len(body) {
		return fmt.Errorf("the response has %d bytes, but its fields only %d", len(body), size)
	}
	return nil
}

// logIn authenticates with SCRAM-SHA-256.
func (c connection) logIn(user string) error {
	mechanism := scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	response, err := c.exchange(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()})
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(response.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return err
	}
	session, message, err := mechanism.Authenticate(context.Background(), "")
	for done := false; err == nil && !done; {
		if response, err = c.exchange(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: message}); err != nil {
			return err
		}
		challenge := response.(*kmsg.SASLAuthenticateResponse)
		if err := kerr.ErrorForCode(challenge.ErrorCode); err != nil {
			return err
		}
		done, message, err = session.Challenge(challenge.SASLAuthBytes)
	}
	return err
}
