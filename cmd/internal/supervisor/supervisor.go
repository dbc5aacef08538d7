// SPDX-License-Identifier: Apache-2.0

// Package supervisor keeps a local cluster running between `margay cluster` commands. One process
// owns the cluster's processes and takes requests on a loopback port, so no command ever signals a
// process id that it read from a file. The port and a secret are in the cluster's directory.
package supervisor

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"margay.dev/cluster/local"
	"margay.dev/cmd/internal/exit"
	"margay.dev/storage/vfs"
	"margay.dev/wire/wait"
)

// Names in a cluster's directory. The lock file also marks the directory as a cluster's.
const (
	lockName     = "margay-cluster.lock"
	endpointName = "supervisor.json"
)

// ownName matches the files that a cluster creates. No others are ever deleted.
var ownName = regexp.MustCompile(`^((b|cp)\d+(\.log|\.faults|\.config)?|gateway\.log|certs|context\.yaml|supervisor\.json)$`)

type endpoint struct{ URL, Secret string }

// Request is an action on a running cluster.
type Request struct {
	Action      string
	Names       []string
	Link        local.Link    // for "link"
	LookupDelay time.Duration // for "slow-lookups"
	Disk        local.Disk    // for "disk"
	ClockOffset time.Duration // for "clock"
}

type response struct {
	Processes []local.Process
	Error     string
	Exit      int
}

// claim locks dir and deletes the remains of an earlier cluster. It refuses a directory that is in
// use for something else.
func claim(dir string) (io.Closer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, exit.Misuse("--dir: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(dir, lockName)); err != nil && len(entries) > 0 {
		return nil, &exit.Error{
			Err: fmt.Errorf("%s is not empty and holds no local cluster", dir), Code: exit.Refused,
			Do: "choose a new directory with --dir",
		}
	}
	lock, err := vfs.OS().Lock(filepath.Join(dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, &exit.Error{
			Err: fmt.Errorf("a cluster is already running in %s: %w", dir, err), Code: exit.Refused,
			Do: "stop it with `margay cluster down`, or choose another directory with --dir",
		}
	} else if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if ownName.MatchString(e.Name()) {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return nil, errors.Join(err, lock.Close())
			}
		}
	}
	return lock, nil
}

// Run starts a cluster in cfg.Dir, calls ready, and serves requests until ctx ends or [Down] is
// called. It then kills the cluster's processes. Their files stay.
func Run(ctx context.Context, cfg local.Config, ready func() error) (err error) {
	lock, err := claim(cfg.Dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	c, err := local.Up(ctx, cfg)
	if err != nil {
		return &exit.Error{Err: err, Code: exit.Refused, Data: "no cluster is running", Do: "see the logs in " + cfg.Dir}
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	ctx, down := context.WithCancel(ctx)
	h := &handler{cluster: c, secret: rand.Text(), down: down}
	server := &http.Server{Handler: h, ReadTimeout: 10 * time.Second, BaseContext: func(net.Listener) context.Context { return ctx }}
	go server.Serve(listener) //nolint:errcheck // returns when the server is shut down
	defer func() {
		down() // cancels the requests in flight
		err = errors.Join(err, server.Shutdown(context.WithoutCancel(ctx)))
	}()
	file := filepath.Join(cfg.Dir, endpointName)
	text, _ := json.Marshal(endpoint{"http://" + listener.Addr().String(), h.secret}) // two strings
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return err
	}
	for err = ready(); err == nil && ctx.Err() == nil; {
		if wait.Sleep(ctx, time.Second) {
			_, err = os.Stat(file) // without it, no command could ever end the cluster
		}
	}
	return errors.Join(err, os.RemoveAll(file))
}

type handler struct {
	cluster *local.Cluster
	secret  string
	down    func()
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var req Request
	if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+h.secret)) != 1 ||
		json.NewDecoder(io.LimitReader(r.Body, 1<<20)).Decode(&req) != nil {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	var res response
	if err := h.perform(r.Context(), req); errors.Is(err, local.ErrNoProcess) {
		res.Error, res.Exit = err.Error(), exit.NotThere
	} else if err != nil {
		res.Error, res.Exit = err.Error(), exit.Refused
	}
	res.Processes = h.cluster.Processes()
	_ = json.NewEncoder(w).Encode(res) // fails only if the command has gone
}

func (h *handler) perform(ctx context.Context, req Request) error {
	c := h.cluster
	onProcesses := map[string]func(context.Context, ...string) error{
		"kill": c.Kill, "stop": c.Stop, "start": c.Start, "freeze": c.Freeze, "resume": c.Resume, "wipe": c.Wipe,
	}
	onLinks := map[string]func(string, ...string) error{"partition": c.Partition, "drop": c.Drop}
	switch action := req.Action; {
	case onProcesses[action] != nil:
		return onProcesses[action](ctx, req.Names...)
	case onLinks[action] != nil && len(req.Names) > 1:
		return onLinks[action](req.Names[0], req.Names[1:]...)
	case action == "link" && len(req.Names) > 1:
		return c.SetLink(req.Link, req.Names[0], req.Names[1:]...)
	case action == "silence":
		return c.Silence(req.Names...)
	case action == "slow-lookups":
		return c.SlowLookups(req.LookupDelay, req.Names...)
	case action == "disk":
		return c.SetDisk(req.Disk, req.Names...)
	case action == "clock":
		return c.SetClock(req.ClockOffset, req.Names...)
	case action == "lose-packets":
		for _, name := range req.Names {
			if err := c.LosePackets(name); err != nil {
				return err
			}
		}
	case action == "add":
		_, err := c.Add(ctx)
		return err
	case action == "failover":
		return c.FailOver(ctx)
	case action == "heal":
		return errors.Join(c.Heal(), c.SetDisk(local.DiskHealthy, c.Brokers()...), c.SetClock(0, c.Brokers()...))
	case action == "down":
		h.down()
	case action != "status":
		return fmt.Errorf("unknown action %q", action)
	}
	return nil
}
