// SPDX-License-Identifier: Apache-2.0

package copies

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"margay.dev/cluster/margaytest"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestOnlyBackupAndFullGrantsReadBackups(t *testing.T) {
	ctx, n := t.Context(), margaytest.Start(t)
	cc := n.Context()
	c := &Client{TLS: &tls.Config{RootCAs: x509.NewCertPool()}, Timeout: time.Minute}
	c.TLS.RootCAs.AppendCertsFromPEM([]byte(cc.CA))
	c.nodes.Store(&[]control.NodeDocument{{Name: "n", Address: n.Address()}})
	for i, grant := range []token.Grant{
		token.FullGrant(),
		{Actions: []token.Action{token.Backup}, Resource: "*"},
		{Actions: []token.Action{token.Backup}, Resource: "default/*/*"},
		{Actions: []token.Action{token.Any}, Resource: "default/*/*"},
		{Actions: []token.Action{token.Subscribe, token.Read}, Resource: "*"},
		{Actions: []token.Action{token.Manage}, Resource: "*"},
	} {
		cfg := cc.Client()
		cfg.Token, cfg.Timeout = n.Token("default", time.Hour, grant), time.Minute
		var err error
		if c.REST, err = control.NewClient(cfg); err != nil {
			t.Fatal(err)
		}
		defer c.REST.Close()
		if _, err := c.REST.ExportCatalog(ctx); errors.Is(err, code.PermissionDenied) != (i > 1) {
			t.Errorf("the catalog with %v: %v", grant, err)
		}
		for kind := range wire.CopyObject + 1 {
			_, err := c.bounds(ctx, "n", wire.ReadCopy{}, kind)
			if errors.Is(err, code.PermissionDenied) != (i > 1) {
				t.Errorf("kind %d with %v: %v", kind, grant, err)
			}
		}
	}
}
