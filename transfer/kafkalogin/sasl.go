// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// httpTimeout bounds a request for a token or for credentials.
const httpTimeout = 10 * time.Second

// mechanism describes a SASL mechanism.
type mechanism struct {
	modules []string // the JAAS login modules that suit it
	handler []string // the Java callback handlers that do what build does
	build   func(*settings, jaas) (sasl.Mechanism, error)
}

var (
	passwordModules = []string{"PlainLoginModule", "ScramLoginModule"}

	mechanisms = map[string]mechanism{
		"PLAIN":         {modules: passwordModules, build: (*settings).plain},
		"SCRAM-SHA-256": {modules: passwordModules, build: withScram(scram.Auth.AsSha256Mechanism)},
		"SCRAM-SHA-512": {modules: passwordModules, build: withScram(scram.Auth.AsSha512Mechanism)},
		"OAUTHBEARER":   {[]string{"OAuthBearerLoginModule"}, []string{"OAuthBearerLoginCallbackHandler"}, (*settings).oauth},
		"AWS_MSK_IAM":   {[]string{"IAMLoginModule"}, []string{"IAMClientCallbackHandler"}, (*settings).aws},
		"GSSAPI":        {modules: []string{"Krb5LoginModule"}, build: (*settings).kerberos},
	}
)

func (s *settings) mechanism() (sasl.Mechanism, error) {
	j, err := parseJAAS(s.get("sasl.jaas.config"))
	if err != nil {
		return nil, err
	}
	name := strings.ToUpper(s.get("sasl.mechanism"))
	if name == "" && (j.module == "Krb5LoginModule" || s.get("sasl.kerberos.service.name") != "") {
		name = "GSSAPI" // the default of Kafka's clients
	}
	m, known := mechanisms[name]
	if !known {
		return nil, fmt.Errorf("sasl.mechanism=%.40q: want one of %s", name, strings.Join(slices.Sorted(maps.Keys(mechanisms)), ", "))
	}
	if j.module != "" && !slices.Contains(m.modules, j.module) {
		return nil, fmt.Errorf("sasl.jaas.config: %s does not suit sasl.mechanism=%s: want %s", j.module, name, strings.Join(m.modules, " or "))
	}
	for _, setting := range []string{"sasl.login.callback.handler.class", "sasl.client.callback.handler.class"} {
		class := s.get(setting)
		if class != "" && !slices.Contains(m.handler, class[strings.LastIndexByte(class, '.')+1:]) {
			return nil, fmt.Errorf("%s=%.200q is not supported with %s: only Java can run it", setting, class, name)
		}
	}
	built, err := m.build(s, j)
	if err != nil {
		return nil, err
	}
	if left := slices.Sorted(maps.Keys(j.options)); len(left) > 0 {
		return nil, fmt.Errorf("sasl.jaas.config: the option %s is not supported with %s", left[0], name)
	}
	return built, nil
}

// either returns a value that librdkafka has as a setting, and Java as a JAAS option.
func (s *settings) either(setting string, j jaas, option string) (string, error) {
	a, b := s.get(setting), j.take(option)
	if a != "" && b != "" && a != b {
		return "", fmt.Errorf("%s differs from %s in sasl.jaas.config: remove one", setting, option)
	}
	return cmp.Or(a, b), nil
}

func (s *settings) userAndPassword(j jaas) (user, password string, _ error) {
	user, userErr := s.either("sasl.username", j, "username")
	password, passwordErr := s.either("sasl.password", j, "password")
	if err := cmp.Or(userErr, passwordErr); err != nil {
		return "", "", err
	}
	if user == "" || password == "" {
		return "", "", errors.New("the login needs sasl.username and sasl.password, or sasl.jaas.config with username and password")
	}
	return user, password, nil
}

func (s *settings) plain(j jaas) (sasl.Mechanism, error) {
	user, password, err := s.userAndPassword(j)
	return plain.Auth{User: user, Pass: password}.AsMechanism(), err
}

func withScram(as func(scram.Auth) sasl.Mechanism) func(*settings, jaas) (sasl.Mechanism, error) {
	return func(s *settings, j jaas) (sasl.Mechanism, error) {
		user, password, err := s.userAndPassword(j)
		return as(scram.Auth{User: user, Pass: password, IsToken: strings.EqualFold(j.take("tokenauth"), "true")}), err
	}
}

// jaas is the value of sasl.jaas.config.
type jaas struct {
	module  string // the class of the login module, without its package
	options map[string]string
}

var (
	jaasHead   = regexp.MustCompile(`^([\w.$]+)\s+(?i:required|requisite|sufficient|optional)\b`)
	jaasOption = regexp.MustCompile(`(?s)^\s*([\w.-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s;"']+))`)
	jaasEscape = regexp.MustCompile(`(?s)\\.`)
)

// parseJAAS parses MODULE FLAG NAME="VALUE"...; with any final semicolon. An empty text has no options.
func parseJAAS(text string) (jaas, error) {
	j := jaas{options: map[string]string{}}
	if text == "" {
		return j, nil
	}
	head := jaasHead.FindStringSubmatch(text)
	if head == nil {
		return j, errors.New(`sasl.jaas.config: want MODULE required NAME="VALUE" ...;`)
	}
	j.module = head[1][strings.LastIndexByte(head[1], '.')+1:]
	rest, last := text[len(head[0]):], j.module
	for option := jaasOption.FindStringSubmatch(rest); option != nil; option = jaasOption.FindStringSubmatch(rest) {
		last = option[1]
		j.options[last] = jaasEscape.ReplaceAllStringFunc(option[2]+option[3], unescape) + option[4]
		rest = rest[len(option[0]):]
	}
	if rest = strings.TrimSpace(rest); rest != "" && rest != ";" {
		return j, fmt.Errorf(`sasl.jaas.config: after %s, want NAME="VALUE" or the final semicolon`, last)
	}
	return j, nil
}

// unescape follows Java's StreamTokenizer, with which Kafka reads the line.
func unescape(escape string) string {
	if i := strings.Index("abfnrtv", escape[1:]); i >= 0 {
		return "\a\b\f\n\r\t\v"[i : i+1]
	}
	return escape[1:]
}

// take returns an option and removes it, so that those which remain are not understood.
func (j jaas) take(name string) string {
	value := j.options[name]
	delete(j.options, name)
	return value
}
