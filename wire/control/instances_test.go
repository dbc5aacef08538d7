// SPDX-License-Identifier: Apache-2.0

package control_test

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"testing"

	"margay.dev/wire/control"
)

func TestClientFailsOverToAnInstanceThatATokenListed(t *testing.T) {
	serve := func(response *control.TokenResponse) *httptest.Server {
		s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(response) }))
		t.Cleanup(s.Close)
		return s
	}
	second := serve(&control.TokenResponse{Token: "second"})
	first := serve(&control.TokenResponse{Token: "first", Instances: second.URL})
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: first.Certificate().Raw})
	c, err := control.NewClient(control.ClientConfig{Address: first.URL, CA: ca, APIKey: "key"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, want := range []string{"first", "second"} {
		if got, err := c.Exchange(t.Context()); err != nil || got.Token != want {
			t.Fatalf("got %q, want %q: %v", got.Token, want, err)
		}
		first.Close()
	}
}
