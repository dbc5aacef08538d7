// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
)

// conn implements a few commands of the Redis protocol without allocating per message. A client
// library would use about as much CPU per XADD as the server, on the same two cores.
type conn struct {
	nc net.Conn
	r  *bufio.Reader
}

func connect(ctx context.Context, addr string) (*conn, error) {
	nc, err := dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	return &conn{nc: nc, r: bufio.NewReaderSize(nc, 64<<10)}, nil
}

func (c *conn) Close() error { return c.nc.Close() }

// appendCommand encodes a command.
func appendCommand(b []byte, args ...string) []byte {
	b = fmt.Appendf(b, "*%d\r\n", len(args))
	for _, a := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(a), a)
	}
	return b
}

// serverError is an error that Redis returned.
type serverError string

func (e serverError) Error() string { return "redis: " + string(e) }

var errProtocol = errors.New("redis: malformed reply")

// value is a response: a string or a list. A null has neither.
type value struct {
	text string
	list []value
}

// do sends a command and returns its response.
func (c *conn) do(args ...string) (value, error) {
	if _, err := c.nc.Write(appendCommand(nil, args...)); err != nil {
		return value{}, err
	}
	return c.read()
}

func (c *conn) read() (value, error) {
	kind, n, text, err := c.head()
	if err != nil {
		return value{}, err
	}
	switch kind {
	case '$':
		if n < 0 {
			return value{}, nil
		}
		b := make([]byte, n)
		err = c.bulk(b)
		return value{text: string(b)}, err
	case '*':
		v := value{list: make([]value, max(n, 0))}
		for i := range v.list {
			if v.list[i], err = c.read(); err != nil {
				return value{}, err
			}
		}
		return v, nil
	}
	return value{text: text}, nil
}

// head reads the first line of a response: its kind, and its number or text.
func (c *conn) head() (kind byte, n int, text string, err error) {
	line, err := c.r.ReadSlice('\n')
	if err != nil {
		return 0, 0, "", err
	}
	line = bytes.TrimRight(line, "\r\n")
	if len(line) == 0 {
		return 0, 0, "", errProtocol
	}
	kind, line = line[0], line[1:]
	switch kind {
	case '$', '*', ':':
		n, ok := number(line)
		if !ok {
			return 0, 0, "", errProtocol
		}
		return kind, n, "", nil
	case '+':
		return kind, 0, string(line), nil
	case '-':
		return kind, 0, "", serverError(line)
	}
	return 0, 0, "", errProtocol
}

// bulk fills b with the bytes that the first line announced.
func (c *conn) bulk(b []byte) error {
	if _, err := io.ReadFull(c.r, b); err != nil {
		return err
	}
	_, err := c.r.Discard(len("\r\n"))
	return err
}

// number is strconv.Atoi for the protocol's lengths, without allocating a string.
func number(b []byte) (n int, ok bool) {
	if len(b) > 1 && b[0] == '-' {
		n, ok = number(b[1:])
		return -n, ok
	}
	if len(b) == 0 || len(b) > 18 {
		return 0, false
	}
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int(c-'0')
	}
	return n, true
}

// maxIDSize bounds the id of an entry.
const maxIDSize = 1 << 10

// parseAddResponse parses the response to an XADD at the start of b. It returns its length, or 0 if
// it is incomplete, and the server's error if it is one.
func parseAddResponse(b []byte) (n int, failed, err error) {
	end := bytes.IndexByte(b, '\n')
	if end < 0 {
		return 0, nil, nil
	}
	line := bytes.TrimRight(b[min(1, end):end], "\r")
	switch b[0] {
	case '-':
		return end + 1, serverError(line), nil
	case '$':
		size, ok := number(line)
		if !ok || size < 0 || size > maxIDSize {
			return 0, nil, errProtocol
		}
		if n = end + 1 + size + len("\r\n"); n > len(b) {
			return 0, nil, nil
		}
		return n, nil, nil
	}
	return 0, nil, errProtocol
}
