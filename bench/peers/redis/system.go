// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"margay.dev/cluster/load"
)

// field is the one field of each entry.
const field = "v"

// closeWithin bounds the cleanup on the server after a run.
const closeWithin = time.Minute

// system is one stream of one server.
type system struct {
	addr    string
	spec    load.Spec
	key     string
	keep    bool
	version string
	shared  rueidis.Client // nil unless gets use it
}

func drive(fs *flag.FlagSet) func(context.Context, string, load.Spec) (load.System, error) {
	place := fs.String("place", "", "stream, or prefix of keys, to use and to keep (default: one for the run, removed after it)")
	via := fs.String("via", viaPipeline, "how to get: pipeline, or rueidis with one connection for all clients")
	return func(ctx context.Context, addr string, spec load.Spec) (load.System, error) {
		if *via != viaPipeline && (*via != viaRueidis || spec.Workload != load.Get) {
			return nil, fmt.Errorf("-via %q: want pipeline or, to get, rueidis", *via)
		}
		s := &system{addr: addr, spec: spec, key: *place, keep: *place != ""}
		if s.key == "" {
			s.key = fmt.Sprintf("load-%d", time.Now().UnixNano())
		}
		info, err := s.ask(ctx, "INFO", "server")
		if err != nil {
			return nil, err
		}
		_, after, _ := strings.Cut(info.text, "redis_version:")
		s.version, _, _ = strings.Cut(after, "\r\n")
		if *via == viaRueidis {
			if s.shared, err = s.rueidisClient(); err != nil {
				return nil, err
			}
		}
		if spec.Workload.HasKeys() {
			s.key += "/"
			return load.Keyed(kv{s}), nil
		}
		return s, nil
	}
}

// ask sends one command over a new connection.
func (s *system) ask(ctx context.Context, args ...string) (value, error) {
	c, err := connect(ctx, s.addr)
	if err != nil {
		return value{}, err
	}
	v, err := c.do(args...)
	return v, errors.Join(err, c.Close())
}

func (s *system) String() string {
	if s.spec.Workload == load.Sub || s.spec.Workload == load.Fanout {
		return "redis " + s.version + ", XREAD"
	}
	return "redis " + s.version + ", XADD"
}

func (s *system) Close() error {
	if s.keep {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeWithin)
	defer cancel()
	_, err := s.ask(ctx, "UNLINK", s.key)
	return err
}

func (s *system) Publisher(ctx context.Context, _ int, done load.Done) (load.Publisher, error) {
	c, err := s.commands(ctx, done, parseAddResponse, maxIDSize)
	if err != nil {
		return nil, err
	}
	start := appendCommand(nil, "XADD", s.key, "*", field, "")
	start = start[:len(start)-len("$0\r\n\r\n")]
	return &adder{commands: c, start: fmt.Appendf(start, "$%d\r\n", s.spec.Size)}, nil
}

// adder publishes with XADD.
type adder struct {
	*commands
	start []byte // the encoded command, up to the message
}

func (a *adder) Publish(_ context.Context, msg []byte, at int64) error {
	if err := a.add(at); err != nil {
		return err
	}
	a.buf = append(a.buf, a.start...)
	a.buf = append(a.buf, msg...)
	a.buf = append(a.buf, '\r', '\n')
	return a.send(at)
}

// Subscribe reads the stream over its own connection and ignores sub.Connection, because a blocking
// read occupies its connection.
func (s *system) Subscribe(ctx context.Context, sub load.Subscription) (io.Closer, error) {
	from := "0-0"
	if !sub.Replay {
		last, err := s.ask(ctx, "XREVRANGE", s.key, "+", "-", "COUNT", "1")
		if err != nil {
			return nil, err
		}
		if len(last.list) > 0 && len(last.list[0].list) > 0 {
			from = last.list[0].list[0].text
		}
	}
	c, err := connect(ctx, s.addr)
	if err != nil {
		return nil, err
	}
	r := &reader{conn: c, key: s.key, last: []byte(from), each: sub.Each, count: max(100, 256<<10/s.spec.Size)}
	r.ended.Go(func() {
		if err := r.run(); !r.closed.Load() {
			sub.Fail(err)
		}
	})
	return r, nil
}

// reader reads a stream with XREAD.
type reader struct {
	*conn
	key    string
	count  int
	each   func([]byte)
	last   []byte // id of the last entry
	buf    []byte
	closed atomic.Bool
	ended  sync.WaitGroup
}

func (r *reader) Close() error {
	if r.closed.Swap(true) {
		return nil
	}
	err := r.conn.Close()
	r.ended.Wait()
	return err
}

// run reads until the connection ends.
func (r *reader) run() error {
	for {
		command := appendCommand(r.buf[:0], "XREAD", "COUNT", strconv.Itoa(r.count), "BLOCK", "1000", "STREAMS", r.key, string(r.last))
		r.buf = command
		if _, err := r.nc.Write(command); err != nil {
			return err
		}
		if err := r.entries(); err != nil {
			return err
		}
	}
}

// entries reads a response: a list of one stream, with its key and its entries. Each entry is an id
// and a list of one field and its value. A timeout returns a null.
func (r *reader) entries() error {
	streams, err := r.list()
	if err != nil || streams < 0 {
		return err
	}
	if _, err = r.list(); err != nil {
		return err
	}
	if _, err = r.text(nil); err != nil {
		return err
	}
	n, err := r.list()
	for range n {
		if err != nil {
			return err
		}
		err = r.entry()
	}
	return err
}

func (r *reader) entry() (err error) {
	if _, err = r.list(); err != nil {
		return err
	}
	if r.last, err = r.text(r.last); err != nil {
		return err
	}
	if _, err = r.list(); err != nil {
		return err
	}
	if r.buf, err = r.text(r.buf); err != nil {
		return err
	}
	if r.buf, err = r.text(r.buf); err != nil {
		return err
	}
	r.each(r.buf)
	return nil
}

// list reads the length of a list.
func (r *reader) list() (int, error) {
	kind, n, _, err := r.head()
	if err == nil && kind != '*' {
		err = errProtocol
	}
	return n, err
}

// text reads a string into b.
func (r *reader) text(b []byte) ([]byte, error) {
	kind, n, _, err := r.head()
	if err != nil {
		return b, err
	}
	if kind != '$' || n < 0 {
		return b, errProtocol
	}
	if cap(b) < n {
		b = make([]byte, n)
	}
	b = b[:n]
	return b, r.bulk(b)
}
