// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/quic-go/quic-go"

	"margay.dev/wire/code"
)

// quicAlertBase is added to a TLS alert to give its QUIC error code (RFC 9001, section 4.8).
const quicAlertBase = 0x100

// ErrPeerClosed is wrapped by the error of a connection that the peer closed normally, with code 0
// or [code.Closed].
var ErrPeerClosed = errors.New("the peer has closed the connection")

// ErrPathNarrowed is wrapped by the error of a QUIC connection that either side closed because the path
// MTU has fallen. Its text is the reason that is sent to the peer, so it must not change.
var ErrPathNarrowed = errors.New("large packets are being dropped; the path MTU may have fallen")

// ErrBusy is wrapped by the error of a dial that a QUIC listener has refused, because it is at a limit
// or is closing.
var ErrBusy = errors.New("the server admits no connection at present")

// retryTooMany is the suggested retry delay after a listener refuses a connection at its limit.
const retryTooMany = time.Second

// convert turns an error of the transport into a *code.Error, keeping io.EOF.
func convert(op string, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	if e, ok := errors.AsType[*code.Error](err); ok {
		return e
	}
	if e, ok := errors.AsType[*quic.StreamError](err); ok {
		return laneError(op, code.Code(e.ErrorCode), e.Remote)
	}
	if e, ok := errors.AsType[*quic.ApplicationError](err); ok {
		return closeError(op, code.Code(e.ErrorCode), e.Remote, e.ErrorMessage)
	}
	if e, ok := errors.AsType[*quic.TransportError](err); ok {
		if e.ErrorCode == quic.ConnectionRefused {
			err = fmt.Errorf("%w: %w", ErrBusy, err)
		}
		return code.New(transportCode(e), "%s: %w", op, err)
	}
	return code.New(otherCode(err), "%s: %w", op, err)
}

// laneError returns the error of a lane that either side ended with code c.
func laneError(op string, c code.Code, remote bool) error {
	if !remote {
		return code.New(code.Closed, "%s: the lane is closed", op)
	}
	if c == 0 {
		return code.New(code.Closed, "%s: the peer has closed the lane", op)
	}
	return code.New(c, "%s: the peer has reset the lane", op)
}

// closeError returns the error of a connection that either side closed with code c.
func closeError(op string, c code.Code, remote bool, msg string) error {
	switch {
	case c == code.Unavailable && msg == ErrPathNarrowed.Error():
		return code.New(c, "%s: %w", op, ErrPathNarrowed)
	case c == 0 && remote:
		return code.New(code.Unavailable, "%s: %w", op, ErrPeerClosed)
	case remote && c == code.Closed:
		return code.New(code.Closed, "%s: %w: %s", op, ErrPeerClosed, msg)
	case c == 0:
		return code.New(code.Closed, "%s: the connection is closed", op)
	case remote:
		err := code.New(c, "%s: the peer has closed the connection: %s", op, msg)
		if err.Code == code.TooMany {
			return err.Retry(retryTooMany) // a close message cannot carry a retry delay
		}
		return err
	default:
		return code.New(c, "%s: %s", op, msg)
	}
}

func transportCode(e *quic.TransportError) code.Code {
	switch {
	case e.ErrorCode == quic.ConnectionRefused:
		return code.Unavailable // at a limit, or shutting down
	case e.ErrorCode == quicAlertBase+alertNoApplicationProtocol:
		return code.Unsupported
	case e.ErrorCode.IsCryptoError():
		return code.Unauthenticated // one side rejected the other's certificate
	default:
		return code.Protocol
	}
}

func otherCode(err error) code.Code {
	if c := tlsCode(err); c != 0 {
		return c
	}
	var (
		idle      *quic.IdleTimeoutError
		handshake *quic.HandshakeTimeoutError
		reset     *quic.StatelessResetError
		version   *quic.VersionNegotiationError
	)
	switch {
	case errors.As(err, &idle), errors.As(err, &handshake), errors.As(err, &reset):
		return code.Unavailable // the peer is gone, applies nothing new, and may return
	case errors.As(err, &version):
		return code.Unsupported
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return code.Timeout
	case errors.Is(err, context.Canceled):
		return code.Cancelled
	case errors.Is(err, quic.ErrStreamClosed), errors.Is(err, quic.ErrTransportClosed),
		errors.Is(err, quic.ErrServerClosed), errors.Is(err, net.ErrClosed):
		return code.Closed
	case brokenPath(err):
		return code.Unavailable
	}
	return code.Internal
}

// atLaneLimit explains why opening a lane waited until its context ended.
func atLaneLimit(err error) error {
	return fmt.Errorf("the connection has reached the server's limits.lanes_per_connection: %w", err)
}

func openError(err error) error {
	e := code.From(convert("open lane", err))
	if e.Class == code.ClassUnknown {
		e.Class = code.ClassRefused // there is no lane, so nothing was applied on it
	}
	return e
}
