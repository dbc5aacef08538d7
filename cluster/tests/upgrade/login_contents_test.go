// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file covers what releases from 0.10.0 store about the Kafka logins of API keys, and those from 0.11.0
// about providers.

const loginMechanisms = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"

// loginSettings returns the settings of a Kafka listener that offers SCRAM. As in developer mode, a group does
// not wait for more members.
func loginSettings() []string {
	return []string{"kafka.mechanisms=" + loginMechanisms, "kafka.initial_rebalance_delay=0s"}
}

// heldLogin is an API key that may read the stream "versions".
type heldLogin struct {
	Name   string            `json:"name"`
	Secret string            `json:"secret"`
	Logins control.KeyLogins `json:"logins"`
}

// fillLogins leaves a key that was created with SCRAM and a subject, one that got SCRAM later, and one that
// lost it. Another has an alternative name as its subject.
func fillLogins(t *testing.T, s site) []heldLogin {
	t.Helper()
	create := func(name string, logins control.KeyLogins) heldLogin {
		return heldLogin{name, createKey(t, s, name, token.Subscribe, "default/default/versions", logins), logins}
	}
	setSCRAM := func(key heldLogin, on bool) heldLogin {
		update := control.KeyUpdate{SCRAM: &on}
		if on {
			update.Secret = key.Secret
		}
		_, err := s.control(t).Tenancy().UpdateKey(within(t), control.DefaultTenant, key.Name, update)
		must(t, err)
		key.Logins.SCRAM = on
		return key
	}
	return []heldLogin{
		create("scram-created", control.KeyLogins{SCRAM: true, Subject: "CN=shop,O=Acme", SubjectNamespace: control.DefaultNamespace}),
		setSCRAM(create("scram-added", control.KeyLogins{}), true),
		setSCRAM(create("scram-removed", control.KeyLogins{SCRAM: true}), false),
		create("alternative-name", control.KeyLogins{Subject: "URI:spiffe://acme/shop", SubjectNamespace: control.DefaultNamespace}),
	}
}

// loginsHold checks the keys' settings, and that exactly those with SCRAM can read with both of its hashes.
func loginsHold(t *testing.T, s site, want []heldLogin) {
	t.Helper()
	for _, key := range want {
		stored, err := s.control(t).Tenancy().Keys(control.DefaultTenant).Get(within(t), key.Name)
		if must(t, err); stored.KeyLogins != key.Logins {
			t.Errorf("key %s has the logins %+v, want %+v", key.Name, stored.KeyLogins, key.Logins)
		}
		auth := scram.Auth{User: "default/default/" + key.Name, Pass: key.Secret}
		if !key.Logins.SCRAM {
			wantRefusal(t, s, auth)
			continue
		}
		for _, mechanism := range []sasl.Mechanism{auth.AsSha256Mechanism(), auth.AsSha512Mechanism()} {
			k := loginClient(t, s, mechanism)
			// A broker that has just started may not have the keys yet.
			wait := await.Poll{Every: 200 * time.Millisecond, Explain: func() string { return fmt.Sprint(err) }}
			wait.True(t, fmt.Sprintf("key %s to log in with %s", key.Name, mechanism.Name()), func() bool {
				err = k.Ping(t.Context())
				return err == nil
			})
			reader := loginClient(t, s, mechanism, kgo.ConsumeTopics("versions"))
			if got := pollTo(t, reader, []heldRecord{{}}); got[0].Content != "k v0" {
				t.Errorf("key %s reads %v with %s", key.Name, got, mechanism.Name())
			}
		}
	}
}

// fillProvider leaves a provider with an audience claim.
func fillProvider(t *testing.T, s site) *control.ProviderSpec {
	t.Helper()
	// Only a login contacts the issuer, and no test logs in.
	spec := control.ProviderSpec{Name: "sso", Issuer: "https://login.invalid", Audience: "margay", AudienceClaim: "client_id"}
	stored, err := s.control(t).Tenancy().Providers(control.DefaultTenant).Create(within(t), spec)
	must(t, err)
	return &stored.ProviderSpec
}

func providerHolds(t *testing.T, s site, want *control.ProviderSpec) {
	t.Helper()
	if want == nil {
		return
	}
	stored, err := s.control(t).Tenancy().Providers(control.DefaultTenant).Get(within(t), want.Name)
	must(t, err)
	if !reflect.DeepEqual(stored.ProviderSpec, *want) {
		t.Errorf("the provider is %+v, want %+v", stored.ProviderSpec, *want)
	}
}

func loginClient(t *testing.T, s site, mechanism sasl.Mechanism, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	s.kafka = append(slices.Clip(s.listener), kgo.SASL(mechanism))
	return kafkaClient(t, s, opts...)
}

func wantRefusal(t *testing.T, s site, auth scram.Auth) {
	t.Helper()
	k := loginClient(t, s, auth.AsSha256Mechanism())
	defer k.Close()
	if err := k.Ping(within(t)); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("the SCRAM login of %s: %v, want a refusal", auth.User, err)
	}
}

func TestReleasedBinaryAcceptsTheLoginsOfThisTree(t *testing.T) {
	needReleased(t)
	p := startHeld(t)
	runSteps(t, process.Binary(t), p, "margay", []step{{command: "stream create versions"}, {command: "pub versions v0 --key k"}})
	logins := fillLogins(t, site{context: p.Context()})
	p.Stop()

	address := freeAddress(t)
	args := setFlags(append(loginSettings(), "kafka.listen="+address))
	old := process.Start(t, process.Config{Binary: *released, Data: p.Data(), Args: args})
	loginsHold(t, secureSite(old.Context(), address), logins)
}
