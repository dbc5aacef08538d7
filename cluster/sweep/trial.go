// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"margay.dev/cluster/internal/tap"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/keeper"
	"margay.dev/internal/tempnode"
	"margay.dev/wire/control"
)

const (
	// stepLimit bounds the setup, the check, and the test of the first trial.
	stepLimit = 10 * time.Minute
	// patience is how long lag may remain, and how much longer than expected a test may take.
	patience = time.Minute
	// exitGrace is the time from SIGTERM to SIGKILL.
	exitGrace = 10 * time.Second
	// outputTail is how much of a failed command's output a report quotes, in bytes.
	outputTail = 1000

	anyPort = "127.0.0.1:0"
)

// failure is why a trial has not passed.
type failure struct {
	reason   string
	output   string // the end of the failed command's output
	timedOut bool
}

func (f *failure) Error() string { return f.reason }

// quote returns the output as the end of an error message.
func (f *failure) quote() string {
	if f.output == "" {
		return ""
	}
	return "; its output ends with:\n" + f.output
}

// result is the outcome of one run of the test.
type result struct {
	dir     string
	seen    *profile
	reached bool   // the fault was injected
	remedy  string // what would have protected the application from the fault
	exits   []Exit
	failure *failure // nil if the test and the check have passed
}

// judge returns the verdict on the fault, and its reason.
func (r *result) judge(known *profile) (verdict, reason string) {
	switch {
	case r.failure == nil && r.reached:
		return Passed, ""
	case r.failure == nil:
		return Skipped, "it was never reached"
	case !r.reached:
		return Skipped, "it was never reached, but " + r.failure.reason
	case r.seen.parked > known.parked:
		return Skipped, r.failure.reason + " before the retry of a message was due; shorten the group's backoff"
	}
	return Failed, r.failure.reason
}

// mayAwaitLease reports whether a correct application could have failed only because the trial ended too soon.
// It may be waiting for the lease of a crashed process, or for its own, whose outcome was unknown.
func (r *result) mayAwaitLease(p plan) bool {
	failed := r.failure != nil && r.reached && !r.failure.timedOut
	return failed && p.known.leaseTTL > 0 && (p.fault.action.kills() || p.fault.action == unknown || p.fault.action == refuse)
}

// trial is one run of the test.
type trial struct {
	cfg   *Config
	dir   string
	known *profile // nil in the first trial

	node        *tempnode.Node
	context     control.Context // reaches the node directly
	trust       *tls.Config     // configuration of the taps' connections to the node
	certificate *identity.Certificates

	timeline *timeline
	injector *injector
	apps     []*app
	lagging  []tap.Reader // the readers that came to rest with a lag that the first trial did not have
}

// runTrial returns an error if it cannot judge the applications.
func runTrial(ctx context.Context, cfg *Config, dir string, p plan) (r result, err error) {
	t := &trial{cfg: cfg, dir: dir, known: p.known}
	if err := os.MkdirAll(t.scratch(), 0o700); err != nil {
		return r, err
	}
	if t.timeline, err = createTimeline(dir); err != nil {
		return r, err
	}
	defer t.timeline.close()
	t.injector = newInjector(ctx, p, cfg.Hold, t.timeline)
	if p.known != nil {
		t.timeline.add(sweepActor, "the trial of %q begins", p.fault)
	}
	if err := t.startNode(ctx); err != nil {
		return r, err
	}
	defer t.node.Kill() //nolint:errcheck // an earlier end is reported below
	t.injector.node, t.injector.maxOutage = t.context, cfg.MaxOutage
	if cfg.KafkaPort != 0 {
		stop, err := t.serveKafkaPort(ctx)
		if err != nil {
			return r, err
		}
		defer stop()
	}
	if cfg.Setup != "" {
		setup, err := t.start("setup", shell(cfg.Setup), t.direct())
		if err != nil {
			return r, err
		}
		defer setup.Kill() // a server that it has started serves the check too
		if failed := t.awaitStep(ctx, "setup", setup, stepLimit); failed != nil {
			return r, fmt.Errorf("%w%s", failed, failed.quote())
		}
	}
	err = t.judge(ctx, t.exercise(ctx))
	if !t.node.Alive() {
		return r, fmt.Errorf("the node ended with %v%s", t.node.Wait(), tempnode.Place{Dir: dir}.LastWords())
	}
	if err := t.injector.downtime.err; err != nil {
		return r, err
	}
	r = result{dir: dir, seen: t.injector.seen, reached: t.injector.reached, remedy: t.injector.remedy}
	for _, a := range t.apps {
		r.exits = append(r.exits, a.exits...)
	}
	if errors.As(err, &r.failure) {
		t.timeline.add(sweepActor, "FAILED: %s", r.failure.reason)
		return r, nil
	}
	return r, err
}

