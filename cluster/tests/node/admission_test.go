// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/cluster/margaytest"
	"margay.dev/node"
)

func TestExpiredCertificateFailsReadiness(t *testing.T) {
	var ahead atomic.Int64
	n := margaytest.Start(t, margaytest.With(func(c *node.Config) {
		c.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	}))
	ahead.Store(int64(100 * 24 * time.Hour))
	if status, body := get(t, n.HTTP()+"/readyz", ""); status != http.StatusServiceUnavailable || !strings.Contains(body, "the certificate expired at") {
		t.Errorf("/readyz: %d %s", status, body)
	}
}
