// SPDX-License-Identifier: Apache-2.0

// Package connect leads a command to its cluster. A [Connector] resolves the [Target] from the
// context, the environment and the flags, and opens clients of the brokers and the control plane.
// It keeps the stored context up to date with the cluster's members and CAs. The package also adds
// remedies to those clients' errors.
package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/transfer/copies"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Connect opens the data plane within the timeout. The caller closes the client.
func (conn *Connector) Connect(ctx context.Context, t *Target, options ...client.Option) (*client.Client, error) {
	if len(t.Addresses) == 0 {
		return nil, &exit.Error{
			Err: errors.New("this command needs a broker address, and the context has none"), Code: exit.Usage,
			Do: "add it to --address, as in margay://HOST:7420," + cmp.Or(t.HTTP, "http://HOST:7421"),
		}
	}
	if t.HTTP == "" && t.APIKey == "" && t.Token == "" {
		return nil, &exit.Error{
			Err: errors.New("cannot authenticate to that broker without a token or a control plane address"), Code: exit.Usage,
			Do: "give both addresses, as in --address margay://HOST:7420,http://HOST:7421, or use that node's context: --context DATA/context.yaml",
		}
	}
	address := strings.Join(WithSchemes(t.Addresses), ",")
	where := t.Context
	if t.Token != "" {
		where.APIKey = "" // with both, the identity would be ambiguous
		options = append(options, client.WithToken(t.Token))
	} else if t.HTTP != t.ControlPlanes() && t.APIKey != "" { // the user has named a plain port
		options = append([]client.Option{client.WithAPIKey(t.HTTP, t.APIKey)}, options...)
	}
	if conn.global.Address == "" { // the brokers may have been replaced since the context was written
		options = append(options, client.WithSeedSource(conn.currentBrokers(t)))
	}
	options = append(options, client.Internal.WithMemberObserver(func(instances, brokers []string) { conn.rememberMembers(t, instances, brokers) }))
	options = append(options, client.WithCAObserver(conn.caSaver(t)))
	if conn.Partial != nil {
		options = append(options, conn.partialReads())
	}
	options = append([]client.Option{client.WithContext(where)}, options...)
	ctx, cancel := context.WithTimeout(ctx, conn.global.Timeout)
	defer cancel()
	c, err := client.Internal.Connect(ctx, address, options...)
	if plane, ok := errors.AsType[controlPlaneError](err); ok {
		do := controlPlaneAdvice(plane.ControlPlane()) + "; a new client needs it for a token"
		return nil, exit.NoAnswerWithAdvice(err, "the control plane at "+plane.ControlPlane(), do)
	}
	return c, exit.NoAnswerWithAdvice(err, address, "check that a broker is running there (see `margay status`) and can be reached from here"+orAnother)
}

// currentBrokers asks the target's control plane for its brokers.
func (conn *Connector) currentBrokers(t *Target) client.SeedSource {
	return func(ctx context.Context) ([]string, error) {
		plane, err := conn.REST(t)
		if err != nil {
			return nil, err
		}
		defer plane.Close()
		return plane.BrokerAddresses(ctx)
	}
}

// controlPlaneError is in the chain of a client's error if it got no token and so dialed no broker.
type controlPlaneError interface {
	error
	ControlPlane() string
}

// WithSchemes returns the addresses, each with an explicit scheme.
func WithSchemes(addresses []string) []string {
	out := make([]string, len(addresses))
	for i, a := range addresses {
		if out[i] = a; !strings.Contains(a, "://") {
			out[i] = Scheme + a
		}
	}
	return out
}

// ConnectTo connects for a stream as the user typed it. full is its name for the broker, and name
// is for display.
func (conn *Connector) ConnectTo(ctx context.Context, stream string, options ...client.Option) (c *client.Client, full, name string, err error) {
	t, err := conn.Target()
	if err != nil {
		return nil, "", "", err
	}
	tenant, namespace, name, err := t.FullName(stream)
	if err != nil {
		return nil, "", "", err
	}
	conn.names.add(stream)
	if conn.term.Format() == output.Text && control.StoredName(stream) != stream {
		name = conn.Shown(name) // the client accepts both
	}
	c, err = conn.Connect(ctx, t, options...)
	return c, control.FullName(tenant, namespace, name), name, err
}

// AboutStream adds the stream's name to an error and, if it is missing, how to create it.
func AboutStream(err error, name string) error { return AboutPreset(control.PresetStream, err, name) }

