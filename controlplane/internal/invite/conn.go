// SPDX-License-Identifier: Apache-2.0

package invite

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
)

const (
	dialTimeout = 3 * time.Second
	maxReceived = 2 << 20 // on one connection
)

// Conn is a connection to a control port from a node without a certificate. Unlike an [http.Client], it
// never sends a request on another connection than the one that was authenticated.
type Conn struct {
	Header http.Header // sent with each request

	address string
	tls     *tls.Conn
	reader  *bufio.Reader
}

// Dial connects to a control port until ctx ends. verify takes the place of the usual check of the
// certificate. If it is nil, the caller must authenticate the server in another way.
func Dial(ctx context.Context, address string, verify func(tls.ConnectionState) error) (*Conn, error) {
	return Network(nil).dial(ctx, address, verify)
}

// Network opens TCP connections. Nil stands for the operating system's network.
type Network func(ctx context.Context, network, address string) (net.Conn, error)

func (n Network) dialTLS(ctx context.Context, address string, trust *tls.Config) (*tls.Conn, error) {
	if n == nil {
		return netdial.Dialer{Timeout: dialTimeout}.DialTLS(ctx, address, trust)
	}
	raw, err := n(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, trust)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return conn, nil
}

func (n Network) dial(ctx context.Context, address string, verify func(tls.ConnectionState) error) (*Conn, error) {
	// VerifyConnection runs before the handshake completes.
	trust := &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, VerifyConnection: verify, CurvePreferences: netdial.Curves()}
	conn, err := n.dialTLS(ctx, address, trust)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // the outcome is known by then
	return &Conn{Header: http.Header{}, address: address, tls: conn, reader: bufio.NewReader(io.LimitReader(conn, maxReceived))}, nil
}

// State returns the result of the handshake.
func (c *Conn) State() *tls.ConnectionState { return new(c.tls.ConnectionState()) }

// LocalIP returns the address by which this host reaches the server.
func (c *Conn) LocalIP() string {
	ip, _, _ := net.SplitHostPort(c.tls.LocalAddr().String()) // the address of a socket is well formed
	return ip
}

// Post sends in as JSON, and decodes the response into out.
func (c *Conn) Post(ctx context.Context, path string, in, out any) (http.Header, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+c.address+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = c.Header
	res, err := c.roundTrip(req)
	if err != nil && ctx.Err() != nil { // that has closed the connection
		return nil, errors.New("no response in time")
	} else if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	reply := json.NewDecoder(res.Body)
	if res.StatusCode == http.StatusOK {
		return res.Header, reply.Decode(out)
	}
	var p control.ProblemDocument
	if reply.Decode(&p) != nil {
		return nil, errors.New(res.Status)
	}
	return nil, p.Err()
}

func (c *Conn) roundTrip(req *http.Request) (*http.Response, error) {
	if err := req.Write(c.tls); err != nil {
		return nil, err
	}
	return http.ReadResponse(c.reader, req)
}

// Join asks the member to admit a node.
func (c *Conn) Join(ctx context.Context, r Request) (w Welcome, err error) {
	r.Formats = control.SupportedFormats(0)
	_, err = c.Post(ctx, Path, r, &w)
	// The member's own remedy, which is to upgrade this node to an earlier release, would mislead.
	if errors.Is(err, code.EarlierFormat) {
		return w, code.New(code.PermissionDenied, "%w", control.EarlierFormatError("its members have refused this node"))
	}
	return w, err
}
