// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/controlplane/api"
	"margay.dev/node/dataplane"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestGatewayReachesItsOwnBrokerInMemory(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	create(t, p, control.StreamSpec{Name: "orders"})
	url := p.HTTP() + "/v1/tenants/default/namespaces/default/streams/orders/records"
	request, err := http.NewRequestWithContext(within(t), http.MethodPost, url, strings.NewReader("one"))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+p.Context().APIKey)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	if err := response.Body.Close(); err != nil || response.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("publish: %s, %v", response.Status, err)
	}
	m, err := p.Metrics()
	for _, transport := range []string{"memory", "quic", "tls"} {
		received := m[fmt.Sprintf("margay_transport_in_bytes_total{transport=%q}", transport)]
		if (received > 0) != (transport == "memory") {
			t.Errorf("%v bytes over %s (%v)", received, transport, err)
		}
	}
}

// The replicas of an application declare their group at the same moment.
func TestConcurrentGroupRequestsShareConnections(t *testing.T) {
	t.Parallel()
	const replicas = 30
	p := process.Start(t, process.Config{})
	create(t, p, control.StreamSpec{Name: "orders", Shards: new(4)})
	token, err := p.Control().Exchange(within(t))
	if err != nil {
		t.Fatal(err)
	}
	dialer := &dataplane.Dialer{CA: []byte(p.Context().CA)}
	brokers := api.Brokers{Nodes: []control.NodeDocument{{Address: p.Address()}}, Token: token.Token, LogState: "1"}
	ctx := within(t)
	type request struct {
		group   *client.Group
		release func(keep bool)
	}
	open := make(chan request, replicas)
	var starting sync.WaitGroup
	for range replicas {
		starting.Go(func() {
			c, release, err := dialer.Share(ctx, brokers)
			if err == nil {
				group := c.Queue("orders").Group("workers")
				open <- request{group, release}
				_, err = group.Declare(ctx, client.GroupConfig{})
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	starting.Wait()
	close(open)
	awaitConnections := func(most float64) {
		t.Helper()
		await.True(t, fmt.Sprint("at most ", most, " connections"), func() bool {
			m, err := p.Metrics()
			return err == nil && m["margay_connections"] <= most
		})
	}
	awaitConnections(2)
	for r := range open {
		if err := r.group.Update(ctx, client.GroupConfig{}); err != nil {
			t.Errorf("after other requests have ended: %v", err)
		}
		r.release(true)
	}
	awaitConnections(0)
}
