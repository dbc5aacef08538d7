// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"maps"
	"strings"
	"sync"
	"time"

	"margay.dev/client"
)

// item is a stored record or cache entry, with the gateway's field names.
type item struct {
	Shard  uint32 `json:"shard"`
	Offset uint64 `json:"offset"`
	Key    string `json:"key"`
	Value  string `json:"value"`
}

func stored(rec client.Record, ack client.Ack) item {
	return item{ack.Shard, ack.Offset, string(rec.Key), string(rec.Value)}
}

// topic splits a key of the form device/ID/KIND[/...]. For other keys, it returns empty strings.
func (it item) topic() (id, kind string) {
	if levels := strings.Split(it.Key, "/"); len(levels) >= 3 {
		return levels[1], levels[2]
	}
	return "", ""
}

// responses is what the brokers have acknowledged or refused.
type responses struct {
	readings, commands []item
	lastReading        map[string]time.Time // by device
	slowest            time.Duration        // the longest wait for a reading's acknowledgement
	refusals           int
}

// ledger collects responses outside the cluster, for the audit. It is safe for concurrent use.
type ledger struct {
	mu  sync.Mutex
	all responses
	err error
}

func (l *ledger) addReading(it item, sent time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all.lastReading == nil {
		l.all.lastReading = map[string]time.Time{}
	}
	id, _ := it.topic()
	l.all.lastReading[id] = sent
	l.all.readings = append(l.all.readings, it)
	l.all.slowest = max(l.all.slowest, time.Since(sent))
}

func (l *ledger) addCommand(it item) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all.commands = append(l.all.commands, it)
}

func (l *ledger) addRefusal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all.refusals++
}

func (l *ledger) snapshot() responses {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.all // the slices are append-only, so they can be shared
	r.lastReading = maps.Clone(r.lastReading)
	return r
}

// fail records the first error that stopped a device.
func (l *ledger) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = cmp.Or(l.err, err)
}

func (l *ledger) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}
