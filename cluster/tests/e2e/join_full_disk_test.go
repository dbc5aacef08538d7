// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestStatusNamesTheFullDisksOfJoinedNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for several failed elections")
	}
	t.Parallel()
	const cause = "most of the catalog's voters have a full disk"
	c := cluster.Start(t, cluster.Config{Store: local.Joined})
	setDisks := func(condition local.Disk) {
		t.Helper()
		if err := c.SetCatalogDisk(condition, c.Brokers()...); err != nil {
			t.Fatal(err)
		}
	}
	create := func(name string) error {
		_, err := c.Control().Logs(control.PresetStream).Create(within(t), control.DefaultTenant, control.DefaultNamespace, control.LogSpec{Name: name})
		return err
	}

	setDisks(local.DiskFull)
	if create("first") == nil {
		t.Fatal("full disks have stored a change")
	}
	await.True(t, "the cause in the status", func() bool {
		s, _ := c.Control().Status(within(t))
		return slices.ContainsFunc(s.Checks, func(c control.StatusCheck) bool { return strings.Contains(c.Reason, cause) })
	})
	if out := operator.Run(t, c.Context(), refused, "status"); !strings.Contains(out, cause) || strings.Contains(out, "node recover") {
		t.Errorf("the status does not blame the disks alone:\n%s", out)
	}
	await.True(t, "the cause in the refusal of a change", func() bool { // an attempt may time out instead
		err := create("second")
		return err != nil && strings.Contains(err.Error(), cause)
	})

	restarted := c.Brokers()[0]
	c.Kill(restarted)
	c.Start(restarted)
	await.True(t, "the cause on the HTTP port of a restarted node", func() bool {
		req, _ := http.NewRequestWithContext(within(t), http.MethodGet, c.Process(restarted).HTTP+"/readyz/replicas", nil)
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return false
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		return strings.Contains(string(body), cause)
	})

	setDisks(local.DiskHealthy)
	await.True(t, "a healthy status", func() bool {
		s, _ := c.Control().Status(within(t))
		return s.Verdict == control.Healthy
	})
}
