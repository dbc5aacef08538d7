// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/net/netutil"

	"margay.dev/controlplane/api"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/migrate"
	"margay.dev/controlplane/internal/raftdb"
	"margay.dev/internal/audit"
	"margay.dev/internal/brokerapi"
	"margay.dev/internal/httpserver"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	maxConnections = 4096
	shutdownGrace  = 500 * time.Millisecond
)

// front serves the probes from the start, and everything else once the catalog is open.
type front struct {
	log    *slog.Logger
	joined bool // the catalog is replicated by the nodes
	routes atomic.Pointer[http.ServeMux]
	join   atomic.Pointer[http.Handler] // redeems invitations
	fault  atomic.Pointer[error]        // why the catalog cannot be written

	earlier migrate.Watch // sees the requests that arrive before the catalog is open
}

func (f *front) setFault(err error) {
	if err == nil {
		if f.fault.Swap(nil) != nil {
			f.log.Info("the catalog is writable again")
		}
	} else if f.fault.Swap(&err) == nil {
		f.log.Error("the catalog is not writable; elections and changes must wait", "error", err)
	}
}

func (f *front) check() control.StatusCheck {
	c := control.StatusCheck{Name: "catalog_writable", OK: true}
	if err := f.fault.Load(); err != nil {
		c.OK, c.Reason = false, (*err).Error()
	}
	return c
}

func (f *front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == brokerapi.RecoverPath {
		w.Header().Set(brokerapi.MigratesHeader, "true")
	}
	if routes := f.routes.Load(); routes != nil {
		if f.fault.Load() != nil {
			w.Header().Set(control.StaleHeader, "true")
		}
		routes.ServeHTTP(w, r)
		return
	}
	f.earlier.Observe(r)
	f.unavailable(w)
}

func (f *front) unavailable(w http.ResponseWriter) {
	coordinator.WriteProblem(w, code.New(code.Unavailable, "%s", f.whyUnavailable()))
}

// whyUnavailable omits the fault's addresses, because its reader is not authenticated.
func (f *front) whyUnavailable() string {
	if fault := f.fault.Load(); fault != nil && errors.Is(*fault, raftdb.ErrDisksFull) {
		return raftdb.ErrDisksFull.Error() + ": " + raftdb.SpaceAdvice
	}
	if f.earlier.Looking() {
		return "the control plane is checking that no process runs an earlier format version, before it migrates the catalog"
	}
	if f.joined {
		return "the node is waiting for a majority of the catalog's voters: " + raftdb.MajorityAdvice
	}
	return "the control plane is waiting for its database"
}

func (in *instance) serve(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", in.readyz)
	mux.Handle("/", &in.front)
	if in.replica != nil {
		in.serveMembers(mux)
	}
	handler, connections := httpserver.ProxiesOf(in.cfg.Listener).Handler(httpserver.ExtendDeadlines(mux)), maxConnections
	if m := in.cfg.Joined; m != nil && m.Wrap != nil {
		handler = m.Wrap(handler)
		connections += m.WrapConnections
	}
	web := &http.Server{
		Handler: handler, TLSConfig: in.cert.PeerTLS(), MaxHeaderBytes: httpserver.MaxHeaderBytes,
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: httpserver.ReadTimeout, WriteTimeout: httpserver.WriteTimeout, IdleTimeout: 2 * time.Minute,
		ErrorLog: httpserver.ErrorLog(in.cfg.Logger), HTTP2: &http.HTTP2Config{WriteByteTimeout: 30 * time.Second},
	}
	web.TLSConfig.ClientAuth = tls.VerifyClientCertIfGiven // only brokers have one
	if in.replica != nil {
		web.TLSConfig.GetConfigForClient = in.memberTLS
	}
	ended := make(chan error, 1)
	go func() { ended <- web.ServeTLS(netutil.LimitListener(in.cfg.Listener, connections), "", "") }()
	select {
	case err := <-ended:
		_ = web.Close() // the listener has failed already
		return fmt.Errorf("serve HTTPS: %w", err)
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	if web.Shutdown(grace) != nil {
		_ = web.Close() // ends the brokers' long polls
	}
	if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTPS: %w", err)
	}
	return nil
}

