// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/wire/control"
)

// The files empty*_test.go check one promise in every interface: an empty or zero argument, as from an
// unset variable or a search without matches, never selects what the caller has not named.

const defaultNamespace = "/v1/tenants/default/namespaces/default"

// stockedNode is a node with something of every kind that a request can delete, skip, ack or revoke.
type stockedNode struct {
	*home
	context control.Context
	native  *client.Client
	web     http.Client
	shell   clitest.Shell // much faster than a process for each command
	receipt string        // claims the message 0/1 of the queue q for the group g
	stock   string        // the latest inventory
}

// newStockedNode starts a node. In the group g of the queue q, the message 0/0 is a dead letter, 0/1 is in
// flight, and 0/2 waits.
func newStockedNode(t *testing.T) *stockedNode {
	t.Helper()
	h := newHome(t)
	h.env = append(h.env, "MARGAY_TIMEOUT=1m")
	h.serve("--set", "schema_registry.listen=127.0.0.1:0")
	k, err := control.LoadContext(h.path(".local/share/margay/context.yaml"))
	h.must(err)
	n := &stockedNode{home: h, context: *k}
	n.native, err = client.Connect(t.Context(), "", client.WithContext(*k))
	h.must(err)
	t.Cleanup(func() { n.native.Close() })
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(k.CA))
	n.web.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	t.Cleanup(n.web.CloseIdleConnections)
	n.shell.Env = map[string]string{"HOME": h.dir, "MARGAY_TIMEOUT": "1m"}
	h.must(os.WriteFile(h.path("text.avsc"), []byte(`"string"`), 0o600))
	for line := range strings.Lines(`stream create s --shards 2
		pub s record --key k
		sub s --durable r --from earliest --end
		pub s unread --key k
		kafka-group reset kg earliest --log s --create
		cache create c
		put c k value
		queue create q --shards 1
		group create q g --ack-wait 1h
		group create q other
		push q dead
		consume q --group g --count 1 --reject no
		push q running
		push q waiting
		schedule create q tick job --every 24h
		schedule pause q tick
		tenant create acme
		namespace create spare
		role create reader --grant read:*
		key create app --role reader
		provider create sso --issuer https://login.invalid --audience margay --map groups=staff:reader --block ada
		quota set default --logs 100
		signing-key rotate --delay 1h
		schema register subject ` + h.path("text.avsc")) {
		n.shell.MustRun(t, "", line)
	}
	n.read("PUT /v1/standbys/b", `{"lag_seconds":0,"shards":1}`, nil)
	var received struct{ Items []struct{ Receipt string } }
	n.read("POST "+defaultNamespace+"/queues/q/groups/g/receive?max=1&wait=20s", "", &received)
	n.receipt = received.Items[0].Receipt
	n.stock = n.inventory()
	if strings.Contains(n.stock, "status:") {
		t.Fatalf("the inventory has a problem: %s", n.stock)
	}
	return n
}

// send takes a request as "METHOD /path".
func (n *stockedNode) send(request, body string) (status int, response []byte) {
	n.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(n.t.Context(), method, n.context.HTTP+path, strings.NewReader(body))
	n.must(err)
	req.Header.Set("Authorization", "Bearer "+n.context.APIKey)
	req.Header.Set("Content-Type", "application/json")
	res, err := n.web.Do(req)
	n.must(err)
	defer res.Body.Close()
	response, err = io.ReadAll(res.Body)
	n.must(err)
	return res.StatusCode, response
}

// read sends a request that must succeed, and decodes its response unless into is nil.
func (n *stockedNode) read(request, body string, into any) {
	n.t.Helper()
	status, response := n.send(request, body)
	if status >= http.StatusMultipleChoices {
		n.t.Fatalf("%s: %d %s", request, status, response)
	}
	if into != nil {
		n.must(json.Unmarshal(response, into))
	}
}

// inventory describes all that the node holds, without the fields that change by themselves.
func (n *stockedNode) inventory() string {
	n.t.Helper()
	var text strings.Builder
	for _, path := range []string{
		"/v1/export", "/v1/signing-keys", "/v1/standbys", "/v1/audit/retention", "/v1/tenants/default/keys",
		"~/streams/s/offsets", "~/streams/q/offsets", "~/logs/s/cursors", "~/kafka-groups/kg", "~/caches/c/keys",
		"~/logs/q/groups", "~/queues/q/schedules",
	} {
		var document any
		_, response := n.send("GET "+strings.Replace(path, "~", defaultNamespace, 1), "") // a problem, if it is deleted
		n.must(json.Unmarshal(response, &document))
		fmt.Fprintln(&text, path, withoutFields(document, "last_used_at", "lag_seconds", "state", "exact", "consumers", "held", "updated", "request_id"))
	}
	return text.String()
}

func withoutFields(document any, names ...string) any {
	switch v := document.(type) {
	case []any:
		for _, item := range v {
			withoutFields(item, names...)
		}
	case map[string]any:
		for _, name := range names {
			delete(v, name)
		}
		for _, field := range v {
			withoutFields(field, names...)
		}
	}
	return document
}

// wantIntact fails the test if the node has changed since the previous call.
func (n *stockedNode) wantIntact(after string) {
	n.t.Helper()
	now := n.inventory()
	for line := range strings.Lines(now) {
		if !strings.Contains(n.stock, line) {
			n.t.Errorf("%s has changed the node, which now has %.600s", after, line)
		}
	}
	n.stock = now
}
