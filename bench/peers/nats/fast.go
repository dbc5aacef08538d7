// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"margay.dev/bench/peers/peer"
	"margay.dev/cluster/load"
)

// Operations of fast ingest, as the reply subject carries them.
const (
	fastStart = 0
	fastAdd   = 1
	fastEnd   = 3 // ends the batch, with no message
)

// fastPublisher implements JetStream's fast ingest: one endless batch, whose messages the server
// stores on arrival and acknowledges in groups. The library (jetstreamext) reports an
// acknowledgement only when the next message is added, so a full window would never reopen. The
// bytes on the wire are the same.
type fastPublisher struct {
	nc      *nats.Conn
	subject string
	inbox   string
	flow    int // messages per acknowledgement
	under   *peer.UnderWay
	stop    chan struct{}
	ended   sync.WaitGroup

	// mu is held while a message is sent, so that the end of a batch cannot overtake it.
	mu    sync.Mutex
	batch int    // its number
	sent  uint64 // messages of this batch
	reply []byte // this batch's reply subject, without the sequence

	acked uint64 // in the batch being acknowledged; owned by the goroutine that reads responses
}

// tail is how long an incomplete group waits for more messages. The batch is then ended, which is
// the only way to get that group acknowledged, and the next message starts a new one. This happens
// at the end of a run.
const tail = 5 * time.Millisecond

func (s *system) newFast(_ context.Context, done load.Done) (*fastPublisher, error) {
	p := &fastPublisher{
		subject: s.place,
		// Use four acknowledgements per window, so that the server has messages while one is in
		// flight. Its limit is 500.
		flow:  min(max(1, s.spec.InFlight/4), 500),
		under: peer.NewUnderWay(s.spec.InFlight, done),
		stop:  make(chan struct{}),
	}
	var err error
	if p.nc, err = s.dial(nats.ClosedHandler(func(*nats.Conn) { p.under.Fail(errClosed) })); err != nil {
		return nil, err
	}
	p.inbox = p.nc.NewInbox()
	if _, err := p.nc.Subscribe(p.inbox+".>", p.onResponse); err != nil {
		p.nc.Close()
		return nil, fmt.Errorf("subscribe to answers: %w", err)
	}
	p.ended.Go(p.watchTheTail)
	return p, nil
}

func (p *fastPublisher) Publish(_ context.Context, msg []byte, at int64) error {
	if err := p.under.Add(at); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	op := fastAdd
	if p.sent == 0 {
		op = fastStart
		p.batch++
		// Repeat the inbox's last token, because the server identifies a batch by that token alone.
		_, id, _ := strings.Cut(p.inbox, ".")
		p.reply = fmt.Appendf(make([]byte, 0, 128), "%s.%s-%d.%d.fail.", p.inbox, id, p.batch, p.flow)
	}
	p.sent++
	if err := p.nc.PublishRequest(p.subject, p.replyTo(p.sent, op), msg); err != nil {
		p.under.Fail(err) // the batch now has a gap, so no later message would be stored
	}
	return nil
}

// replyTo is called with mu held.
func (p *fastPublisher) replyTo(sequence uint64, op int) string {
	b := strconv.AppendUint(p.reply, sequence, 10) // append to the batch's common prefix
	b = append(b, '.', byte('0'+op))
	return string(append(b, ".$FI"...))
}

// onResponse handles an acknowledgement of part of a batch, or of all of an ended one. Responses
// arrive in the order of batches. Any other response means that a message was not stored.
func (p *fastPublisher) onResponse(m *nats.Msg) {
	var a struct {
		Type   string `json:"type"` // "ack", or empty at the end of a batch
		Seq    uint64 `json:"seq"`
		Stream string `json:"stream"`
		Count  uint64 `json:"count"`
	}
	err := json.Unmarshal(m.Data, &a)
	switch {
	case err == nil && a.Type == "ack" && a.Seq >= p.acked:
		p.under.Tell(int(a.Seq-p.acked), nil)
		p.acked = a.Seq
	case err == nil && a.Type == "" && a.Stream != "" && a.Count >= p.acked:
		p.under.Tell(int(a.Count-p.acked), nil)
		p.acked = 0
	default:
		p.under.Fail(fmt.Errorf("fast ingest: answer %q", m.Data))
	}
}

func (p *fastPublisher) watchTheTail() {
	tick := time.NewTicker(tail)
	defer tick.Stop()
	var batch int
	var sent uint64
	for {
		select {
		case <-p.stop:
			return
		case <-tick.C:
		}
		p.mu.Lock()
		still := batch == p.batch && sent == p.sent
		batch, sent = p.batch, p.sent
		if n := p.under.Len(); still && sent > 0 && n > 0 && n < p.flow {
			if err := p.nc.PublishRequest(p.subject, p.replyTo(sent+1, fastEnd), nil); err != nil {
				p.under.Fail(err)
			}
			p.sent = 0
		}
		p.mu.Unlock()
	}
}

func (p *fastPublisher) Close() error {
	close(p.stop)
	p.ended.Wait()
	p.nc.Close()
	p.under.Fail(errClosed)
	return nil
}
