// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/internal/userinput"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkalogin"
	"margay.dev/wire/control"
)

var endsInPort = regexp.MustCompile(`:\d+$`)

// isAddress distinguishes HOST:PORT from the path of a file.
func isAddress(s string) bool {
	_, err := os.Stat(s)
	return err != nil && endsInPort.MatchString(s)
}

func (k *kafkaImport) source() (remote.Endpoint, error) {
	switch {
	case k.from == "" && k.brokers == "":
		return remote.Endpoint{}, exit.Misuse("--from is required: give a file with the source's bootstrap.servers and login, or its HOST:PORT")
	case k.from != "" && !isAddress(k.from):
		return k.loadLogin("--from", k.from, k.brokers)
	case k.from != "" && k.brokers != "":
		return remote.Endpoint{}, exit.Misuse("--from and --bootstrap-server both give addresses: omit one")
	}
	brokers, err := kafkalogin.ParseBrokers(k.from + k.brokers)
	if err != nil {
		return remote.Endpoint{}, exit.Misuse("the source's address: %w", err)
	}
	return remote.Endpoint{Brokers: brokers}, nil
}

func (k *kafkaImport) loadLogin(flag, path, brokers string) (remote.Endpoint, error) {
	login, err := kafkalogin.Load(userinput.ExpandHome(path, k.Process.Getenv("HOME")), brokers, k.Process.Getenv, k.Warn)
	if err != nil {
		return remote.Endpoint{}, exit.Misuse("%s: %w", flag, err)
	}
	if len(login.Unused) > 0 {
		k.Warn("%s: the import does not use %s", path, strings.Join(login.Unused, ", "))
	}
	return remote.Endpoint{Login: *login}, nil
}

// target returns the way to Margay's Kafka listener. Without a file, the login is the context's.
func (k *kafkaImport) target(ctx context.Context) (remote.Endpoint, error) {
	if k.to != "" && !isAddress(k.to) {
		return k.loadLogin("--to", k.to, "")
	}
	t, noContext := k.Conn.Target()
	addresses := k.to
	if addresses == "" {
		if noContext != nil {
			return remote.Endpoint{}, noContext
		}
		addresses = strings.Join(defaultListeners(t), ",")
	}
	brokers, err := kafkalogin.ParseBrokers(addresses)
	if err != nil {
		return remote.Endpoint{}, exit.Misuse("--to: %w", err)
	}
	login := kafkalogin.Login{Brokers: brokers}
	if k.isDeveloperMode(ctx, brokers) {
		if noContext == nil && (t.Tenant != control.DefaultTenant || t.Namespace != control.DefaultNamespace) {
			k.Warn("warning: the listener has no TLS, as in developer mode, so the topics go to default/default")
		}
		return remote.Endpoint{Login: login}, nil
	}
	if noContext != nil {
		return remote.Endpoint{}, noContext
	}
	login.TLS = &tls.Config{MinVersion: tls.VersionTLS13}
	if t.CA != "" {
		login.TLS.RootCAs = x509.NewCertPool()
		login.TLS.RootCAs.AppendCertsFromPEM([]byte(t.CA))
	}
	namespace := t.Tenant + "/" + t.Namespace
	switch {
	case t.Token != "":
		login.SASL = oauth.Auth{Token: t.Token, Extensions: map[string]string{"namespace": namespace}}.AsMechanism()
	case t.APIKey != "":
		login.SASL = plain.Auth{User: namespace, Pass: t.APIKey}.AsMechanism()
	default:
		return remote.Endpoint{}, exit.Misuse("the context has no API key: give --to a file with the login to Margay's Kafka listener")
	}
	return remote.Endpoint{Login: login}, nil
}

// defaultListeners returns the usual address of the Kafka listener on each of a target's brokers.
func defaultListeners(t *connect.Target) (hosts []string) {
	for _, address := range t.Addresses {
		address, _ = connect.BrokerAddress(address) // a bad one is left out
		if host, _, err := net.SplitHostPort(strings.TrimPrefix(address, connect.SchemeTLS)); err == nil {
			hosts = append(hosts, net.JoinHostPort(host, "9092"))
		}
	}
	return slices.Compact(hosts)
}

// isDeveloperMode reports whether a listener on this machine speaks no TLS. Elsewhere, anyone on the path could
// pretend so, and would receive the records.
func (k *kafkaImport) isDeveloperMode(ctx context.Context, brokers []string) bool {
	for _, broker := range brokers {
		host, _, _ := net.SplitHostPort(broker) // it has been parsed
		if ip, _ := netip.ParseAddr(host); host != "localhost" && !ip.IsLoopback() {
			return false
		}
	}
	ctx, cancel := context.WithTimeout(ctx, k.Global.Timeout)
	defer cancel()
	for _, broker := range brokers {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", broker)
		if err != nil {
			continue
		}
		secure := tls.Client(conn, &tls.Config{InsecureSkipVerify: true}) // nothing is sent on it
		err = secure.HandshakeContext(ctx)
		_ = secure.Close() // likewise
		return err != nil && !errors.Is(err, context.DeadlineExceeded)
	}
	return false
}
