// SPDX-License-Identifier: Apache-2.0

// Package frontend describes the routes that a program adds to a node's HTTP port, such as the gateway.
// [Following] replaces them when the cluster's CAs change.
package frontend

import (
	"bytes"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/client"
)

// Frontend has the fields of [margay.dev/node.Frontend], which documents them.
type Frontend struct {
	Handler     http.Handler
	Connections int
	Close       func()
}

// Backend has the fields of [margay.dev/node.Backend], which documents them.
type Backend struct {
	API          http.Handler
	BareAPI      http.Handler // API without the node's middleware, as a separate control plane has it; for tests
	Broker, HTTP string
	CA           []byte
	ServerName   string
	Transport    client.Option
	Sockets      int
	Registerer   prometheus.Registerer

	SchemaRegistry string
}

// Following replaces a [Frontend] whenever the CAs change, because its [Backend] has fixed ones.
// The callers of the old one see what they would in a restart of the node.
type Following struct {
	current atomic.Pointer[Frontend]

	mu      sync.Mutex
	create  func(Backend) (Frontend, error) // nil unless the frontend is open
	ca      func() []byte                   // returns the current CAs as PEM
	backend Backend                         // the argument with which the current frontend was created
	metrics *revocableRegisterer
}

// Open creates the first frontend, and returns one that stands for it and its successors.
func (f *Following) Open(b Backend, create func(Backend) (Frontend, error), ca func() []byte) (Frontend, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.metrics = &revocableRegisterer{Registerer: b.Registerer}
	b.Registerer = f.metrics
	b.CA = ca() // read under the lock, so that no refresh is missed
	first, err := create(b)
	if err != nil {
		return Frontend{}, err
	}
	f.create = create
	f.ca = ca
	f.backend = b
	f.current.Store(&first)
	return Frontend{Handler: f, Connections: first.Connections, Close: f.close}, nil
}

func (f *Following) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.current.Load().Handler.ServeHTTP(w, r)
}

// Refresh replaces the frontend if the CAs have changed.
func (f *Following) Refresh() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.create == nil {
		return nil
	}
	b := f.backend
	b.CA = f.ca()
	if bytes.Equal(b.CA, f.backend.CA) {
		return nil
	}
	f.metrics.unregisterAll()
	next, err := f.create(b)
	if err != nil {
		return err
	}
	f.backend = b
	f.current.Swap(&next).Close()
	return nil
}

func (f *Following) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.create = nil
	f.current.Load().Close()
}

// revocableRegisterer remembers its collectors, so that a frontend's successor can register the same names.
type revocableRegisterer struct {
	prometheus.Registerer

	mu         sync.Mutex
	collectors []prometheus.Collector
}

func (r *revocableRegisterer) Register(c prometheus.Collector) error {
	if err := r.Registerer.Register(c); err != nil {
		return err
	}
	r.remember(c)
	return nil
}

func (r *revocableRegisterer) MustRegister(all ...prometheus.Collector) {
	r.Registerer.MustRegister(all...)
	r.remember(all...)
}

func (r *revocableRegisterer) remember(all ...prometheus.Collector) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.collectors = append(r.collectors, all...)
}

func (r *revocableRegisterer) unregisterAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.collectors {
		r.Unregister(c)
	}
	r.collectors = nil
}
