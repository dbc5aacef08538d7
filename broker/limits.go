// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"errors"
	"fmt"
	"time"

	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/accounting/memory"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// Limits bounds the resources that clients can use. A zero field takes the default in its comment.
// Size limits are announced to clients in the hello.
type Limits struct {
	Connections           int           // in total; 10,000
	ConnectionsPerAddress int           // from one IP address; no limit of its own
	Subscriptions         int           // per connection; 4,096
	InFlight              int64         // bytes of unacknowledged publishes in total; 128 MiB
	InFlightConnection    int64         // the same per connection; 64 MiB
	AuthTimeout           time.Duration // from connecting to a valid token; 10 s

	Frame   int          // bytes of a frame's body, from 64 KiB to 16 MiB; 16 MiB
	Records batch.Limits // limits of a batch and its records; those of package batch
}

// Defaults of Limits.
const (
	DefaultConnections        = ingress.DefaultConnections
	DefaultSubscriptions      = ingress.DefaultSubscriptions
	DefaultInFlight           = ingress.DefaultInFlight
	DefaultInFlightConnection = ingress.DefaultInFlightConnection
	DefaultAuthTimeout        = ingress.DefaultAuthTimeout
)

// Validate reports every fault.
func (l Limits) Validate() error {
	var errs []error
	fault := func(format string, args ...any) { errs = append(errs, fmt.Errorf("limits: "+format, args...)) }
	for _, f := range []struct {
		name string
		v    int64
	}{
		{"Connections", int64(l.Connections)},
		{"ConnectionsPerAddress", int64(l.ConnectionsPerAddress)},
		{"Subscriptions", int64(l.Subscriptions)},
		{"InFlight", l.InFlight},
		{"InFlightConnection", l.InFlightConnection},
		{"AuthTimeout", int64(l.AuthTimeout)},
		{"Frame", int64(l.Frame)},
		{"Records.Batch", int64(l.Records.Batch)},
		{"Records.Record", int64(l.Records.Record)},
		{"Records.Key", int64(l.Records.Key)},
		{"Records.Headers", int64(l.Records.Headers)},
		{"Records.HeaderBytes", int64(l.Records.HeaderBytes)},
		{"Records.Records", int64(l.Records.Records)},
	} {
		if f.v < 0 {
			fault("%s %d is below 0", f.name, f.v)
		}
	}
	is := l.WithDefaults()
	atMost := func(name string, v, most int64, what string) {
		if v > most {
			fault("%s %d is above %d, %s", name, v, most, what)
		}
	}
	atMost("ConnectionsPerAddress", int64(is.ConnectionsPerAddress), int64(is.Connections), "the total connection limit")
	atMost("InFlightConnection", is.InFlightConnection, is.InFlight, "the total in-flight limit")
	atMost("Frame", int64(is.Frame), wire.MaxFrame, "the protocol's maximum")
	if is.Frame < wire.MaxFrameBeforeAuth {
		fault("Frame %d is below %d, the size that a client may send before it authenticates", is.Frame, wire.MaxFrameBeforeAuth)
	}
	atMost("Records.Batch", int64(is.Records.Batch), int64(min(batch.MaxBatch, is.Frame-wire.PublishHead)), "the capacity of a frame")
	atMost("Records.Record", int64(is.Records.Record), int64(is.Records.Batch), "the batch")
	atMost("Records.Key", int64(is.Records.Key), batch.MaxKey, "the protocol's maximum")
	atMost("Records.HeaderBytes", int64(is.Records.HeaderBytes), int64(is.Records.Record), "the record")
	atMost("Records.Headers", int64(is.Records.Headers), maxHeaders, "the protocol's maximum")
	return errors.Join(errs...)
}

const maxHeaders = 1<<16 - 1

// WithDefaults fills in unset fields. A smaller frame or batch limit also lowers the defaults for
// its contents.
func (l Limits) WithDefaults() Limits {
	def := func(v *int64, d int64) {
		if *v <= 0 {
			*v = d
		}
	}
	defInt := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	defInt(&l.Connections, DefaultConnections)
	defInt(&l.Subscriptions, DefaultSubscriptions)
	def(&l.InFlight, DefaultInFlight)
	def(&l.InFlightConnection, min(DefaultInFlightConnection, l.InFlight))
	defInt(&l.Frame, wire.MaxFrame)
	r := &l.Records
	defInt(&r.Batch, min(batch.MaxBatch, max(l.Frame-wire.PublishHead, 0)))
	defInt(&r.Record, min(batch.MaxRecord, r.Batch))
	defInt(&r.HeaderBytes, min(batch.MaxHeaderBytes, r.Record))
	*r = r.Effective()
	if l.AuthTimeout <= 0 {
		l.AuthTimeout = DefaultAuthTimeout
	}
	return l
}

// applyLimits is no method of [Limits], because each package that holds those would then reach the whole broker,
// and compile its generic types again.
func applyLimits(l Limits, c *ingress.Config) {
	l = l.WithDefaults()
	c.MaxConnections, c.MaxPerAddress, c.MaxSubscriptions = l.Connections, l.ConnectionsPerAddress, l.Subscriptions
	c.InFlightBroker, c.InFlightConnection = l.InFlight, l.InFlightConnection
	c.AuthTimeout = l.AuthTimeout
	c.MaxFrame, c.Batch = l.Frame, l.Records
}

// HoldSocket counts a client's connection to another port of the process, such as that for HTTP, towards
// [Config.MemoryLimit]. The caller must call release when the connection ends. If mayKeep is false, the
// broker is refusing new connections for lack of memory, and this one should end as soon as it can.
func (b *Broker) HoldSocket() (release func(), mayKeep bool) {
	mayKeep = b.memory.AdmitConnection() == nil
	b.memory.Hold(memory.SocketBytes)
	return func() { b.memory.Hold(-memory.SocketBytes) }, mayKeep
}

// Refusal returns the limit that keeps new clients from connecting, or "".
func (b *Broker) Refusal() string { return b.ingress.Refusal() }
