// SPDX-License-Identifier: Apache-2.0

//go:build linux

package controlplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/postgrestest"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// planes runs the instances of one cluster's control plane.
type planes struct {
	*testing.T
	certs string
}

// plane is a running instance.
type plane struct {
	url, log string
	stop     func()
}

func newPlanes(t *testing.T) *planes {
	t.Helper()
	p := &planes{T: t, certs: t.TempDir()}
	value(identity.CreateCA(p.certs, "lab"))
	p.check(identity.IssueNode(p.certs, "cp"))
	return p
}

func (p *planes) check(err error) {
	if p.Helper(); err != nil {
		p.Fatal(err)
	}
}

// start runs an instance and waits until it is ready.
func (p *planes) start(cfg InstanceConfig) plane {
	p.Helper()
	log := value(os.Create(filepath.Join(p.TempDir(), "log")))
	cfg.Name, cfg.Certs, cfg.Logger = "cp", p.certs, slog.New(slog.NewTextHandler(log, nil))
	cfg.Listener = value(net.Listen("tcp", "127.0.0.1:0"))
	ctx, cancel := context.WithCancel(p.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := errors.Join(Run(ctx, cfg), log.Close()); err != nil {
			p.Error(err)
		}
	})
	in := plane{url: "https://" + cfg.Listener.Addr().String(), log: log.Name(), stop: func() {
		cancel()
		running.Wait()
	}}
	p.Cleanup(in.stop)
	p.awaitReady(in, true)
	return in
}

func (p *planes) await(in plane, what string, done func() bool) {
	p.Helper()
	log := func() string { return "the log is:\n" + string(value(os.ReadFile(in.log))) }
	await.Poll{Every: 20 * time.Millisecond, Explain: log}.True(p, what, done)
}

func (p *planes) awaitReady(in plane, want bool) {
	p.Helper()
	transport := &http.Transport{TLSClientConfig: value(identity.LoadNode(p.certs, "cp")).ClientTLS("")}
	defer transport.CloseIdleConnections()
	p.await(in, fmt.Sprint("readiness to be ", want), func() bool {
		res, err := transport.RoundTrip(value(http.NewRequestWithContext(p.Context(), http.MethodGet, in.url+"/readyz", nil)))
		return err == nil && res.Body.Close() == nil && (res.StatusCode == http.StatusOK) == want
	})
}

func (p *planes) awaitLog(in plane, text string) {
	p.Helper()
	p.await(in, text, func() bool { return strings.Contains(string(value(os.ReadFile(in.log))), text) })
}

// client uses the admin key if apiKey is empty.
func (p *planes) client(apiKey string, instances ...plane) *control.Client {
	if apiKey == "" {
		apiKey = value(identity.AdminKey(p.certs))
	}
	var urls []string
	for _, in := range instances {
		urls = append(urls, in.url)
	}
	c := value(control.NewClient(control.ClientConfig{
		Address: strings.Join(urls, ","), CA: value(identity.LoadNode(p.certs, "cp")).CA(), APIKey: apiKey, Timeout: time.Minute,
	}))
	p.Cleanup(c.Close)
	return c
}

func (p *planes) createTenant(name string, instances ...plane) error {
	return errOf(p.client("", instances...).Tenancy().Tenants().Create(p.Context(), control.ScopeSpec{Name: name}))
}

func TestPromotedStandbyReplacesFrozenPrimary(t *testing.T) {
	t.Parallel()
	p, primary := newPlanes(t), postgrestest.New(t)
	standby := postgrestest.NewStandby(t, primary)
	cfg := InstanceConfig{Postgres: primary.FailoverURL(standby)}
	in := p.start(cfg)
	p.check(p.createTenant("before", in))
	p.check(primary.Freeze())
	p.check(standby.Promote(t.Context()))
	promoted := time.Now()
	p.await(in, "a change", func() bool { return p.createTenant("after", in) == nil })
	p.awaitReady(in, true)
	t.Log("ready", time.Since(promoted), "after the promotion")

	in.stop()
	in = p.start(cfg)
	for _, name := range []string{"before", "after"} {
		p.check(errOf(p.client("", in).Tenancy().Tenants().Get(t.Context(), name)))
	}
}

