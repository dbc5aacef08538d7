// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"margay.dev/internal/userinput"
)

// settings are the contents of a file. Each remembers whether it has been read.
type settings struct {
	values map[string]string
	used   map[string]bool
	dir    string // the file's directory
	getenv func(string) string
	warn   func(format string, args ...any)
}

// aliases maps a setting's other name to the one that the code reads.
var aliases = map[string]string{
	"metadata.broker.list":                              "bootstrap.servers",
	"sasl.mechanisms":                                   "sasl.mechanism",
	"sasl.oauthbearer.client.credentials.client.id":     "sasl.oauthbearer.client.id",
	"sasl.oauthbearer.client.credentials.client.secret": "sasl.oauthbearer.client.secret",
}

// The settings that this package understands, by the clients that have them.
var (
	common = strings.Fields(`bootstrap.servers client.id security.protocol sasl.mechanism sasl.kerberos.service.name
		sasl.oauthbearer.token.endpoint.url sasl.oauthbearer.scope ssl.endpoint.identification.algorithm
		ssl.keystore.location ssl.keystore.password ssl.key.password ssl.cipher.suites`)
	javaOnly = strings.Fields(`sasl.jaas.config sasl.login.callback.handler.class sasl.client.callback.handler.class
		ssl.truststore.location ssl.truststore.password ssl.truststore.type ssl.truststore.certificates
		ssl.keystore.type ssl.keystore.key ssl.keystore.certificate.chain ssl.protocol ssl.enabled.protocols`)
	librdkafkaOnly = strings.Fields(`sasl.username sasl.password sasl.kerberos.principal sasl.kerberos.keytab
		sasl.oauthbearer.method sasl.oauthbearer.client.id sasl.oauthbearer.client.secret sasl.oauthbearer.extensions
		https.ca.location ssl.ca.location ssl.ca.pem ssl.certificate.location ssl.certificate.pem ssl.key.location ssl.key.pem
		enable.ssl.certificate.verification`)
	understood = slices.Concat(common, javaOnly, librdkafkaOnly)
)

// harmless has the prefixes of security settings that only tune another client's machinery.
var harmless = strings.Fields(`sasl.login.refresh. sasl.login.retry. sasl.login.connect. sasl.login.read. sasl.kerberos.ticket.renew.
	sasl.kerberos.min.time. sasl.kerberos.kinit. ssl.keymanager. ssl.trustmanager. ssl.secure.random. ssl.provider
	ssl.ca.certificate.stores security.providers`)

func hasPrefix(name string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// concernsSecurity also finds a setting whose name has a prefix, such as consumer., or other separators.
func concernsSecurity(name string) bool {
	if hasPrefix(name, harmless...) || hasPrefix(name, "schema.registry.", "schema_registry") {
		return false
	}
	words := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return r < 'a' || r > 'z' })
	return slices.ContainsFunc(words, func(w string) bool { return w == "ssl" || w == "tls" || w == "sasl" || w == "security" || w == "https" })
}

// set stores a value. Kafka's clients trim values, also passwords.
func (s *settings) set(given, value string) error {
	name, value := given, strings.TrimSpace(value)
	if usual, ok := aliases[given]; ok {
		name = usual
	}
	if earlier, ok := s.values[name]; ok && earlier != value {
		return fmt.Errorf("%s is set twice, to different values", name)
	}
	s.values[name] = value
	return nil
}

// check refuses the settings that would make the login differ from that of the file's own client.
func (s *settings) check() error {
	if s.values["config.providers"] != "" {
		return errors.New("config.providers is not supported: write the values into a copy of the file")
	}
	for _, name := range s.unused() {
		if slices.Contains(understood, name) {
			continue
		}
		if near := userinput.Nearest(strings.ToLower(name), understood); near != "" {
			return fmt.Errorf("unknown setting %q: did you mean %s?", name, near)
		}
		if concernsSecurity(name) && s.values[name] != "" {
			return fmt.Errorf("the setting %.100q is not supported: remove it if the login works without it", name)
		}
	}
	return nil
}

func (s *settings) lookup(name string) (value string, found bool) {
	s.used[name] = true
	value, found = s.values[name]
	return value, found
}

func (s *settings) get(name string) string {
	value, _ := s.lookup(name)
	return value
}

func (s *settings) unused() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.values)), func(name string) bool { return s.used[name] })
}

// oneOf returns which of several alternative settings is given, or "" if none is.
func (s *settings) oneOf(names ...string) (string, error) {
	given := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return s.get(name) == "" })
	switch len(given) {
	case 0:
		return "", nil
	case 1:
		return given[0], nil
	}
	return "", fmt.Errorf("%s exclude each other: remove all but one", strings.Join(given, " and "))
}

// path resolves a path from the file. As in Kafka's clients, a relative one starts at the working
// directory. If nothing exists there, it starts at the file's directory.
func (s *settings) path(given string) string {
	path := userinput.ExpandHome(given, s.getenv("HOME"))
	if _, err := os.Stat(path); err != nil && !filepath.IsAbs(path) {
		return filepath.Join(s.dir, path)
	}
	return path
}

// maxStore bounds a file with keys or certificates. A larger one was named by mistake.
const maxStore = 4 << 20

// contents returns the file that a setting ending in .location names, or else the setting's own value.
func (s *settings) contents(name string) ([]byte, error) {
	if !strings.HasSuffix(name, ".location") {
		return []byte(s.get(name)), nil
	}
	f, err := os.Open(s.path(s.get(name)))
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	return io.ReadAll(io.LimitReader(f, maxStore))
}