func (in *instance) routes(ctx context.Context, c *coordinator.Coordinator) (*http.ServeMux, *api.API) {
	status := func() control.Status {
		s := c.Status(ctx, in.front.check(), in.certificateCheck())
		s.Node, s.Version = in.cfg.Name, in.cfg.Version
		return s
	}
	rest := api.New(api.Config{
		Tenancy: in.tenancy, Export: in.export, DataPlane: in.cfg.DataPlane, Invitations: in.invitations(c), Members: in.addresses,
		Logs: c.Logs(), Cluster: c, Issuer: in.issuer, Wall: in.cfg.Wall, Logger: in.cfg.Logger, Level: in.cfg.Level, Status: status,
		Rotation: in.rotations(c), CA: in.rotatedCA, Gateways: in.cfg.Gateways, Identity: in.store.Identity,
	})
	if in.replica != nil {
		in.front.join.Store(new(rest.JoinHandler()))
	}
	registry := in.registry(ctx, c, status)
	registry.MustRegister(rest.KafkaMetrics(), standbyMetrics(c, in.cfg.Wall))
	metrics := promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	mux := http.NewServeMux()
	public := http.Handler(rest)
	if in.cfg.WrapAPI != nil {
		public = in.cfg.WrapAPI(rest)
	}
	mux.Handle("/", public)
	mux.Handle(brokerapi.Prefix, c.Handler(in.info.Cluster))
	mux.Handle("POST "+brokerapi.LoginPath, coordinator.ForBrokers(c, in.info.Cluster, in.tenancy.FetchLogin))
	mux.Handle("POST "+brokerapi.LoginTokenPath, coordinator.ForBrokers(c, in.info.Cluster, in.tenancy.LoginToken))
	mux.Handle("POST "+audit.Path, c.AuditHandler(in.info.Cluster, in.tenancy.RecordFromBroker))
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) {
		tok, ok := control.BearerToken(r.Header.Get("Authorization"))
		claims, err := in.issuer.Verify(tok)
		if ok && ((err == nil && claims.MayScrape()) || in.store.Access().IsScraper(tok, in.cfg.Wall())) {
			metrics.ServeHTTP(w, r)
			return
		}
		w.Header().Set("WWW-Authenticate", `Bearer realm="margay"`)
		coordinator.WriteProblem(w, code.New(code.Unauthenticated, "a metrics key or an operator's token is required"))
	})
	return mux, rest
}

func (in *instance) certificateCheck() control.StatusCheck {
	return identity.ExpiryCheck(in.cert.Expires(), in.cfg.Wall())
}

// readyz also fails if the certificate has expired, so that a load balancer picks another instance.
func (in *instance) readyz(w http.ResponseWriter, _ *http.Request) {
	c := in.certificateCheck()
	if c.OK {
		c = in.front.check()
		if !c.OK || in.front.routes.Load() == nil {
			// The probe needs no credential, so it does not name hosts or files.
			c.OK, c.Reason = false, "the catalog is not open, unreachable or read-only; see the log"
		}
	}
	w.Header().Set("Content-Type", "application/json")
	if !c.OK {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"ready": c.OK, "checks": []control.StatusCheck{c}}) // the prober has disconnected
}

// repeatCauseAfter is how often a lasting cause of an outage is logged.
const repeatCauseAfter = time.Minute

// outage holds the causes that were logged recently. It is empty while the catalog is writable.
type outage struct {
	logged map[string]bool
	since  time.Time
}

// isNew reports whether err's cause has not been logged recently, and notes it. Errors that differ
// only in numbers, such as local ports, have the same cause.
func (o *outage) isNew(err error, now time.Time) bool {
	if o.logged == nil || now.Sub(o.since) >= repeatCauseAfter {
		o.logged, o.since = map[string]bool{}, now
	}
	cause := strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
	known := o.logged[cause]
	o.logged[cause] = true
	return !known
}

// setFault records why the catalog cannot be written, or that it can. It logs each cause of an outage.
// Calls must not overlap.
func (in *instance) setFault(err error) {
	failing := in.outage.logged != nil
	if in.front.setFault(err); err == nil {
		in.outage = outage{}
	} else if in.outage.isNew(err, time.Now()) && failing {
		in.cfg.Logger.Error("the catalog is still not writable", "error", err)
	}
}