// judge completes a trial whose applications have stopped, with the result of [trial.exercise].
func (t *trial) judge(ctx context.Context, exercised error) error {
	if _, failed := errors.AsType[*failure](exercised); exercised != nil && !failed {
		return exercised
	}
	lag, err := t.judgeLag(ctx) // the timeline needs the lags also after a failure
	if err := cmp.Or(exercised, err); err != nil {
		return err
	}
	if t.cfg.Check != "" {
		err = t.check(ctx)
	}
	if lag == nil {
		return err
	}
	if checked, ok := errors.AsType[*failure](err); ok {
		lag.reason, lag.output = checked.reason+", and "+lag.reason, checked.output
	} else if err != nil {
		return err
	}
	return lag
}

// scratch returns the directory that the user's commands may use.
func (t *trial) scratch() string { return filepath.Join(t.dir, "files") }

func (t *trial) startNode(ctx context.Context) (err error) {
	args := []string{"--listen", anyPort, "--http", anyPort, "--kafka-dev", "--set", "kafka.listen=" + anyPort}
	for _, setting := range t.cfg.Settings {
		args = append(args, "--set", setting)
	}
	place := tempnode.Place{Dir: t.dir}
	t.certificate, err = identity.OpenCertificates(identity.CertificateOptions{
		Dir: filepath.Join(t.dir, "tap"), Cluster: "tap", Wall: time.Now, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	if t.node, err = tempnode.Start(ctx, t.cfg.Binary, place, args...); err != nil {
		return err
	}
	cc, err := control.LoadContext(place.Context())
	if err != nil {
		return errors.Join(err, t.node.Kill())
	}
	t.context = *cc
	t.trust = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS13}
	t.trust.RootCAs.AppendCertsFromPEM([]byte(cc.CA))
	return nil
}

// exercise runs the applications and the test, and stops them once their work is done.
func (t *trial) exercise(ctx context.Context) (err error) {
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	// An application that could not start is the cause of any other error, and is not a failed trial.
	defer func() { err = cmp.Or(t.stopApps(ctx), err) }()
	for i, command := range t.cfg.Apps {
		t.apps = append(t.apps, t.startApp(i, command, abort))
	}
	if err := t.awaitStart(ctx); err != nil {
		return err
	}
	test, err := t.startTest(ctx)
	if err != nil {
		return err
	}
	defer test.close(ctx)
	defer t.injector.disarm() // a held operation would keep the test's tap from closing
	began := t.injector.beginTest()
	limit := stepLimit
	if t.known != nil {
		limit = 3*t.known.testTime + t.injector.hold(true) + 2*t.known.startTime + patience
	}
	if failed := t.awaitStep(ctx, "test", test.process, limit); failed != nil {
		return failed
	}
	t.injector.endTest(time.Since(began))
	return t.awaitRest(ctx)
}

// startTest starts the test. It has taps only if there is no application to inject faults into.
func (t *trial) startTest(ctx context.Context) (*sandbox, error) {
	if len(t.apps) == 0 {
		return t.startSandbox(ctx, "test", 0, t.cfg.Test)
	}
	t.timeline.add("test", "starts")
	process, err := t.start("test", t.cfg.Test, t.direct())
	return &sandbox{process: process}, err
}

func (t *trial) check(ctx context.Context) error {
	check, err := t.start("check", shell(t.cfg.Check), t.direct())
	if err != nil {
		return err
	}
	defer check.Kill()
	if failed := t.awaitStep(ctx, "check", check, stepLimit); failed != nil {
		return failed
	}
	return nil
}

// endpoints are where a command finds the node.
type endpoints struct {
	contextFile, gateway, kafka string
}

func (t *trial) direct() endpoints {
	return endpoints{tempnode.Place{Dir: t.dir}.Context(), t.node.HTTP, t.node.Kafka}
}

func shell(command string) []string { return []string{"/bin/sh", "-c", command} }

func (t *trial) logFile(name string) string { return filepath.Join(t.dir, name+".log") }

// start starts one of the user's commands. The user's own MARGAY_ variables could lead to another cluster.
func (t *trial) start(name string, argv []string, at endpoints) (*keeper.Process, error) {
	env := slices.DeleteFunc(slices.Clone(t.cfg.Environ), func(kv string) bool { return strings.HasPrefix(kv, "MARGAY_") })
	env = append(env,
		"MARGAY_CONTEXT="+at.contextFile, "CHAOS_GATEWAY="+at.gateway, "CHAOS_API_KEY="+t.context.APIKey,
		"KAFKA_BROKERS="+at.kafka, fmt.Sprint("CHAOS_SEED=", t.cfg.Seed), "CHAOS_DIR="+t.scratch(),
		"CHAOS_HISTORY="+filepath.Join(t.dir, "history.jsonl"),
	)
	// A program that was written for a chaos run expects the file to exist.
	history, err := os.OpenFile(filepath.Join(t.dir, "history.jsonl"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		err = history.Close()
	}
	if err != nil {
		return nil, err
	}
	log, err := os.OpenFile(t.logFile(name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() //nolint:errcheck // the keeper has its own descriptor
	return keeper.Start(keeper.Command{Keeper: t.cfg.Binary, Argv: argv, Env: env, Stdout: log, Stderr: log})
}

// awaitStep is like await for the setup, the test or the check, and notes its end in the timeline.
func (t *trial) awaitStep(ctx context.Context, name string, p *keeper.Process, limit time.Duration) *failure {
	failed := t.await(ctx, name, p, name, limit)
	if failed == nil {
		t.timeline.add(name, "succeeds")
	} else {
		t.timeline.add(name, "%s", failed.reason)
	}
	return failed
}

// await waits for a command to exit, and returns nil if it has succeeded. The command's output is in the named log.
func (t *trial) await(ctx context.Context, name string, p *keeper.Process, log string, limit time.Duration) *failure {
	f := &failure{}
	select {
	case <-p.Exited():
		if p.Status().Code() == 0 {
			return nil
		}
		f.reason = fmt.Sprintf("the %s exited with %d", name, p.Status().Code())
	case <-time.After(limit):
		f.reason = fmt.Sprintf("the %s did not end within %v", name, limit.Round(time.Second))
		f.timedOut = true
	case <-ctx.Done():
		f.reason = fmt.Sprintf("the %s was interrupted", name)
	}
	f.output = tail(t.logFile(log))
	return f
}

// tail returns the end of a file, or nothing if it cannot be read.
func tail(path string) string {
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()                        //nolint:errcheck // only read
	_, _ = file.Seek(-outputTail, io.SeekEnd) // in a shorter file, the position stays at its start
	text, _ := io.ReadAll(io.LimitReader(file, outputTail))
	return strings.TrimSpace(strings.ToValidUTF8(string(text), ""))
}
