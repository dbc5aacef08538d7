// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/contexts"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
	"margay.dev/wire/control"
)

const (
	Scheme          = "margay://"
	SchemeTLS       = "margay+tls://"
	defaultPort     = "7420"
	DefaultHTTPPort = "7421"
)

// Target is a command's cluster and credentials: the context, overridden by environment and flags.
type Target struct {
	control.Context
	Token string // instead of the API key
	// Listed is the context's HTTP field as it was loaded. It is empty if --address has replaced that.
	Listed string
	// LearnedCA, if set, replaces CA for [Connector.REST] and [Connector.WithCopiesOf]. CA still identifies the context.
	LearnedCA string
	// OnCA, if set, receives the CAs that [Connector.REST]'s client learns in a rotation.
	OnCA func(pem []byte)
}

// Target resolves the target. Its errors are usage errors, since nothing has been tried yet.
func (conn *Connector) Target() (*Target, error) {
	t := &Target{Token: conn.global.Token}
	c, err := conn.ChosenContext()
	if err != nil {
		return nil, err
	}
	if c != nil {
		t.Context = *c
		t.HTTP, t.Listed = c.ControlPlanes(), c.HTTP
		conn.recallMembers(t)
	}
	if t.Tenant == "" {
		t.Tenant, t.Namespace = control.DefaultTenant, control.DefaultNamespace
	}
	if conn.global.Address != "" {
		if err := t.Redirect(conn.global.Address); err != nil {
			return nil, err
		}
	}
	if len(t.Addresses) == 0 && t.HTTP == "" {
		return nil, &exit.Error{
			Err:  errors.New("no server to connect to: no context is current and no --address is given"),
			Code: exit.Usage,
			Do:   "start a node with `margay serve`, or choose one with `margay context use NAME`, --context or --address",
		}
	}
	if conn.global.Ca != "" {
		pem, err := identity.ReadPEM(conn.global.Ca)
		if err != nil {
			return nil, exit.Misuse("--ca: %w", err)
		}
		t.CA = string(pem)
	}
	return t, nil
}

func isContextFile(name string) bool {
	return strings.ContainsRune(name, os.PathSeparator) || strings.HasSuffix(name, ".yaml")
}

// ChosenContext returns nil when none is named and none is current.
func (conn *Connector) ChosenContext() (*control.Context, error) {
	name := conn.global.Context
	if isContextFile(name) {
		c, err := control.LoadContext(name)
		return c, conn.ContextError(name, err)
	}
	store, err := contexts.Locate(conn.process.Getenv)
	if err != nil {
		if name == "" {
			return nil, nil // no home, so no contexts; --address may suffice
		}
		return nil, exit.Misuse("--context %s: %w", name, err)
	}
	if name == "" {
		if name, err = store.Current(); err != nil || name == "" {
			return nil, conn.ContextError("", err)
		}
	}
	c, err := store.Load(name)
	return c, conn.ContextError(name, err)
}

// ContextError adds an exit code and a remedy to an error from loading a context. It passes nil through.
func (conn *Connector) ContextError(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return &exit.Error{
			Err: fmt.Errorf("context %q does not exist: %w", name, err), Code: exit.NotThere,
			Do: "list the contexts with `margay context list`",
		}
	}
	return exit.Misuse("%w", err)
}

// Redirect replaces the addresses with those of --address, separated by commas. Brokers are
// HOST[:PORT], margay://HOST[:PORT] or, for TLS over TCP, margay+tls://HOST[:PORT]. The control
// plane is http(s)://HOST[:PORT].
//
// If no control plane is named and the brokers are not the context's own, the target has none.
// Using the context's or a guessed one could change the wrong cluster and expose a key to it.
func (t *Target) Redirect(address string) error {
	var brokers []string
	var http, carried string
	for one := range strings.SplitSeq(address, ",") {
		if strings.HasPrefix(one, "http://") || strings.HasPrefix(one, "https://") {
			http = strings.TrimPrefix(http+","+one, ",")
			continue
		}
		switch { // a part without a scheme has that of the part before it
		case strings.HasPrefix(one, SchemeTLS):
			carried = SchemeTLS
		case strings.HasPrefix(one, Scheme):
			carried = ""
		case !strings.Contains(one, "://"):
			one = carried + one
		}
		hostPort, err := BrokerAddress(one)
		if err != nil {
			return err
		}
		brokers = append(brokers, hostPort)
	}
	own := len(brokers) > 0 && !slices.ContainsFunc(brokers, func(b string) bool { return !t.has(b) })
	ownPlane := !slices.ContainsFunc(SplitURLs(http), func(url string) bool { return !slices.Contains(SplitURLs(t.Listed), url) })
	if !ownPlane || (!own && len(brokers) > 0) { // a change to a schema must not go to another cluster
		t.SchemaRegistry = nil
	}
	switch {
	case http != "":
		t.HTTP, t.Listed = http, ""
	case !own:
		t.HTTP, t.Listed = "", ""
		t.APIKey = ""
	}
	if len(brokers) > 0 || http != "" {
		t.Addresses = brokers
	}
	return nil
}

