// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
)

func TestErrorNamesTheRemoteInstanceRatherThanLoopback(t *testing.T) {
	c, err := NewClient(ClientConfig{
		Address: "https://127.0.0.1:7423,https://n1.test:7423", APIKey: "mgk_key",
		Dial: func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: errors.New("no route")}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Exchange(t.Context()); err == nil || !strings.Contains(err.Error(), "n1.test") {
		t.Errorf("got %v", err)
	}
}
