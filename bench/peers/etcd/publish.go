// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"sync"

	"margay.dev/cluster/load"
)

// publisher puts with one goroutine per message in flight, because a put blocks until its response.
type publisher struct {
	conn    *connection
	release func() // closes conn, unless others share it
	done    load.Done
	keys    []string
	n       int
	puts    chan put
	ended   sync.WaitGroup
}

type put struct {
	key, value string
	at         int64
}

func (s *system) Publisher(ctx context.Context, i int, done load.Done) (load.Publisher, error) {
	c, release, err := s.connectClient(ctx, i)
	if err != nil {
		return nil, err
	}
	p := &publisher{conn: c, release: release, done: done, keys: make([]string, keys)}
	for k := range p.keys {
		p.keys[k] = fmt.Sprintf("%s%d/%d", s.prefix, i, k)
	}
	if s.spec.InFlight == 1 {
		return p, nil
	}
	p.puts = make(chan put)
	for range s.spec.InFlight {
		p.ended.Go(func() {
			for job := range p.puts {
				p.put(job)
			}
		})
	}
	return p, nil
}

func (p *publisher) Publish(ctx context.Context, msg []byte, at int64) error {
	job := put{key: p.keys[p.n%keys], value: string(msg), at: at}
	p.n++
	if p.puts == nil {
		p.put(job)
		return nil
	}
	select {
	case p.puts <- job:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// put waits only while the connection is up. By default the client would wait for the server to
// return.
func (p *publisher) put(job put) {
	_, err := p.conn.Put(p.conn.alive, job.key, job.value)
	p.done(job.at, 1, err)
}

func (p *publisher) Close() error {
	p.release()
	if p.puts != nil {
		close(p.puts)
		p.ended.Wait()
	}
	return nil
}
