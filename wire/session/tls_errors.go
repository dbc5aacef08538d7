// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"reflect"
	"slices"

	"margay.dev/wire/code"
)

var (
	// errCutOff means that TCP ended without a TLS close_notify. The peer died, or an intermediary
	// tried to truncate the lane. Only close_notify counts as a clean end.
	errCutOff = errors.New("the TCP connection closed unexpectedly")
	// errStandstill means that a write made no progress for too long.
	errStandstill = errors.New("the peer has stopped reading")
	// errGivenUp means that the local side ended this direction.
	errGivenUp = errors.New("cancelled locally")
)

// These TLS alerts have the numbers of RFC 8446, section 6. Those from alertBadCertificate to
// alertAccessDenied refuse a certificate or its holder, apart from 47 (illegal_parameter).
const (
	alertBadCertificate        = 42
	alertAccessDenied          = 49
	alertProtocolVersion       = 70
	alertCertificateRequired   = 116
	alertNoApplicationProtocol = 120
)

// tlsCode returns the code for a TLS error, or 0 for any other error.
func tlsCode(err error) code.Code {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return code.Unauthenticated
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return code.Protocol // the peer does not speak TLS
	}
	alert, ok := alertOf(err)
	switch {
	case !ok:
		return 0
	case alert == alertNoApplicationProtocol, alert == alertProtocolVersion:
		return code.Unsupported
	case alertBadCertificate <= alert && alert <= alertAccessDenied, alert == alertCertificateRequired:
		return code.Unauthenticated
	}
	return code.Protocol
}

// alertOf returns the TLS alert that the peer sent. It uses reflection because crypto/tls does not
// export the alert type for TCP connections.
func alertOf(err error) (uint64, bool) {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "remote error" {
		return 0, false
	}
	v := reflect.ValueOf(op.Err)
	if v.Kind() != reflect.Uint8 {
		return 0, false
	}
	return v.Uint(), true
}

// brokenPath reports whether the network or the peer's host ended or refused a TCP connection.
func brokenPath(err error) bool {
	is := func(known error) bool { return errors.Is(err, known) }
	return is(errCutOff) || is(io.ErrUnexpectedEOF) || slices.ContainsFunc(networkErrors, is)
}