// has reports whether a broker is one of the context's, over any transport.
func (t *Target) has(broker string) bool {
	hostPort := func(s string) string { return strings.TrimPrefix(strings.TrimPrefix(s, SchemeTLS), Scheme) }
	return slices.ContainsFunc(t.Addresses, func(a string) bool { return hostPort(a) == hostPort(broker) })
}

// BrokerAddress returns host:port, prefixed with margay+tls:// if that is its transport.
func BrokerAddress(s string) (string, error) {
	if rest, ok := strings.CutPrefix(s, SchemeTLS); ok {
		hostPort, err := BrokerAddress(Scheme + rest)
		return SchemeTLS + hostPort, err
	}
	bare := strings.TrimSuffix(strings.TrimPrefix(s, Scheme), "/")
	if strings.Contains(bare, "://") {
		return "", exit.Misuse("address %q: want margay://HOST:PORT or margay+tls://HOST:PORT for a broker, or http(s)://HOST:PORT for a control plane", s)
	}
	if _, _, err := net.SplitHostPort(bare); err == nil {
		return bare, nil
	}
	withPort := net.JoinHostPort(strings.Trim(bare, "[]"), defaultPort)
	if _, _, err := net.SplitHostPort(withPort); err != nil || bare == "" || strings.ContainsAny(bare, "/ ") {
		return "", exit.Misuse("address %q: want HOST:PORT", s)
	}
	return withPort, nil
}

// FullName resolves a stream name as the user typed it. The real name of a Kafka topic becomes that of
// its log.
func (t *Target) FullName(name string) (tenant, namespace, stream string, err error) {
	tenant, namespace, stream, err = control.SplitName(control.StoredName(name), t.Tenant, t.Namespace)
	if err != nil {
		return "", "", "", exit.Misuse("%w", err)
	}
	return tenant, namespace, stream, nil
}

// REST opens the control plane's REST API.
func (conn *Connector) REST(t *Target) (*control.Client, error) {
	if t.HTTP == "" {
		return nil, &exit.Error{
			Err:  errors.New("this command needs a control plane address, and none is set"),
			Code: exit.Usage,
			Do:   "add it to --address, as in margay://HOST:7420,http://HOST:7421",
		}
	}
	cfg := t.Client()
	cfg.Address = t.HTTP // the user may have named a plain port
	cfg.Token, cfg.Timeout, cfg.UserAgent = t.Token, conn.global.Timeout, "margay/"+conn.process.Build().Version
	cfg.OnMembers = func(instances, brokers []string) { conn.rememberMembers(t, instances, brokers) }
	if t.LearnedCA != "" {
		cfg.CA = []byte(t.LearnedCA)
	}
	save := conn.caSaver(t)
	cfg.OnCA = func(pem []byte) {
		save(pem)
		if t.OnCA != nil {
			t.OnCA(pem)
		}
	}
	c, err := control.NewClient(cfg)
	if err != nil {
		return nil, exit.Misuse("%s", command.Message(err))
	}
	return c, nil
}

// IsRemoteURL reports whether other machines can use a URL.
func IsRemoteURL(address string) bool {
	u, err := url.Parse(strings.TrimSpace(address))
	return err == nil && !IsLoopbackHost(u.Hostname())
}

// IsLoopbackHost reports whether only this machine can reach a host.
func IsLoopbackHost(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
