// SPDX-License-Identifier: Apache-2.0

package contextcmd_test

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/wire/control"
)

const nodeContext = "{name: local, addresses: ['n1:7420'], http: 'https://n1:7423', ca: \"a\\nb\\n\", api_key: mgk_secret}"

func emptyHome(t *testing.T) clitest.Shell {
	return clitest.Shell{Env: map[string]string{"HOME": t.TempDir()}}
}

func TestExportedContextCanBeAdded(t *testing.T) {
	container := emptyHome(t)
	container.MustRun(t, nodeContext, "context add local -")
	same := control.Context{
		Name: "docker", Addresses: []string{"n1:7420"}, HTTP: "https://n1:7423", CA: "a\nb\n", APIKey: "mgk_secret",
		Tenant: "default", Namespace: "default",
	}
	published := same
	published.Addresses, published.HTTP = []string{}, "https://127.0.0.1:7433"

	for flags, want := range map[string]control.Context{"": same, "-o json": same, "--address " + published.HTTP: published} {
		host := emptyHome(t)
		host.MustRun(t, nodeContext, "context add earlier -")
		host.MustRun(t, container.MustRun(t, "", "context export "+flags), "context add docker - --use")
		got, err := control.LoadContext(filepath.Join(host.Env["HOME"], ".config/margay/contexts/docker.yaml"))
		if err != nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("export %s: %v, %v", flags, got, err)
		}
		if current := host.MustRun(t, "", "context show -o raw"); current != "docker\n" {
			t.Errorf("the current context is %q", current)
		}
	}
}

func TestFailedExportLeavesTheContextAlone(t *testing.T) {
	exported := emptyHome(t).Run(t.Context(), "context", "export")
	if exported.Code != 2 || exported.Out != "" {
		t.Errorf("export without a context: %+v", exported)
	}
	host := emptyHome(t)
	host.MustRun(t, nodeContext, "context add docker -")
	if got := host.Run(t.Context(), "context", "add", "docker", "-"); got.Code != 2 || !strings.Contains(got.Err, "empty") {
		t.Errorf("add without input: %+v", got)
	}
	if got := host.MustRun(t, "", "context export"); !strings.Contains(got, "mgk_secret") {
		t.Errorf("the context became %q", got)
	}
}

func TestExportWaitsForAStartingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		container := emptyHome(t)
		if got := container.Run(t.Context(), "context", "export", "--wait"); got.Code != 2 {
			t.Errorf("no node started: %+v", got)
		}
		exported := make(chan string)
		go func() { exported <- container.MustRun(t, "", "context export --wait") }()
		synctest.Wait()
		container.MustRun(t, nodeContext, "context add local -")
		if got := <-exported; !strings.Contains(got, "mgk_secret") {
			t.Errorf("exported %q", got)
		}
	})
}
