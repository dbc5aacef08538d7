// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"

	"margay.dev/internal/userinput"
)

// kerberos logs in with a keytab, or else with the tickets that kinit has stored in a file.
func (s *settings) kerberos(j jaas) (sasl.Mechanism, error) {
	service, serviceErr := s.either("sasl.kerberos.service.name", j, "serviceName")
	principal, principalErr := s.either("sasl.kerberos.principal", j, "principal")
	keys, keysErr := s.either("sasl.kerberos.keytab", j, "keyTab")
	if err := cmp.Or(serviceErr, principalErr, keysErr); err != nil {
		return nil, err
	}
	service = cmp.Or(service, "kafka")
	if strings.EqualFold(j.take("useKeyTab"), "false") {
		keys = ""
	}
	cache := cmp.Or(j.take("ticketCache"), s.getenv("KRB5CCNAME"), fmt.Sprint("/tmp/krb5cc_", os.Getuid()))
	for option := range strings.FieldsSeq("useTicketCache storeKey doNotPrompt refreshKrb5Config renewTGT renewTicket debug client") {
		j.take(option) // these steer Java's module, and do not change who logs in
	}
	realms, err := readRealms(cmp.Or(s.getenv("KRB5_CONFIG"), "/etc/krb5.conf"))
	if err != nil {
		return nil, fmt.Errorf("GSSAPI needs Kerberos's configuration, whose path KRB5_CONFIG can give: %w", err)
	}
	if keys == "" {
		return withTickets(service, strings.TrimPrefix(cache, "FILE:"), realms)
	}
	table, err := keytab.Load(s.path(keys))
	if err != nil { // the library's error may quote the keys
		return nil, fmt.Errorf("the keytab %s is missing, unreadable or not a keytab", s.path(keys))
	}
	user, realm, _ := strings.Cut(principal, "@")
	if user == "" {
		return nil, errors.New("a keytab needs sasl.kerberos.principal, or principal in sasl.jaas.config")
	}
	c := client.NewWithKeytab(user, cmp.Or(realm, realms.LibDefaults.DefaultRealm), table, realms, client.DisablePAFXFAST(true))
	return kerberos.Auth{Client: c, Service: service}.AsMechanism(), nil
}

// canonicalization matches a setting whose value "fallback", the default of RHEL 9, the library refuses.
var canonicalization = regexp.MustCompile(`(?im)^[ \t]*dns_canonicalize_hostname[ \t]*=.*$`)

func readRealms(path string) (*config.Config, error) {
	text, err := userinput.ReadText8Bit(path)
	if err != nil {
		return nil, err
	}
	// The setting has no effect here: the service's principal always has the host that the broker advertises.
	realms, err := config.NewFromString(canonicalization.ReplaceAllString(string(text), ""))
	if _, partial := errors.AsType[config.UnsupportedDirective](err); partial {
		return realms, nil
	}
	return realms, err
}

func withTickets(service, path string, realms *config.Config) (sasl.Mechanism, error) {
	if info, err := os.Stat(path); err != nil || info.Size() == 0 {
		return nil, fmt.Errorf("GSSAPI needs a keytab, or tickets in the file %s: run kinit with KRB5CCNAME=FILE:PATH", path)
	}
	return kerberos.Kerberos(func(context.Context) (kerberos.Auth, error) { // kinit may have renewed the tickets
		tickets, err := credentials.LoadCCache(path)
		if err != nil {
			return kerberos.Auth{}, fmt.Errorf("read the tickets in %s: %w", path, err)
		}
		c, err := client.NewFromCCache(tickets, realms, client.DisablePAFXFAST(true))
		return kerberos.Auth{Client: c, Service: service}, err
	}), nil
}
