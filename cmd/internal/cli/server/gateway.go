// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/config"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
	"margay.dev/gateway"
	"margay.dev/internal/httpserver"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// embeddedGateway returns the frontend of a single node. An external registry replaces the node's own.
func embeddedGateway(cfg *config.Config, external *control.SchemaRegistry, log *slog.Logger) func(node.Backend) (node.Frontend, error) {
	return func(b node.Backend) (node.Frontend, error) {
		g, h, err := gateway.New(gateway.Config{
			Brokers: []string{b.Broker}, ControlPlanes: []string{b.HTTP}, CA: b.CA, ServerName: b.ServerName, Transport: b.Transport,
			Origins: cfg.Gateway.Origins, BodyMemory: min(int64(cfg.Limits.Memory)/16, gateway.DefaultBodyMemory),
			// Readers must leave connections for probes and the control plane.
			MaxReaders: min(cfg.Gateway.MaxReaders, b.Sockets*3/4), MaxClients: min(cfg.Gateway.MaxClients, b.Sockets/2),
			Memory: int64(cfg.Limits.Memory), Logger: log, Registerer: b.Registerer,
			SchemaRegistry: cmp.Or(external, builtinRegistry(b.SchemaRegistry)), RegistryTenant: cfg.Gateway.RegistryTenant,
		}, b.API, cfg.Gateway.TrustedProxies)
		if err != nil {
			return node.Frontend{}, err
		}
		return node.Frontend{Handler: h, Connections: g.Connections(), Close: g.Close}, nil
	}
}

// builtinRegistry returns nil if url is empty.
func builtinRegistry(url string) *control.SchemaRegistry {
	if url == "" {
		return nil
	}
	return &control.SchemaRegistry{URL: url, Builtin: true}
}

type gatewayFlags struct {
	registry          registries.Flags
	builtinRegistry   bool
	cfg               gateway.Config
	listen            string
	level, format     string
	certFile, keyFile string
	plain             bool
	memory            string
	proxies           httpserver.Proxies
	shutdownDelay     time.Duration
	certificate       atomic.Pointer[tls.Certificate]
}

func (a *app) gatewayCommand() *cobra.Command {
	var f gatewayFlags
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Serve a cluster's streams, caches and queues over HTTP",
		Long: `Run an HTTP gateway for a cluster; "margay serve" has one built in. It stores nothing and has no
credential: each request brings its own token or API key. Without --brokers, the addresses, the CA
and the schema registry of the console come from the context.

An address other than loopback needs --tls-cert and --tls-key, or --plain-http behind a proxy that
terminates TLS. SIGHUP reloads the certificate. SIGTERM ends tails with their resume positions and
releases unsettled messages.`,
		Example: `  margay gateway
  margay gateway --brokers b1,b2,b3 --controlplane https://cp1:7421 --ca ca.crt --listen 0.0.0.0:7424 --tls-cert web.crt --tls-key web.key`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.runGateway(cmd.Context(), &f) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.listen, "listen", "127.0.0.1:7424", "address to listen on")
	flags.StringSliceVar(&f.cfg.Brokers, "brokers", nil, "addresses of some brokers; the others are discovered")
	flags.StringSliceVar(&f.cfg.ControlPlanes, "controlplane", nil, "URLs of the control plane instances")
	flags.StringVar(&f.certFile, "tls-cert", "", "PEM file with the certificate chain that callers see")
	flags.StringVar(&f.keyFile, "tls-key", "", "PEM file with the private key of --tls-cert")
	flags.BoolVar(&f.plain, "plain-http", false, "serve without TLS on any address")
	flags.StringSliceVar(&f.cfg.Origins, "origins", nil, "other web origins that may call the gateway, such as https://app.example.com, or *")
	flags.IntVar(&f.cfg.MaxClients, "max-clients", gateway.DefaultMaxClients, "number of credentials that are connected at a time")
	flags.IntVar(&f.cfg.MaxReaders, "max-readers", gateway.DefaultMaxReaders, "number of open tails, watches, pages and receives")
	flags.StringVar(&f.level, "log-level", "info", "debug, info, warn or error")
	flags.StringVar(&f.format, "log-format", "text", "text or json")
	flags.StringVar(&f.memory, "memory", "", "memory that the process may use, such as 1GiB; slow readers are disconnected before that (default: the cgroup's limit)")
	flags.DurationVar(&f.shutdownDelay, "shutdown-delay", 0, "time to keep serving after SIGTERM while /readyz fails, so that a load balancer can react")
	f.registry.Define(flags)
	flags.BoolVar(&f.builtinRegistry, "registry-builtin", false, "--registry lists the URLs of the brokers' own registry, which gets each caller's token")
	flags.StringVar(&f.cfg.RegistryTenant, "registry-tenant", control.DefaultTenant, "tenant whose users may read an external registry in the console, or *")
	trustedProxiesFlag(flags, &f.proxies)
	command.FromEnvironment(flags, "log-level", "log-format", "shutdown-delay")
	return cmd
}

