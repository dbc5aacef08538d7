// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// WatchTime is how long an instance looks for processes of an earlier version. Their brokers send a request
// to every instance twice per second, and their instances test the database once per second.
const WatchTime = 3 * time.Second

// Watch finds the running processes of a cluster that has yet to be migrated. It relies on what they do, and
// not on a stored lease, so a process stops counting as soon as it ends. The zero value is ready for use.
type Watch struct {
	broker  atomic.Pointer[string] // name of a broker of an earlier version that has sent a request
	looking atomic.Bool
}

// Looking reports whether [Watch.CheckAlone] is waiting for evidence. It is safe for concurrent use.
func (w *Watch) Looking() bool { return w.looking.Load() }

// Observe examines a request that the instance cannot serve yet. It may consume the body, and is safe for
// concurrent use.
func (w *Watch) Observe(r *http.Request) {
	if r.URL.Path != brokerapi.HeartbeatPath && r.URL.Path != brokerapi.RegisterPath {
		return
	}
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 { // only a broker may keep an instance from starting
		return
	}
	var request brokerapi.Request[struct {
		Formats control.FormatRange `json:"formats"`
	}]
	if json.NewDecoder(io.LimitReader(r.Body, brokerapi.MaxBody)).Decode(&request) != nil {
		return
	}
	if request.Body.Formats.Min < control.FormatMinimum {
		w.broker.Store(&r.TLS.VerifiedChains[0][0].Subject.CommonName)
	}
}

// WriterProbe reports whether another instance tries to write to the catalog within a time. It returns early
// only if one does, or if it fails.
type WriterProbe func(ctx context.Context, within time.Duration) (found bool, err error)

// CheckAlone returns an error that wraps [control.ErrEarlierFormat] if the catalog has an earlier version, and
// a process still runs that. It writes nothing, and takes [WatchTime] if the catalog has such a version. The
// probe is nil if the backend has none.
func (w *Watch) CheckAlone(ctx context.Context, s *store.Store, probe WriterProbe) error {
	var evidence string
	// The writer may be another instance that is migrating, so one sighting proves nothing. The second
	// probe waits for that commit, and the catalog is read again after each.
	for sightings := 0; ; sightings++ {
		due, err := isDue(ctx, s)
		if err != nil || !due {
			return err
		}
		if sightings == 2 {
			return control.EarlierFormatError(evidence)
		}
		if evidence, err = w.look(ctx, probe); evidence == "" {
			return err
		}
	}
}

func isDue(ctx context.Context, s *store.Store) (due bool, err error) {
	err = s.View(ctx, func(st *store.State) error {
		due = st.Head.Version != 0 && st.Format < control.FormatMinimum
		return nil
	})
	return due, err
}

// look describes a process that was running during the call, or returns "" if it has found none.
func (w *Watch) look(ctx context.Context, probe WriterProbe) (evidence string, err error) {
	w.looking.Store(true)
	defer w.looking.Store(false)
	w.broker.Store(nil) // that broker may have stopped since
	if probe == nil {
		wait.Sleep(ctx, WatchTime)
	} else if found, err := probe(ctx, WatchTime); err != nil {
		return "", err
	} else if found {
		return "another instance is using the database", nil
	}
	if name := w.broker.Load(); name != nil {
		return "broker " + *name + " is running an earlier release", nil
	}
	return "", ctx.Err()
}