func TestLaggingStandbyIsNotFollowedUntilPromoted(t *testing.T) {
	t.Parallel()
	ctx, p, primary := t.Context(), newPlanes(t), postgrestest.New(t)
	standby, file := postgrestest.NewStandby(t, primary), filepath.Join(t.TempDir(), "url")
	p.check(os.WriteFile(file, []byte(primary.URL()), 0o600))
	in := p.start(InstanceConfig{PostgresFile: file})
	keys := p.client("", in).Tenancy().Keys("default")
	create := func(name string) string {
		return value(keys.Create(ctx, control.APIKeySpec{Name: name, Grants: grants("subscribe:default/*")})).Secret
	}
	revoked := create("revoked")
	awaitOnStandby := func(what, condition string) {
		p.await(in, what, func() bool { return standby.Execute(ctx, "SELECT 1 / ("+condition+")::int") == nil })
	}
	awaitOnStandby("the key", `EXISTS (SELECT FROM margay_rows WHERE kind = 'api_key' AND value->>'name' = 'revoked')`)
	p.check(standby.Execute(ctx, "SELECT pg_wal_replay_pause()"))
	awaitOnStandby("the pause", `pg_get_wal_replay_pause_state() = 'paused'`)
	p.check(keys.Delete(ctx, "revoked", 0))
	created := create("created")

	p.check(primary.Kill(ctx))
	// The parameter accepts the connection, as a pooler does that later changes its server.
	for _, parameter := range []string{"", "&target_session_attrs=standby"} {
		p.check(os.WriteFile(file, []byte(standby.URL()+parameter), 0o600))
		if _, err := p.client(revoked, in).Exchange(ctx); !errors.Is(err, code.Unavailable) {
			t.Errorf("the revoked key, with %q: %v", parameter, err)
		}
		if _, err := p.client(created, in).Exchange(ctx); err != nil {
			t.Errorf("the new key, with %q: %v", parameter, err)
		}
	}
	p.check(os.WriteFile(file, []byte(standby.URL()), 0o600))
	p.awaitLog(in, "standby")

	p.check(standby.Promote(ctx))
	p.awaitReady(in, true)
	if _, err := p.client(revoked, in).Exchange(ctx); !errors.Is(err, code.Unauthenticated) {
		t.Errorf("the revoked key, after the promotion: %v", err)
	}
}

func TestMissingSynchronousStandbyFailsReadiness(t *testing.T) {
	t.Parallel()
	p, primary := newPlanes(t), postgrestest.New(t)
	standby := postgrestest.NewStandby(t, primary)
	in := p.start(InstanceConfig{Postgres: primary.FailoverURL(standby)})
	p.check(standby.Freeze())
	p.awaitReady(in, false)
	p.awaitLog(in, "synchronous_standby_names")
	if err := p.createTenant("blocked", in); !errors.Is(err, code.Unavailable) {
		t.Errorf("a change without the standby: %v", err)
	}
	p.check(standby.Resume())
	p.awaitReady(in, true)
	p.check(p.createTenant("acme", in))
}

func TestEachCauseOfAnOutageIsLogged(t *testing.T) {
	t.Parallel()
	p, server := newPlanes(t), postgrestest.New(t)
	in := p.start(InstanceConfig{Postgres: server.URL()})
	p.check(server.SetReadOnly(t.Context(), true))
	p.awaitLog(in, "read-only")
	p.check(server.Kill(t.Context()))
	p.await(in, "the second cause", func() bool {
		for line := range strings.Lines(string(value(os.ReadFile(in.log)))) {
			if strings.Contains(line, "not writable") && strings.Contains(line, "connection refused") {
				return true
			}
		}
		return false
	})
}

