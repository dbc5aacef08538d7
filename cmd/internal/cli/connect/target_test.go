// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

func connectorWith(t *testing.T, g command.Globals, saved ...*control.Context) *Connector {
	t.Helper()
	home := t.TempDir()
	for _, c := range saved {
		if err := control.SaveContext(filepath.Join(home, "margay", "contexts", c.Name+".yaml"), c); err != nil {
			t.Fatal(err)
		}
	}
	if len(saved) > 0 {
		if err := os.WriteFile(filepath.Join(home, "margay", "current"), []byte(saved[0].Name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	g.Timeout = 5 * time.Second
	getenv := func(name string) string { return map[string]string{"XDG_CONFIG_HOME": home}[name] }
	return New(terminal.New(output.Streams{}), &g, &command.Process{Getenv: getenv})
}

func TestTarget(t *testing.T) {
	local := &control.Context{Name: "local", Addresses: []string{"127.0.0.1:7500"}, HTTP: "http://127.0.0.1:7501", Namespace: "shop"}
	other := &control.Context{Name: "other", Addresses: []string{"b:1"}, HTTP: "https://b:2"}
	file := filepath.Join(t.TempDir(), "context.yaml")
	if err := control.SaveContext(file, other); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		name      string
		flags     command.Globals
		saved     []*control.Context
		addresses []string
		http      string
		exit      int
	}{
		{"the current context", command.Globals{}, []*control.Context{local, other}, local.Addresses, local.HTTP, 0},
		{"a named context", command.Globals{Context: "other"}, []*control.Context{local, other}, other.Addresses, other.HTTP, 0},
		{"a file", command.Globals{Context: file}, nil, other.Addresses, other.HTTP, 0},
		{"an address alone", command.Globals{Address: "margay://127.0.0.1"}, nil, []string{"127.0.0.1:7420"}, "", 0},
		{"an IPv6 address", command.Globals{Address: "[::1]:7500"}, nil, []string{"[::1]:7500"}, "", 0},
		{"an IPv6 address without a port", command.Globals{Address: "::1"}, nil, []string{"[::1]:7420"}, "", 0},
		{"a remote address", command.Globals{Address: "broker.example"}, nil, []string{"broker.example:7420"}, "", 0},
		{"both planes", command.Globals{Address: "h:1,http://127.0.0.1:2"}, nil, []string{"h:1"}, "http://127.0.0.1:2", 0},
		{"the context's own address", command.Globals{Address: "127.0.0.1:7500"}, []*control.Context{local}, local.Addresses, local.HTTP, 0},
		{"the context's own address over TLS", command.Globals{Address: "margay+tls://127.0.0.1:7500"}, []*control.Context{local}, []string{"margay+tls://127.0.0.1:7500"}, local.HTTP, 0},
		{"two transports", command.Globals{Address: "margay+tls://h,l:2,margay://g:1,k"}, nil, []string{"margay+tls://h:7420", "margay+tls://l:2", "g:1", "k:7420"}, "", 0},
		{"no host over TLS", command.Globals{Address: "margay+tls://"}, nil, nil, "", exit.Usage},
		{"never the context's control plane for another broker", command.Globals{Address: "h:1"}, []*control.Context{local}, []string{"h:1"}, "", 0},
		{"nothing at all", command.Globals{}, nil, nil, "", exit.Usage},
		{"a missing context", command.Globals{Context: "absent"}, []*control.Context{local}, nil, "", exit.NotThere},
		{"a missing file", command.Globals{Context: "/nowhere/context.yaml"}, nil, nil, "", exit.NotThere},
		{"an invalid context name", command.Globals{Context: "NO"}, nil, nil, "", exit.Usage},
		{"an invalid address", command.Globals{Address: "ftp://x"}, nil, nil, "", exit.Usage},
		{"an empty address", command.Globals{Address: "a:1,"}, nil, nil, "", exit.Usage},
		{"no CA file", command.Globals{Address: "h:1", Ca: "/nowhere"}, nil, nil, "", exit.Usage},
	}
	for _, test := range tests {
		got, err := connectorWith(t, test.flags, test.saved...).Target()
		if exit.CodeOf(err, exit.Reads) != test.exit {
			t.Errorf("%s: %v, want exit code %d", test.name, err, test.exit)
		}
		if err == nil && (!slices.Equal(got.Addresses, test.addresses) || got.HTTP != test.http) {
			t.Errorf("%s: %v and %s, want %v and %s", test.name, got.Addresses, got.HTTP, test.addresses, test.http)
		}
	}
}

func TestFullName(t *testing.T) {
	tgt := &Target{Tenant: "acme", Namespace: "shop"}
	for in, want := range map[string][3]string{
		"orders": {"acme", "shop", "orders"}, "n/orders": {"acme", "n", "orders"}, "t/n/orders": {"t", "n", "orders"},
	} {
		tenant, namespace, name, err := tgt.FullName(in)
		if got := [3]string{tenant, namespace, name}; got != want || err != nil {
			t.Errorf("%s: %v, %v; want %v", in, got, err, want)
		}
	}
	if _, _, _, err := tgt.FullName("N O"); exit.CodeOf(err, exit.Reads) != exit.Usage {
		t.Errorf("a bad name: %v", err)
	}
}
