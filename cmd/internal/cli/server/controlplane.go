// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane"
	"margay.dev/controlplane/api"
	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/leaderrack"
	"margay.dev/gateway"
	"margay.dev/internal/httpserver"
	"margay.dev/node/dataplane"
	"margay.dev/wire/control"
)

type controlPlaneFlags struct {
	instance                           controlplane.InstanceConfig
	listen, contextFile, level, format string
	brokerCA                           string
	advertise                          []string
	proxies                            httpserver.Proxies
}

func (a *app) controlPlaneCommand() *cobra.Command {
	var f controlPlaneFlags
	cmd := &cobra.Command{
		Use:   "controlplane",
		Short: "Run a control-plane instance of a cluster",
		Long: `Run the service that stores the catalog, places shards, issues tokens and serves the REST
API, including trims, purges and schedules. Records never pass through it.

With --postgres, any number of instances share one database and keep no state of their own. With
--data, a single instance keeps the catalog in a file. If Postgres is down, the instance waits.

Create the certificates with ` + "`margay cert`" + `. One HTTPS port serves clients, brokers, /livez, /readyz
and /metrics. A renewed certificate is picked up without a restart.

--write-context saves a context with the admin API key, and updates it as brokers register. To keep
a password off the command line, set MARGAY_POSTGRES or PGPASSWORD. To change it without a restart,
use --postgres-file or PGPASSFILE.`,
		Example: `  margay controlplane --name cp1 --certs certs --data ./control --write-context admin.yaml
  margay controlplane --name cp1 --certs certs --listen 0.0.0.0:7421 --postgres postgres://db.example.com/margay`,
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
		RunE:        func(cmd *cobra.Command, _ []string) error { return a.runControlPlane(cmd.Context(), &f) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.instance.Name, "name", "cp1", "name of this instance and of its certificate")
	flags.StringVar(&f.instance.Certs, "certs", "certs", "directory with ca.crt, NAME.crt, NAME.key and controlplane.secret")
	flags.StringVar(&f.instance.Dir, "data", "", "directory of the embedded catalog")
	flags.StringVar(&f.instance.Postgres, "postgres", "", "connection URL of the PostgreSQL database")
	flags.StringVar(&f.instance.PostgresFile, "postgres-file", "", "file with that URL, read again for each new connection")
	flags.StringVar(&f.listen, "listen", "127.0.0.1:"+connect.DefaultHTTPPort, "address to listen on")
	flags.StringSliceVar(&f.advertise, "advertise", nil, "URLs of all instances, for --write-context (default: this instance)")
	flags.StringSliceVar(&f.instance.Gateways, "gateways", nil, "HTTPS URLs of the gateways, to which the Python and TypeScript clients are directed")
	flags.StringVar(&f.contextFile, "write-context", "", "file to write the admin context to")
	flags.StringVar(&f.brokerCA, "broker-ca", "", "PEM file with the brokers' tls.ca, if they have one")
	flags.BoolVar(&f.instance.RestoreAdminKey, "restore-admin-key", false, "make the admin key valid again if it was revoked")
	flags.StringVar(&f.level, "log-level", "info", "debug, info, warn or error")
	flags.StringVar(&f.format, "log-format", "text", "text or json")
	f.instance.HealAfter, f.instance.RebalanceAfter = controlplane.DefaultHealAfter, controlplane.DefaultRebalanceAfter
	flags.Var((*delayOrOff)(&f.instance.HealAfter), "heal-after", "time that a broker may be down or full before its replicas are rebuilt on others")
	flags.Var((*delayOrOff)(&f.instance.RebalanceAfter), "rebalance-after", "time that all brokers must have been up before an automatic rebalance")
	flags.IntVar(&f.instance.MaxMoves, "max-moves", controlplane.DefaultMaxMoves, "number of moves that one broker takes part in at a time")
	flags.IntVar(&f.instance.MaxFill, "max-fill", 85, "percentage of a broker's disk that automatic moves may fill: 20 to 100")
	flags.StringSliceVar(&f.instance.LeaderRacks, "leader-rack", nil, "`[PATTERN=]RACK` that should lead all logs, or those that match a pattern such as prod/orders-*; may be repeated")
	flags.IntVar((*int)(&f.instance.MaxFormat), "max-format", 0, maxFormatUsage)
	trustedProxiesFlag(flags, &f.proxies)
	command.FromEnvironment(flags, "gateways", "heal-after", "rebalance-after", "max-moves", "max-fill", "leader-rack", "max-format",
		"postgres", "postgres-file", "log-level", "log-format")
	return cmd
}

// delayOrOff is a flag for a positive duration, or "off", which it stores as a negative one. It refuses
// zero, which could mean either at once or never.
type delayOrOff time.Duration

func (d *delayOrOff) String() string { return (*command.Duration)(d).String() }
func (d *delayOrOff) Type() string   { return "duration|off" }

func (d *delayOrOff) Set(s string) error {
	if strings.EqualFold(s, "off") {
		*d = -1
	} else if (*command.Duration)(d).Set(s) != nil || *d <= 0 {
		return errors.New("want a duration above zero, such as 30s, or off")
	}
	return nil
}

// config checks the flags and completes the instance's configuration, except for its listener and data plane.
func (f *controlPlaneFlags) config(a *app) (controlplane.InstanceConfig, error) {
	cfg := f.instance
	if (cfg.Dir == "") == (cfg.Postgres+cfg.PostgresFile == "") {
		return cfg, errors.New("give either --data or --postgres")
	}
	if cfg.MaxMoves < 1 {
		return cfg, errors.New("--max-moves: want at least 1")
	}
	if cfg.MaxFill < 20 || cfg.MaxFill > 100 {
		return cfg, errors.New("--max-fill: want a percentage from 20 to 100")
	}
	if _, err := leaderrack.Parse(cfg.LeaderRacks); err != nil {
		return cfg, fmt.Errorf("--leader-rack: %w", err)
	}
	cfg.Version, cfg.Level = a.Process.Build().Version, new(slog.LevelVar)
	var err error
	if cfg.Logger, err = a.serverLogger(cfg.Level, f.level, f.format); err != nil {
		return cfg, err
	}
	if _, _, err := net.SplitHostPort(f.listen); err != nil {
		return cfg, errors.New("--listen: want HOST:PORT")
	}
	for i, address := range f.advertise {
		host := strings.TrimPrefix(strings.TrimSpace(address), "https://")
		if host == "" || strings.Contains(host, "://") {
			return cfg, errors.New("--advertise: want https://HOST:PORT")
		}
		f.advertise[i] = "https://" + host
	}
	for i, address := range cfg.Gateways {
		// Clients send their keys there, so they accept nothing else.
		u, err := url.Parse(strings.TrimSpace(address))
		if err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil || strings.ContainsAny(address, "?#") {
			return cfg, errors.New("--gateways: want https://HOST:PORT")
		}
		cfg.Gateways[i] = u.String()
	}
	return cfg, cfg.Validate()
}

// serverLogger returns the logger that --log-level and --log-format describe, and sets current.
func (a *app) serverLogger(current *slog.LevelVar, level, format string) (*slog.Logger, error) {
	if current.UnmarshalText([]byte(level)) != nil {
		return nil, errors.New("--log-level: want debug, info, warn or error")
	}
	switch options := (&slog.HandlerOptions{Level: current}); strings.ToLower(format) {
	case "text":
		return slog.New(slog.NewTextHandler(a.Streams.Err, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(a.Streams.Err, options)), nil
	}
	return nil, errors.New("--log-format: want text or json")
}

// dataPlane returns the control plane's access to the brokers.
func (f *controlPlaneFlags) dataPlane() (*dataplane.Dialer, error) {
	d := &dataplane.Dialer{KeepIdle: true}
	if cert, err := identity.LoadNode(f.instance.Certs, f.instance.Name); err == nil { // Run reports the error
		d.CA = cert.CA()
	}
	if f.brokerCA == "" {
		return d, nil
	}
	pem, err := identity.ReadPEM(f.brokerCA)
	if err != nil {
		return nil, fmt.Errorf("--broker-ca: %w", err)
	}
	if !x509.NewCertPool().AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("--broker-ca: %s contains no PEM certificate", f.brokerCA)
	}
	d.CA = append(append(d.CA, '\n'), pem...)
	return d, nil
}

func (a *app) runControlPlane(ctx context.Context, f *controlPlaneFlags) error {
	cfg, err := f.config(a)
	if errors.Is(err, controlplane.ErrMaxFormat) { // as a broker reports it
		return &exit.Error{Err: err, Code: exit.Refused, Data: "the control plane did not start", Do: controlPlaneRemedy(err, cfg.Name)}
	}
	if err != nil {
		return exit.Misuse("%w", err)
	}
	brokers, err := f.dataPlane()
	if err != nil {
		return exit.Misuse("%w", err)
	}
	defer brokers.Close()
	cfg.DataPlane = brokers
	if cfg.Listener, err = new(net.ListenConfig).Listen(ctx, "tcp", f.listen); err != nil {
		return &exit.Error{Err: err, Code: exit.Refused, Do: "choose another address with --listen"}
	}
	cfg.Listener = httpserver.Proxied{Listener: cfg.Listener, Proxies: f.proxies}
	urls := strings.Join(f.advertise, ",")
	if address := *cfg.Listener.Addr().(*net.TCPAddr); urls == "" {
		if address.IP.IsUnspecified() {
			address.IP = net.IPv4(127, 0, 0, 1)
		}
		urls = "https://" + address.String()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_, release := a.hangups() // SIGHUP needs no action, but must not end the process
	defer release()
	var management *gateway.Management
	cfg.WrapAPI = func(rest *api.API) http.Handler {
		settings := gateway.ManagementConfig{NamesGateways: len(cfg.Gateways) > 0, Logger: cfg.Logger}
		management = gateway.NewManagement(settings, rest)
		return management
	}
	var ready bool
	var failure error // error of the callbacks, which Run calls on this goroutine
	cfg.BrokersChanged = func(info controlplane.InstanceInfo, addresses []string) {
		if f.contextFile == "" {
			return
		}
		err := writeContext(f.contextFile, &control.Context{
			Name: info.Cluster, Addresses: addresses, HTTP: urls, CA: string(info.CA), APIKey: info.APIKey,
		})
		if !ready {
			failure = err
		} else if err != nil {
			cfg.Logger.Warn("cannot update the context file", "error", err)
		}
	}
	cfg.Ready = func(info controlplane.InstanceInfo) {
		if failure == nil {
			failure = errors.Join(a.printControlPlane(cfg.Name, info.Cluster, urls), a.Flush())
		}
		if ready = failure == nil; !ready {
			cancel()
		}
	}
	err = controlplane.Run(ctx, cfg)
	if management != nil { // nil if the catalog never opened
		management.Close()
	}
	if err = errors.Join(err, failure); err != nil && !ready {
		return &exit.Error{
			Err: err, Code: exit.Refused, Data: "the control plane did not start",
			Do: controlPlaneRemedy(err, cfg.Name),
		}
	}
	return err
}

// writeContext replaces a context file, but keeps the registry that a user has set in it.
func writeContext(file string, c *control.Context) error {
	if old, err := control.LoadContext(file); err == nil { // a missing or unreadable file is replaced
		connect.KeepRegistry(c, old)
	}
	return control.SaveContext(file, c)
}

// controlPlaneRemedy returns the advice for an instance that did not start.
func controlPlaneRemedy(err error, name string) string {
	switch {
	case errors.Is(err, catalog.ErrLocked):
		return "stop the process that has the catalog open, or choose another directory with --data"
	case errors.Is(err, controlplane.ErrMaxFormat):
		return "start it without --max-format"
	case errors.Is(err, control.ErrEarlierFormat):
		return "follow the error's advice; the catalog is unchanged"
	case errors.Is(err, catalog.ErrNewer):
		return "run the release that wrote the catalog, or a newer one"
	case errors.Is(err, catalog.ErrDamaged):
		return "restore a copy of the catalog, or start on an empty one, to which the brokers restore the logs"
	case errors.Is(err, catalog.ErrForeign):
		return "start it with the certificates and controlplane.secret that the catalog belongs to"
	}
	return "check the store and the files in --certs; `margay cert " + name + "` creates them"
}

func (a *app) printControlPlane(name, cluster, urls string) error {
	document := map[string]any{"name": name, "cluster": cluster, "http": urls, "pid": os.Getpid()}
	return a.PrintOutcome(document, urls, "control plane "+name+" of cluster "+cluster+" is ready at "+a.Bold(urls))
}
