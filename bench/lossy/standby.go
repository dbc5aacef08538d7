// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/launch"
	"margay.dev/bench/internal/proc"
	"margay.dev/bench/internal/program"
	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// standbyBench holds the flags of `lossy standby`.
type standbyBench struct {
	binaries, dir, transport string
	rtt, duration            time.Duration
	mbit, copyMiB, dataMiB   int64
	shards, idleShards       int
}

type standbyRow struct {
	name    string
	far     bool // the standby is across the emulated link
	measure func(*sites, context.Context) (string, error)
}

func runStandby(ctx context.Context, args []string, out, errOut io.Writer) (err error) {
	var b standbyBench
	fs := program.Flags("lossy standby", errOut)
	only := fs.String("only", "lag,copy,publish,promote,idle", "rows to measure; promote includes the memory")
	fs.StringVar(&b.binaries, "binaries", "bin", "directory containing a margay binary")
	fs.StringVar(&b.dir, "dir", "", "directory for temporary data, with space for twice -data-mib")
	fs.StringVar(&b.transport, "transport", "quic", "the standby's transport: quic or tls")
	fs.DurationVar(&b.rtt, "rtt", 80*time.Millisecond, "round-trip time")
	fs.DurationVar(&b.duration, "duration", 15*time.Second, "length of a timed measurement")
	fs.Int64Var(&b.mbit, "mbit", 100, "rate of the link, in Mbit/s")
	fs.Int64Var(&b.copyMiB, "copy-mib", 256, "size of the first copy")
	fs.Int64Var(&b.dataMiB, "data-mib", 2048, "size of the promoted copy")
	fs.IntVar(&b.shards, "shards", 8, "shards of the stream")
	fs.IntVar(&b.idleShards, "idle-shards", 2000, "shards of the idle standby")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if min(b.mbit, b.copyMiB, b.dataMiB, int64(b.duration/time.Second)) < 1 || (b.transport != "quic" && b.transport != "tls") {
		return errors.New("want positive sizes, a -duration of at least 1s, and -transport quic or tls")
	}
	l, err := newLink(netem.Link{Delay: b.rtt / 2, Rate: b.mbit * 1e6})
	if err != nil {
		return err
	}
	file, err := createDevice(ctx, "cubic")
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- l.relay(ctx, file) }()
	defer func() { err = errors.Join(err, file.Close(), <-ended) }()
	rows := []standbyRow{
		{"lag", true, (*sites).lag},
		{"copy", true, (*sites).firstCopy},
		{"publish", false, (*sites).publishRate},
		{"promote", false, (*sites).promotion},
		{"idle", false, (*sites).idle},
	}
	for name := range strings.SplitSeq(*only, ",") {
		i := slices.IndexFunc(rows, func(r standbyRow) bool { return r.name == name })
		if i < 0 {
			return fmt.Errorf("there is no row %q", name)
		}
		result, err := b.measure(ctx, rows[i])
		if err == nil {
			_, err = fmt.Fprintf(out, "%-8s %s\n", name, result)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// lag samples the lag that the standby reports, which is an upper bound, at half of the link's rate.
func (s *sites) lag(ctx context.Context) (string, error) {
	if _, err := s.startStandby(ctx); err != nil {
		return "", err
	}
	rate, began := s.mbit*1e6/8/2, time.Now()
	var load errgroup.Group
	load.Go(func() error { return s.write(ctx, "s", int64(float64(rate)*s.duration.Seconds()), rate) })
	var lags []float64
	for time.Since(began) < s.duration {
		status, err := s.status(ctx)
		if err != nil {
			return "", errors.Join(err, load.Wait())
		}
		lags = append(lags, status.LagSeconds)
		wait.Sleep(ctx, statusInterval)
	}
	if err := load.Wait(); err != nil {
		return "", err
	}
	settled := slices.Max(lags[len(lags)/3:]) // the connection's slow start is over
	slices.Sort(lags)
	achieved := float64(s.mbit) / 2 * s.duration.Seconds() / time.Since(began).Seconds()
	return fmt.Sprintf("median %.2f s, worst %.2f s (%.2f s after the first third) at %v, with %.0f of %d Mbit/s",
		lags[len(lags)/2], lags[len(lags)-1], settled, s.rtt, achieved, s.mbit), nil
}

// firstCopy counts only the records' values, and includes the standby's start.
func (s *sites) firstCopy(ctx context.Context) (string, error) {
	if err := s.write(ctx, "s", s.copyMiB<<20, 0); err != nil {
		return "", err
	}
	began := time.Now()
	_, err := s.startStandby(ctx)
	took := time.Since(began).Seconds()
	share := float64(s.copyMiB<<20) * 8 / took / float64(s.mbit*1e6)
	return fmt.Sprintf("%d MiB in %.1f s: %.0f%% of the link", s.copyMiB, took, 100*share), err
}

// publishRate alternates between a subscriber and a standby. Both share the primary's cores and disk, so it
// also reports the primary's own work.
func (s *sites) publishRate(ctx context.Context) (string, error) {
	const rounds = 3
	var took, cpu [2]time.Duration
	for round := range 2 * rounds {
		log, reader := fmt.Sprint("s", round), round%2
		if err := s.create(ctx, log, s.shards); err != nil {
			return "", err
		}
		finish, err := s.startReader(ctx, log, reader == 1)
		if err != nil {
			return "", err
		}
		began, used := time.Now(), proc.CPU(s.primary.PID)
		err = s.write(ctx, log, s.copyMiB<<20, 0)
		took[reader] += time.Since(began)
		if err != nil {
			return "", err
		}
		err = finish()
		cpu[reader] += proc.CPU(s.primary.PID) - used
		if err := errors.Join(err, s.api.DeleteStream(ctx, control.DefaultTenant, control.DefaultNamespace, log, 0)); err != nil {
			return "", err
		}
	}
	mib := float64(rounds * s.copyMiB)
	return fmt.Sprintf("%.0f MiB/s with a standby, %.0f with a subscriber; the primary's CPU: %.1f and %.1f s/GiB",
		mib/took[1].Seconds(), mib/took[0].Seconds(), cpu[1].Seconds()*1024/mib, cpu[0].Seconds()*1024/mib), nil
}

// startReader starts a standby or a subscriber. finish waits until it has read all, and stops it.
func (s *sites) startReader(ctx context.Context, log string, standby bool) (finish func() error, _ error) {
	if standby {
		server, err := s.startStandby(ctx)
		return func() error {
			defer server.Stop()
			return s.awaitCurrent(ctx)
		}, err
	}
	c, err := s.connect(ctx, "data")
	if err != nil {
		return nil, err
	}
	sub, err := c.Subscribe(ctx, log, client.FromEarliest())
	if err != nil {
		return nil, err
	}
	var reader errgroup.Group
	reader.Go(func() error {
		left := s.copyMiB << 20
		for r, err := range sub.Records(ctx) {
			left -= int64(len(r.Value))
			if err != nil || left <= 0 {
				return err
			}
		}
		return errors.New("the subscription has ended early")
	})
	return func() error {
		defer c.Close()
		return reader.Wait()
	}, nil
}

// promotion ends when every shard of the promoted node has acknowledged a publish.
func (s *sites) promotion(ctx context.Context) (string, error) {
	standby, err := s.startStandby(ctx)
	if err != nil {
		return "", err
	}
	var rss []int64
	for _, tenths := range []int64{1, 9} {
		if err := errors.Join(s.write(ctx, "s", s.dataMiB<<20*tenths/10, 0), s.awaitCurrent(ctx)); err != nil {
			return "", err
		}
		rss = append(rss, proc.RSS(standby.PID)>>20)
	}
	standby.Stop()
	s.primary.Stop()
	began := time.Now()
	if _, err := launch.Run(ctx, s.command("standby", "promote", "--data", s.path("standby"))); err != nil {
		return "", err
	}
	if _, err := s.start(ctx, "serve", "--data", s.path("standby")); err != nil {
		return "", err
	}
	if s.client, err = s.connect(ctx, "standby"); err != nil {
		return "", err
	}
	err = s.touch(ctx, "s", s.shards)
	return fmt.Sprintf("%.1f s with %d MiB; the standby's memory: %d MiB at a tenth of that, %d MiB at all",
		time.Since(began).Seconds(), s.dataMiB, rss[0], rss[1]), err
}

func (s *sites) idle(ctx context.Context) (string, error) {
	const perLog = 100
	for n := s.shards; n < s.idleShards; n += perLog {
		log, shards := fmt.Sprint("idle", n), min(perLog, s.idleShards-n)
		if err := errors.Join(s.create(ctx, log, shards), s.touch(ctx, log, shards)); err != nil {
			return "", err
		}
	}
	standby, err := s.startStandby(ctx)
	if err != nil {
		return "", err
	}
	wait.Sleep(ctx, 2*time.Second) // for the collection of the first copy's garbage
	own, primary := proc.CPU(standby.PID), proc.CPU(s.primary.PID)
	wait.Sleep(ctx, s.duration)
	percent := func(pid int, before time.Duration) float64 {
		return 100 * float64(proc.CPU(pid)-before) / float64(s.duration)
	}
	return fmt.Sprintf("%.1f%% of a core and %d MiB for %d shards; the primary uses %.1f%%",
		percent(standby.PID, own), proc.RSS(standby.PID)>>20, s.idleShards, percent(s.primary.PID, primary)), ctx.Err()
}