// AboutPreset is like [AboutStream] for a log of any preset.
func AboutPreset(preset string, err error, name string) *exit.Error {
	f := &exit.Error{Err: fmt.Errorf("%s %s: %w", preset, name, err)}
	switch {
	case client.IsUnmatched(err) && preset != control.PresetCache: // a missing key of a cache looks the same
		f.Do = "check the key, or create a group that selects it; `margay group list " + name + "` shows the filters"
	case errors.Is(err, code.NotFound), errors.Is(err, client.ErrNoCache):
		f.Do = createFirst(preset, name)
		f.DoIfDeleting = "check the name with `margay " + preset + " list`"
	}
	return f
}

// createFirst returns the advice for a log that does not exist.
func createFirst(preset, name string) string {
	if control.StoredName(name) != name || control.MayBeStoredName(name) {
		name += " --kafka-topic"
	}
	return "check the name with `margay " + preset + " list`, or create it: `margay " + preset + " create " + name + "`"
}

// DeliveryOptions bound how long a publish is retried. A user waits for a single record, but a
// pipeline should ride out a restart.
func (conn *Connector) DeliveryOptions(cmd *cobra.Command, lines bool) []client.Option {
	var options []client.Option
	if lines {
		options = append(options, conn.WarnAboutSpace())
	}
	if !lines || cmd.Flags().Changed("timeout") {
		options = append(options, client.WithStallTimeout(min(conn.global.Timeout, client.MaxDeliveryTimeout)))
	}
	return options
}

// Connector opens the connections of one run.
type Connector struct {
	Partial *Partial // nil unless reads may leave out shards

	term    *terminal.Terminal
	global  *command.Globals
	process *command.Process
	names   realNames
}

// New returns a Connector. It reads global at each use, so the flags may be parsed later.
func New(term *terminal.Terminal, global *command.Globals, process *command.Process) *Connector {
	return &Connector{term: term, global: global, process: process}
}

const orAnother = ", or choose another with --context or --address"

// Reached adds a remedy to a failure to connect to the control plane at urls. A response that
// something is unavailable is not such a failure.
func Reached(err error, urls string) error {
	if !errors.Is(err, code.Unavailable) {
		return err
	}
	if _, local := errors.AsType[net.Error](err); local {
		return exit.NoAnswerWithAdvice(err, urls, controlPlaneAdvice(urls))
	}
	if _, advised := errors.AsType[*exit.Error](err); advised {
		return err
	}
	return &exit.Error{Err: err, Do: "try again; if it lasts, see `margay status` and the servers' logs"}
}

// controlPlaneAdvice returns the remedy for a control plane that does not respond. It names `margay serve` only
// for one URL on this machine. For any other, that would start an empty node.
func controlPlaneAdvice(urls string) string {
	if !strings.Contains(urls, ",") && !IsRemoteURL(urls) {
		return "check that a node (`margay serve`) or `margay controlplane` is running there" + orAnother
	}
	return "check that the control plane is running (a joined node, or `margay controlplane`) and can be reached from here" + orAnother
}

// NoShard returns the error for a shard number that a stream does not have.
func NoShard(shard uint32, shards int) error {
	return &exit.Error{
		Err: fmt.Errorf("the stream has no shard %d, only 0 to %d", shard, shards-1), Code: exit.NotThere,
		Do: "`margay stream info` lists the shards",
	}
}

// WithCopies runs a command that reads the brokers' copies.
func (conn *Connector) WithCopies(wait time.Duration, do func(*Target, *copies.Client) error) error {
	t, err := conn.Target()
	if err != nil {
		return err
	}
	return conn.WithCopiesOf(t, wait, func(c *copies.Client) error { return do(t, c) })
}

// WithCopiesOf is [Connector.WithCopies] for a target that the caller has resolved.
func (conn *Connector) WithCopiesOf(t *Target, wait time.Duration, do func(*copies.Client) error) (err error) {
	c := &copies.Client{TLS: &tls.Config{MinVersion: tls.VersionTLS13}, Timeout: conn.global.Timeout, Wait: wait}
	for _, address := range t.Addresses {
		if address, err = BrokerAddress(address); err != nil {
			return err
		}
		address, tcp := strings.CutPrefix(address, SchemeTLS)
		c.Seeds, c.TCP = append(c.Seeds, address), c.TCP || tcp
	}
	if c.REST, err = conn.REST(t); err != nil {
		return err
	}
	defer c.REST.Close()
	if t.CA != "" { // checked by REST
		c.TLS.RootCAs = x509.NewCertPool()
		c.TLS.RootCAs.AppendCertsFromPEM([]byte(cmp.Or(t.LearnedCA, t.CA)))
	}
	return do(c)
}
