// SPDX-License-Identifier: Apache-2.0

// Package kafkalogin reads the files in which Kafka's users keep their brokers and logins: Java's
// client.properties, librdkafka's configuration, and YAML with the same names.
//
// No setting is ignored silently. One that concerns security and is not understood is refused, and
// any other is listed in [Login.Unused]. Errors never quote a value that may be a secret.
//
// This package is not an API: it changes freely between releases.
package kafkalogin

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"

	"margay.dev/internal/userinput"
)

// Login is the way to a Kafka cluster.
type Login struct {
	Brokers  []string       // HOST:PORT of the bootstrap servers
	ClientID string         // empty if the file sets none
	TLS      *tls.Config    // nil for plaintext
	SASL     sasl.Mechanism // nil for no login
	Unused   []string       // the names of the settings that have no effect, sorted
}

// Load reads a file. If brokers is not empty, it replaces the file's bootstrap.servers. A later login
// calls warn, on any goroutine, if it uses another identity than the user may have meant.
func Load(path, brokers string, getenv func(string) string, warn func(format string, args ...any)) (*Login, error) {
	text, err := userinput.ReadText8Bit(path)
	if err != nil {
		return nil, err
	}
	s := &settings{values: map[string]string{}, used: map[string]bool{}, dir: filepath.Dir(path), getenv: getenv, warn: warn}
	if err := s.parse(string(text), filepath.Ext(path)); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	login, err := s.login(brokers)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return login, nil
}

func (s *settings) login(brokers string) (*Login, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	if brokers == "" {
		brokers = s.get("bootstrap.servers")
	}
	if brokers == "" {
		return nil, errors.New("bootstrap.servers is not set: add it, with the HOST:PORT of a broker")
	}
	l := &Login{ClientID: s.get("client.id")}
	var err error
	if l.Brokers, err = ParseBrokers(brokers); err != nil {
		return nil, fmt.Errorf("bootstrap.servers: %w", err)
	}
	useTLS, useSASL, err := s.protocol()
	if err != nil {
		return nil, err
	}
	if useTLS {
		if l.TLS, err = s.tlsConfig(); err != nil {
			return nil, err
		}
	}
	if useSASL {
		if l.SASL, err = s.mechanism(); err != nil {
			return nil, err
		}
	}
	l.Unused = s.unused()
	return l, nil
}

func (s *settings) protocol() (useTLS, useSASL bool, _ error) {
	switch protocol := s.get("security.protocol"); strings.ToUpper(protocol) {
	case "":
		// Kafka's clients would connect in plaintext, which the author of such a file cannot have meant.
		if i := slices.IndexFunc(s.unused(), concernsSecurity); i >= 0 {
			return false, false, fmt.Errorf("%s needs security.protocol: set it to SSL, SASL_SSL or SASL_PLAINTEXT", s.unused()[i])
		}
		return false, false, nil
	case "PLAINTEXT":
		return false, false, nil
	case "SSL":
		return true, false, nil
	case "SASL_PLAINTEXT":
		return false, true, nil
	case "SASL_SSL":
		return true, true, nil
	default:
		return false, false, fmt.Errorf("security.protocol=%.40q: want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", protocol)
	}
}

// ParseBrokers splits a list of HOST[:PORT] at commas and spaces. It drops the name of a listener, as
// in SASL_SSL://HOST:PORT, as Kafka's clients do. The default port is 9092.
func ParseBrokers(list string) ([]string, error) {
	var brokers []string
	for given := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		address := given
		if _, rest, found := strings.Cut(given, "://"); found {
			address = rest
		}
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			host, port, err = net.SplitHostPort(address + ":9092")
		}
		number, _ := strconv.ParseUint(port, 10, 32)
		if strings.ContainsAny(given, `"'#;`) {
			return nil, fmt.Errorf("%.100q is not HOST:PORT: Kafka's files have no quotes around a value, and no comment after it", given)
		}
		if err != nil || host == "" || number == 0 || number > 65535 || strings.ContainsAny(host, "/@=") {
			return nil, fmt.Errorf("%.100q is not HOST:PORT", given)
		}
		brokers = append(brokers, net.JoinHostPort(host, port))
	}
	if len(brokers) == 0 {
		return nil, errors.New("the list is empty")
	}
	return brokers, nil
}
