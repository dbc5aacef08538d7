// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strconv"

	"github.com/redis/rueidis"

	"margay.dev/cluster/load"
)

// kv is the keys below one prefix, with SET and GET.
type kv struct{ *system }

var errNoWatch = errors.New("redis has no watch that reports every value")

// Watch is refused, because keyspace notifications have no values and are not kept for slow
// readers.
func (kv) Watch(context.Context, load.Watcher) (io.Closer, error) { return nil, errNoWatch }

func (s kv) String() string {
	if s.spec.Workload == load.Get {
		return "redis " + s.version + ", GET"
	}
	return "redis " + s.version + ", SET"
}

// Close removes the keys in batches.
func (s kv) Close() error {
	if s.shared != nil {
		s.shared.Close()
	}
	if s.keep {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeWithin)
	defer cancel()
	c, err := connect(ctx, s.addr)
	if err != nil {
		return err
	}
	const atOnce = 1000
	for from := 0; from < s.spec.Keys && err == nil; from += atOnce {
		args := []string{"UNLINK"}
		for i := from; i < min(from+atOnce, s.spec.Keys); i++ {
			args = append(args, s.key+load.Key(i, s.spec.KeySize))
		}
		_, err = c.do(args...)
	}
	return errors.Join(err, c.Close())
}

func (s kv) Putter(ctx context.Context, _ int, done load.Done) (load.Putter, error) {
	return s.commands(ctx, done, wholeSet, s.spec.Size)
}

func (s kv) Getter(ctx context.Context, _ int, done load.Done) (load.Getter, error) {
	if s.shared != nil {
		return s.rueidisGetter(done), nil
	}
	return s.commands(ctx, done, s.wholeGet, s.spec.Size)
}

func (c *commands) Put(_ context.Context, key string, value []byte, at int64) error {
	if err := c.add(at); err != nil {
		return err
	}
	c.buf = c.appendKey(append(c.buf, "*3\r\n$3\r\nSET\r\n$"...), key)
	c.buf = strconv.AppendInt(append(c.buf, '$'), int64(len(value)), 10)
	c.buf = append(append(append(c.buf, "\r\n"...), value...), "\r\n"...)
	return c.send(at)
}

func (c *commands) Get(_ context.Context, key string, at int64) error {
	if err := c.add(at); err != nil {
		return err
	}
	c.buf = c.appendKey(append(c.buf, "*2\r\n$3\r\nGET\r\n$"...), key)
	return c.send(at)
}

// appendKey appends the part of a key's encoding after the $. It does not allocate.
func (c *commands) appendKey(b []byte, key string) []byte {
	b = append(strconv.AppendInt(b, int64(len(c.prefix)+len(key)), 10), "\r\n"...)
	return append(append(append(b, c.prefix...), key...), "\r\n"...)
}

// wholeSet parses the response to a SET at the start of b. It returns its length, or 0 if it is
// incomplete, and the server's error if it is one.
func wholeSet(b []byte) (n int, failed, err error) {
	end := bytes.IndexByte(b, '\n')
	switch {
	case end < 0:
		return 0, nil, nil
	case b[0] == '-':
		return end + 1, serverError(bytes.TrimRight(b[1:end], "\r")), nil
	case string(b[:end+1]) != "+OK\r\n":
		return 0, nil, errProtocol
	}
	return end + 1, nil, nil
}

// wholeGet is like wholeSet for a GET, whose response must be a value of the run.
func (s kv) wholeGet(b []byte) (n int, failed, err error) {
	end := bytes.IndexByte(b, '\n')
	if end < 0 {
		return 0, nil, nil
	}
	line := bytes.TrimRight(b[min(1, end):end], "\r")
	if b[0] == '-' {
		return end + 1, serverError(line), nil
	}
	size, ok := number(line)
	switch {
	case b[0] != '$' || !ok || size > s.spec.Size:
		return 0, nil, errProtocol
	case size < 0:
		return end + 1, load.ValueError("a key", 0, s.spec.Size), nil
	}
	if n = end + 1 + size + len("\r\n"); n > len(b) {
		return 0, nil, nil
	}
	if size != s.spec.Size {
		failed = load.ValueError("a key", size, s.spec.Size)
	}
	return n, failed, nil
}

// The ways to get.
const (
	viaPipeline = "pipeline" // this program's own client
	viaRueidis  = "rueidis"  // blocking calls, which rueidis pipelines
)

// rueidisClient returns the client that all getters share. It uses one connection.
func (s *system) rueidisClient() (rueidis.Client, error) {
	return rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{"server"}, ForceSingleClient: true, PipelineMultiplex: -1, AlwaysPipelining: true,
		DisableCache: true, DisableRetry: true,
		DialCtxFn: func(ctx context.Context, _ string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return dial(ctx, s.addr)
		},
	})
}

// rueidisGetter makes one blocking call per get, as an application would. The calls end on a response,
// or when rueidis finds the connection dead.
func (s kv) rueidisGetter(done load.Done) load.Getter {
	return load.NewCalls(s.spec.InFlight, done, func() {}, func(key string, _ []byte) error {
		value, err := s.shared.Do(context.Background(), s.shared.B().Get().Key(s.key+key).Build()).AsBytes()
		if err == nil && len(value) != s.spec.Size {
			err = load.ValueError(key, len(value), s.spec.Size)
		}
		return err
	})
}
