// SPDX-License-Identifier: Apache-2.0

// Fleet simulates connected refrigerators on a local three-broker cluster, shows them on a live
// page, kills brokers, and then checks that nothing was lost. See README.md.
//
//	go run ./examples/fleet
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"margay.dev/cluster/local"
)

// timeout bounds each step that waits for the cluster.
const timeout = 2 * time.Minute

type config struct {
	devices, kills, port int
	duration, interval   time.Duration
	idle                 time.Duration // silence after which a device counts as offline
	binary               string
}

func main() {
	cfg := config{idle: 10 * time.Second}
	flag.IntVar(&cfg.devices, "devices", 200, "number of devices: 2 to 999")
	flag.IntVar(&cfg.kills, "kills", 2, "number of times to kill a broker: 0 to 100")
	flag.IntVar(&cfg.port, "port", 0, "loopback port of the live page (default: a free one)")
	flag.DurationVar(&cfg.duration, "duration", 5*time.Minute, "time until the audit: 1s to 1h")
	flag.DurationVar(&cfg.interval, "interval", time.Second, "time between a device's readings: 100ms to 30s")
	flag.StringVar(&cfg.binary, "margay", "", "`path` of the margay binary (default: build it from this checkout)")
	flag.Parse()
	if err := cfg.validate(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "fleet:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, cfg, log.New(os.Stdout, "", log.Ltime))
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "fleet:", err)
		os.Exit(1)
	}
}

func (c config) validate(args []string) error {
	switch {
	case len(args) > 0:
		return fmt.Errorf("unexpected argument %q; see -help", args[0])
	case c.devices < 2 || c.devices > 999:
		return errors.New("-devices must be from 2 to 999")
	case c.kills < 0 || c.kills > 100:
		return errors.New("-kills must be from 0 to 100")
	case c.duration < time.Second || c.duration > time.Hour:
		return errors.New("-duration must be from 1s to 1h")
	case c.interval < 100*time.Millisecond || c.interval > 30*time.Second:
		return errors.New("-interval must be from 100ms to 30s")
	}
	return nil
}

func (c config) cluster(dir string) local.Config {
	return local.Config{Binary: c.binary, Dir: dir, Gateway: true, Settings: []string{
		fmt.Sprint("session.idle=", c.idle), fmt.Sprint("session.keepalive=", c.idle/4),
	}}
}

func run(ctx context.Context, cfg config, out *log.Logger) (err error) {
	page, err := new(net.ListenConfig).Listen(ctx, "tcp", fmt.Sprint("127.0.0.1:", cfg.port))
	if err != nil {
		return err
	}
	defer func() { _ = page.Close() }() // the server closes it first, if it was started
	dir, err := os.MkdirTemp("", "margay-fleet-")
	if err != nil {
		return err
	}
	defer func() {
		if ctx.Err() != nil {
			err = errors.New("interrupted before the audit finished")
		} else if files, _ := os.ReadDir(dir); err != nil && len(files) > 0 {
			out.Printf("keeping the cluster's data and logs in %s", dir)
			return
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	if cfg.binary == "" {
		out.Print("building margay")
		cfg.binary = filepath.Join(dir, "margay")
		build := exec.CommandContext(ctx, "go", "build", "-o", cfg.binary, "margay.dev/cmd/margay")
		if output, err := build.CombinedOutput(); err != nil {
			return fmt.Errorf("build margay (outside the checkout, pass -margay): %w\n%s", err, output)
		}
	}
	out.Print("starting three brokers, a control plane and a gateway")
	cluster, err := local.Up(ctx, cfg.cluster(dir))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Crashes(), cluster.Down()) }()
	f, err := provision(ctx, cfg, cluster, page, out)
	if err != nil {
		return err
	}
	defer f.close()
	out.Printf("%d devices run for %v; watch them at %s", cfg.devices, cfg.duration, f.site.url)
	return f.run(ctx)
}