// proxyList is the value of --trusted-proxies.
type proxyList struct{ *httpserver.Proxies }

func (proxyList) Type() string { return "networks" }

func (p proxyList) Set(text string) error { return p.UnmarshalText([]byte(p.String() + "," + text)) }

func trustedProxiesFlag(flags *pflag.FlagSet, p *httpserver.Proxies) {
	flags.Var(proxyList{p}, "trusted-proxies", "addresses or networks of the proxies whose X-Forwarded-For header names the caller")
}

// check validates the flags and completes f.cfg.
func (f *gatewayFlags) check(a *app) (err error) {
	host, _, err := net.SplitHostPort(f.listen)
	if err != nil {
		return errors.New("--listen: want HOST:PORT")
	}
	if err := checkTLSFlags(host, f.certFile, f.keyFile, f.plain); err != nil {
		return err
	}
	switch {
	case min(f.cfg.MaxClients, f.cfg.MaxReaders) < 1 || max(f.cfg.MaxClients, f.cfg.MaxReaders) > 1e6:
		return errors.New("--max-clients and --max-readers: want 1 to 1000000")
	case (len(f.cfg.Brokers) == 0) != (len(f.cfg.ControlPlanes) == 0):
		return errors.New("give --brokers and --controlplane together")
	case f.builtinRegistry && (f.registry.URL == "" || f.registry.CAFile != ""):
		return errors.New("--registry-builtin needs --registry, and takes its CA from --ca or the context")
	case f.cfg.RegistryTenant != "*" && !control.ValidName(f.cfg.RegistryTenant):
		return errors.New("--registry-tenant: want a tenant's name or *")
	case f.shutdownDelay < 0:
		return errors.New("--shutdown-delay must not be negative")
	}
	if f.cfg.Memory = config.CgroupMemory(); f.memory != "" {
		if f.cfg.Memory, err = control.ParseBytes(f.memory); err != nil || f.cfg.Memory < 64<<20 {
			return errors.New("--memory: want a size of at least 64MiB")
		}
	}
	if err := (*config.Origins)(&f.cfg.Origins).UnmarshalText([]byte(strings.Join(f.cfg.Origins, ","))); err != nil {
		return fmt.Errorf("--origins: %w", err)
	}
	if f.cfg.Logger, err = a.serverLogger(new(slog.LevelVar), f.level, f.format); err != nil {
		return err
	}
	return errors.Join(f.locateCluster(a), f.loadCertificate())
}

func (f *gatewayFlags) locateCluster(a *app) (err error) {
	t := &connect.Target{}
	if len(f.cfg.Brokers) == 0 {
		t, err = a.Conn.Target()
	} else {
		err = t.Redirect(strings.ReplaceAll(strings.Join(f.cfg.Brokers, ","), " ", ""))
		t.HTTP = strings.ReplaceAll(strings.Join(f.cfg.ControlPlanes, ","), " ", "")
	}
	if err != nil {
		return err
	}
	if len(t.Addresses) == 0 || t.HTTP == "" {
		return errors.New("a gateway needs --brokers and --controlplane, or a context with both")
	}
	f.cfg.Brokers, f.cfg.ControlPlanes, f.cfg.CA = connect.WithSchemes(t.Addresses), strings.Split(t.HTTP, ","), []byte(t.CA)
	if _, err := control.NewClient(t.Client()); err != nil {
		return fmt.Errorf("--controlplane: %w", err)
	}
	if f.cfg.SchemaRegistry, err = f.registry.Registry(a.Process.Getenv("HOME"), t.SchemaRegistry); err != nil {
		return err
	}
	if f.builtinRegistry {
		f.cfg.SchemaRegistry.Builtin = true
	}
	if a.Global.Ca != "" {
		f.cfg.CA, err = identity.ReadPEM(a.Global.Ca)
	}
	return err
}

