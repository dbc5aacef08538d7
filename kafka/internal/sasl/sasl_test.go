// SPDX-License-Identifier: Apache-2.0

package sasl

import (
	"strings"
	"testing"

	"github.com/xdg-go/scram"

	"margay.dev/internal/brokerapi"
)

func noUsers(brokerapi.LoginName) *brokerapi.SCRAM { return nil }

// The broker may learn of a key only after its challenge.
func TestProofIsValidOnlyInItsOwnExchange(t *testing.T) {
	client, _ := scram.SHA256.NewClient("acme/prod/shop", "secret", "")
	conversation := client.NewConversation()
	first, _ := conversation.Step("")
	exchange, err := StartSCRAM(SCRAM256, first, noUsers)
	if err != nil {
		t.Fatal(err)
	}
	final, _ := conversation.Step(exchange.Challenge)
	if _, valid := exchange.Verify(final, nil); valid {
		t.Error("an unknown user has logged in")
	}
	v := brokerapi.NewSCRAM(brokerapi.SCRAMUser("acme", "shop"))
	derived, _ := client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: string(v.Salt), Iters: v.Iterations})
	v.SHA256 = brokerapi.SCRAMKeys{Stored: derived.StoredKey, Server: derived.ServerKey}
	signature, valid := exchange.Verify(final, v)
	if _, err := conversation.Step(signature); err != nil || !valid {
		t.Errorf("the proof is refused: %v", err)
	}
	_, nonce, _ := strings.Cut(first, ",r=")
	if _, valid := exchange.Verify(strings.Replace(final, ",r=", ",r="+nonce, 1), v); valid {
		t.Error("a repeated nonce is accepted with the proof of another message")
	}
	replay, _ := StartSCRAM(SCRAM256, first, noUsers)
	if _, valid := replay.Verify(final, v); valid {
		t.Error("a replay is accepted")
	}
}

func TestParseBearer(t *testing.T) {
	got, err := ParseBearer("n,a=x,\x01auth=Bearer a.b.c\x01other=1\x01namespace=acme/prod\x01provider=acme/sso\x01\x01")
	if want := (Bearer{"a.b.c", Scope{"acme", "prod"}, "acme", "sso"}); got != want || err != nil {
		t.Errorf("got %+v: %v", got, err)
	}
	for _, pairs := range []string{"", "auth=Basic a.b.c", "auth=Bearer mgk_a_b", "auth=Bearer a.b.c\x01namespace=prod", "auth=Bearer a.b.c\x01provider=sso"} {
		if _, err := ParseBearer("n,,\x01" + pairs + "\x01\x01"); err == nil {
			t.Errorf("%q is accepted", pairs)
		}
	}
}

func FuzzMessages(f *testing.F) {
	f.Add("n,,n=a/b/c,r=x", "c=biws,r=xNONCE,p=")
	f.Add("n,,n=a/b/c,r=x", "c=biws,r=xxNONCE,p="+strings.Repeat("A", 43)+"=")
	f.Add("n,,\x01auth=Bearer a.b.c\x01\x01", "")
	f.Fuzz(func(t *testing.T, first, final string) {
		_, _, _ = ParsePlain(first)
		_, _ = ParseBearer(first)
		exchange, err := StartSCRAM(SCRAM256, first, noUsers)
		if err != nil {
			return
		}
		if _, valid := exchange.Verify(strings.ReplaceAll(final, "NONCE", exchange.nonce), nil); valid {
			t.Error("an unknown user has logged in")
		}
	})
}
