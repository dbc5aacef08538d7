// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"net/http/pprof"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/wire/control"
)

// profileWithin bounds a profile and the writing of its response.
const profileWithin = 5 * time.Minute

// The sampling rates of the block profile, in nanoseconds blocked per event, and of the mutex
// profile, in contentions per event. Both are cheap at these rates, and cost nothing until a
// profile is requested.
const (
	blockRate = 10_000
	mutexRate = 10
)

// The samplers belong to the process, whichever port a request arrives at.
var blocking, contention sampling

// sampling turns on a sampler of the whole process while its profile is taken. It admits one request
// at a time.
type sampling struct{ busy sync.Mutex }

// during serves a profile whose sampler is on only for the request. Without a seconds parameter the
// profile would be empty.
func (s *sampling) during(turn func(on bool)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("seconds") == "" {
			http.Error(w, "the seconds parameter is required", http.StatusBadRequest)
			return
		}
		if !s.busy.TryLock() {
			http.Error(w, "a profile of this kind is already running", http.StatusConflict)
			return
		}
		defer s.busy.Unlock()
		turn(true)
		defer turn(false)
		pprof.Index(w, r)
	}
}

// AddProfiles serves net/http/pprof. It requires the right to manage the node, because a profile
// reveals the data that passes through it.
func AddProfiles(mux *http.ServeMux, g *Guard) {
	handle := func(path string, h http.HandlerFunc) {
		mux.Handle("GET "+path, g.Operators(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			// The server's write deadline is too short for a response that follows a minute of
			// profiling.
			_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(profileWithin)) // else the server's holds
			h(w, r)
		})))
	}
	handle("/debug/pprof/", pprof.Index)
	handle("/debug/pprof/block", blocking.during(func(on bool) {
		rate := 0
		if on {
			rate = blockRate
		}
		runtime.SetBlockProfileRate(rate)
	}))
	handle("/debug/pprof/mutex", contention.during(func(on bool) {
		rate := 0
		if on {
			rate = mutexRate
		}
		runtime.SetMutexProfileFraction(rate)
	}))
	handle("/debug/pprof/cmdline", commandLine)
	handle("/debug/pprof/profile", pprof.Profile)
	handle("/debug/pprof/symbol", pprof.Symbol)
	handle("/debug/pprof/trace", pprof.Trace)
}

// commandLine is [pprof.Cmdline] without an invitation, which grants more than an operator has.
func commandLine(w http.ResponseWriter, _ *http.Request) {
	args := slices.Clone(os.Args)
	for i, arg := range args {
		if before, _, found := strings.Cut(arg, control.InvitationPrefix); found {
			args[i] = before + control.InvitationPrefix + "..."
		}
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write([]byte(strings.Join(args, "\x00"))) // the caller has gone
}