// loadCertificate reads the certificate, if there is one. After an error the previous one stays.
func (f *gatewayFlags) loadCertificate() error {
	if f.certFile == "" {
		return nil
	}
	cert, err := readCertificate(f.certFile, f.keyFile)
	if err != nil {
		return err
	}
	if f.certificate.Load() != nil && (time.Now().After(cert.Leaf.NotAfter) || time.Now().Before(cert.Leaf.NotBefore)) {
		return fmt.Errorf("--tls-cert is valid only from %v to %v", cert.Leaf.NotBefore, cert.Leaf.NotAfter)
	}
	f.certificate.Store(cert)
	return nil
}

func (f *gatewayFlags) server(a *app) (s *gateway.Server, err error) {
	if err := f.check(a); err != nil {
		return nil, err
	}
	registry := node.NewRegistry(a.Process.Build().Version)
	s, f.cfg.Registerer = &gateway.Server{Metrics: registry, ShutdownDelay: f.shutdownDelay}, registry
	if f.certFile != "" {
		s.Ready = func() error {
			if c := identity.ExpiryCheck(f.certificate.Load().Leaf.NotAfter, time.Now()); !c.OK {
				return code.New(code.Unavailable, "%s", c.Reason)
			}
			return nil
		}
		s.TLS = &tls.Config{
			MinVersion:     tls.VersionTLS13,
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return f.certificate.Load(), nil },
		}
	}
	s.Gateway, s.Handler, err = gateway.New(f.cfg, nil, f.proxies)
	return s, err
}

// isGatewaySetting reports whether a variable sets the gateway of `margay serve`. It does not match the
// prefix alone, because Kubernetes gives it to the variables of a service named margay-gateway.
func isGatewaySetting(variable string) bool {
	name, ok := strings.CutPrefix(variable, "MARGAY_GATEWAY_")
	return ok && slices.Contains([]string{"ORIGINS", "MAX_CLIENTS", "MAX_READERS", "TRUSTED_PROXIES", "REGISTRY", "REGISTRY_CA", "REGISTRY_TENANT"}, name)
}

func (a *app) runGateway(ctx context.Context, f *gatewayFlags) error {
	server, err := f.server(a)
	if err != nil {
		return exit.Misuse("%w", err)
	}
	for _, variable := range a.Process.Environment() {
		if name, _, _ := strings.Cut(variable, "="); isGatewaySetting(name) {
			f.cfg.Logger.Warn("ignoring a variable that configures `margay serve`; use the flags of `margay gateway`", "variable", name)
		}
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", f.listen)
	if err != nil {
		return &exit.Error{Err: err, Code: exit.Refused, Do: "choose another address with --listen"}
	}
	hangup, release := a.hangups()
	defer release()
	defer a.fitRuntime(f.cfg.Memory)()
	url := "http://" + l.Addr().String()
	if server.TLS != nil {
		url = "https://" + l.Addr().String()
	}
	err = a.PrintOutcome(map[string]any{"http": url, "pid": os.Getpid()}, url, "the gateway is ready at "+a.Bold(url))
	if err = errors.Join(err, a.Flush()); err != nil {
		return errors.Join(err, l.Close())
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx, l) }()
	for {
		select {
		case err := <-ended:
			return err
		case <-hangup:
			if err := f.loadCertificate(); err != nil {
				f.cfg.Logger.Error("reload: invalid certificate on disk; keeping the current one", "error", err)
			}
		}
	}
}
