// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"margay.dev/bench/internal/launch"
	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	standbyRecord = 1 << 10
	// statusInterval is no multiple of the standby's own intervals, which would bias the samples.
	statusInterval = 170 * time.Millisecond
	rowTimeout     = 20 * time.Minute
)

// sites is a primary with the stream "s", and its standby, for one row.
type sites struct {
	*standbyBench
	home    string
	primary *launch.Server
	api     *control.Client
	client  *client.Client // does not cross the link
	cleanup []func()
}

func (b *standbyBench) measure(ctx context.Context, row standbyRow) (_ string, err error) {
	ctx, cancel := context.WithTimeout(ctx, rowTimeout)
	defer cancel()
	s := &sites{standbyBench: b}
	if s.home, err = os.MkdirTemp(b.dir, "standby"); err != nil {
		return "", err
	}
	defer func() {
		for _, end := range slices.Backward(s.cleanup) {
			end()
		}
		err = errors.Join(err, os.RemoveAll(s.home))
	}()
	if err := s.startPrimary(ctx, row.far); err != nil {
		return "", err
	}
	return row.measure(s, ctx)
}

func (s *sites) path(name string) string { return filepath.Join(s.home, name) }

func (s *sites) command(args ...string) launch.Command {
	return launch.Command{
		Argv: slices.Concat([]string{filepath.Join(s.binaries, "margay")}, args, []string{"--output", "json"}),
		Env:  []string{"HOME=" + s.home, "XDG_CONFIG_HOME=" + s.path("config")},
	}
}

func (s *sites) start(ctx context.Context, args ...string) (*launch.Server, error) {
	server, err := launch.Start(ctx, s.command(args...))
	if err == nil {
		s.cleanup = append(s.cleanup, server.Stop)
	}
	return server, err
}

func (s *sites) startPrimary(ctx context.Context, far bool) (err error) {
	args := []string{"serve", "--data", s.path("data")}
	if far {
		args = append(args, "--listen", "0.0.0.0:7420", "--http", "0.0.0.0:7421", "--advertise", farAddress)
	}
	if s.primary, err = s.start(ctx, args...); err != nil {
		return err
	}
	k, err := control.LoadContext(s.path("data/context.yaml"))
	if err != nil {
		return err
	}
	if s.transport == "tls" {
		k.Addresses[0] = "margay+tls://" + k.Addresses[0]
	}
	if s.api, err = control.NewClient(k.Client()); err != nil {
		return err
	}
	s.cleanup = append(s.cleanup, s.api.Close)
	s.client, err = s.connect(ctx, "data")
	return errors.Join(err, control.SaveContext(s.path("primary.yaml"), k), s.create(ctx, "s", s.shards))
}

// connect connects to the node with a data directory.
func (s *sites) connect(ctx context.Context, data string) (*client.Client, error) {
	k, err := control.LoadContext(s.path(data + "/context.yaml"))
	if err != nil {
		return nil, err
	}
	c, err := client.Internal.Connect(ctx, bypass(k.Addresses[0]), client.WithContext(*k))
	if err == nil {
		s.cleanup = append(s.cleanup, c.Close)
	}
	return c, err
}

func (s *sites) create(ctx context.Context, log string, shards int) error {
	_, err := s.api.Logs(control.PresetStream).Create(ctx, control.DefaultTenant, control.DefaultNamespace, control.LogSpec{Name: log, Shards: &shards})
	return err
}

// write publishes bytes of values, at most rate per second unless that is zero.
func (s *sites) write(ctx context.Context, log string, bytes, rate int64) error {
	p, began := s.client.Publisher(log), time.Now()
	r := client.Record{Value: make([]byte, standbyRecord)}
	_, _ = rand.Read(r.Value) // it never fails
	for sent := int64(0); sent < bytes && ctx.Err() == nil; sent += standbyRecord {
		if rate > 0 && sent%(32*standbyRecord) == 0 {
			wait.Sleep(ctx, time.Duration(float64(sent)/float64(rate)*1e9)-time.Since(began))
		}
		r.Key = strconv.AppendInt(r.Key[:0], sent/standbyRecord, 36)
		p.PublishAsync(ctx, r)
	}
	return p.Flush(ctx)
}

// touch publishes enough keys to reach practically every shard.
func (s *sites) touch(ctx context.Context, log string, shards int) error {
	return s.write(ctx, log, int64(shards)*16*standbyRecord, 0)
}

// startStandby returns once the standby is current.
func (s *sites) startStandby(ctx context.Context) (*launch.Server, error) {
	began := time.Now()
	server, err := s.start(ctx, "standby", "--context", s.path("primary.yaml"), "--data", s.path("standby"))
	if err != nil {
		return nil, err
	}
	return server, s.awaitAsOf(ctx, began)
}

type standbyStatus struct {
	AsOf       time.Time `json:"as_of"`
	LagSeconds float64   `json:"lag_seconds"`
	Running    bool      `json:"running"`
	Problem    string    `json:"problem"`
}

func (s *sites) status(ctx context.Context) (status standbyStatus, _ error) {
	out, err := launch.Run(ctx, s.command("standby", "status", "--data", s.path("standby")))
	if len(out) > 0 { // the command fails after it has printed the status of a stopped standby
		err = errors.Join(err, json.Unmarshal(out, &status))
	}
	return status, err
}

func (s *sites) awaitCurrent(ctx context.Context) error { return s.awaitAsOf(ctx, time.Now()) }

func (s *sites) awaitAsOf(ctx context.Context, t time.Time) error {
	for {
		status, err := s.status(ctx) // fails until the standby has a catalog
		if status.AsOf.After(t) {
			return nil
		}
		if !status.Running && status.Problem != "" {
			return fmt.Errorf("the standby has ended: %s", status.Problem)
		}
		if !wait.Sleep(ctx, statusInterval) {
			return errors.Join(err, ctx.Err())
		}
	}
}