// addRole creates a role that may use the catalog, and returns its connection string without a
// password.
func (p *planes) addRole(server *postgrestest.Server) string {
	p.check(server.Execute(p.Context(), "CREATE ROLE cp LOGIN SUPERUSER PASSWORD 'first'"))
	return fmt.Sprintf("host=127.0.0.1 port=%d user=cp dbname=postgres sslmode=disable", server.Port)
}

const disconnectRole = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'cp'"

func TestRotatedPostgresPasswordIsReread(t *testing.T) {
	t.Parallel()
	p, server, dir := newPlanes(t), postgrestest.New(t), t.TempDir()
	url, passFile, urlFile := p.addRole(server), filepath.Join(dir, "pgpass"), filepath.Join(dir, "url")
	save := func(password string) {
		p.check(os.WriteFile(passFile, []byte("*:*:*:*:"+password+"\n"), 0o600))
		p.check(os.WriteFile(urlFile, []byte("\ufeff"+url+" password="+password+"\r\n"), 0o600))
	}
	save("first")
	instances := []plane{
		p.start(InstanceConfig{Postgres: url + " passfile=" + passFile}),
		p.start(InstanceConfig{PostgresFile: urlFile}),
	}
	p.check(server.Execute(t.Context(), "ALTER ROLE cp PASSWORD 'second'", disconnectRole))
	for _, in := range instances {
		p.awaitReady(in, false)
	}
	save("second")
	for _, in := range instances {
		p.awaitReady(in, true)
	}
}

func TestInstanceWithoutPostgresDoesNotRefuseNewCredentials(t *testing.T) {
	t.Parallel()
	p, server := newPlanes(t), postgrestest.New(t)
	stale, current := p.start(InstanceConfig{Postgres: p.addRole(server) + " password=first"}), p.start(InstanceConfig{Postgres: server.URL()})
	p.check(server.Execute(t.Context(), "ALTER ROLE cp NOLOGIN", disconnectRole))
	p.awaitReady(stale, false)
	admin := p.client("", current).Tenancy()
	key := value(admin.Keys("default").Create(t.Context(), control.APIKeySpec{Name: "new", Grants: grants("subscribe:default/*")})).Secret
	if _, err := p.client(key, stale, current).Exchange(t.Context()); err != nil {
		t.Errorf("a new key, with both instances: %v", err)
	}
	if _, err := p.client(key, stale).Exchange(t.Context()); !errors.Is(err, code.Unavailable) {
		t.Errorf("a new key, with the stale instance: %v", err)
	}
	if _, err := p.client("", stale).Exchange(t.Context()); err != nil {
		t.Errorf("a known key, with the stale instance: %v", err)
	}
	p.check(admin.Keys("default").Delete(t.Context(), "new", 0))
	if _, err := p.client(key, stale, current).Exchange(t.Context()); !errors.Is(err, code.Unauthenticated) {
		t.Errorf("a revoked key: %v", err)
	}
	p.await(stale, "a response from the current instance", func() bool {
		return value(p.client("", stale, current).Status(t.Context())).Checks[0].OK
	})
}

func TestPgBouncer(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"session", "transaction"} {
		for schema, parameter := range map[string]string{"public": "", "lab": "&search_path=lab"} {
			t.Run(mode+"/"+schema, func(t *testing.T) {
				p, server := newPlanes(t), postgrestest.New(t)
				p.check(server.Execute(t.Context(), "CREATE SCHEMA lab"))
				cfg := InstanceConfig{Postgres: postgrestest.PgBouncer(t, server, mode) + parameter}
				a := p.start(cfg)
				// The query divides by zero if a lock is held.
				p.check(server.Execute(t.Context(), "SELECT 1 / (count(*) = 0)::int FROM pg_locks WHERE locktype = 'advisory'"))
				b := p.start(cfg)
				for i := range 5 {
					name := fmt.Sprint("tenant", i)
					p.check(p.createTenant(name, a))
					p.check(errOf(p.client("", b).Tenancy().Tenants().Get(t.Context(), name)))
					a, b = b, a
				}
				p.check(server.Execute(t.Context(), "TABLE "+schema+".margay_head"))
			})
		}
	}
}
