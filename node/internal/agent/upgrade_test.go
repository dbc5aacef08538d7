// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// dirWithCatalog returns a data directory whose saved catalog has a version.
func dirWithCatalog(t *testing.T, version control.Format) string {
	a := offlineAgent(t.TempDir())
	saved := savedCatalog{Head: brokerapi.Head{Version: 1}, Snapshot: brokerapi.Snapshot{Cluster: "lab", Version: 1, Format: version}}
	a.catalog.apply(brokerapi.Head{}, saved.asChanges())
	must(a.save(true))
	return a.cfg.Dir
}

func TestBrokerRefusesAClusterOfAnEarlierFormat(t *testing.T) {
	serves := func(change string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, `{"body":{"change":`+change+`}}`)
		}
	}
	lacksMajority := func(migrates string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(brokerapi.MigratesHeader, migrates)
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}
	for name, c := range map[string]struct {
		saved    control.Format
		joined   bool
		instance http.HandlerFunc
		refusal  string
	}{
		"version 6":                 {6, false, serves(`{"Format":6}`), "serves version 6"},
		"an unfinished rise":        {6, false, serves(`{"Format":6,"NextFormat":9}`), "serves version 6"},
		"no version":                {0, true, serves(`{}`), "below 4"},
		"a member without majority": {6, true, lacksMajority(""), "runs an earlier release"},
		"an upgraded member":        {6, true, lacksMajority("true"), ""},
		"a migrated catalog":        {6, false, serves(`{"Format":9}`), ""},
		"a rolled back catalog":     {9, false, serves(`{"Format":6}`), ""}, // the broker restores it
	} {
		server := httptest.NewTLSServer(c.instance)
		err := CheckCluster(t.Context(), Config{
			URLs: []string{server.URL}, TLS: server.Client().Transport.(*http.Transport).TLSClientConfig,
			Dir: dirWithCatalog(t, c.saved), HostsInstance: c.joined,
		})
		server.Close()
		refused := errors.Is(err, control.ErrEarlierFormat) && strings.Contains(err.Error(), c.refusal)
		if (c.refusal == "" && err != nil) || (c.refusal != "" && !refused) {
			t.Errorf("%s: got %v, want %q", name, err, c.refusal)
		}
	}
}

func TestCheckOfTheClusterWritesNothing(t *testing.T) {
	t.Parallel()
	l := newLab(t, "")
	cfg := l.config("b1")
	before := must(l.api.CatalogHead(t.Context()))
	must(0, CheckCluster(t.Context(), cfg))
	if after := must(l.api.CatalogHead(t.Context())); after.Version != before.Version || len(must(os.ReadDir(cfg.Dir))) > 0 {
		t.Errorf("the catalog went from version %d to %d, and the directory has %v", before.Version, after.Version, must(os.ReadDir(cfg.Dir)))
	}
}

func TestBrokerWaitsIfItsSavedCatalogHasAnEarlierFormat(t *testing.T) {
	for version, waits := range map[control.Format]bool{6: true, control.FormatMinimum: false} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{
				URLs: []string{"https://127.0.0.1:1"}, Cluster: "lab", Dir: dirWithCatalog(t, version),
				Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("down") },
			}
			start := func(ctx context.Context, cfg Config) error {
				_, err := Start(ctx, cfg)
				return err
			}
			for _, step := range []func(context.Context, Config) error{CheckCluster, start} {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				if err := step(ctx, cfg); errors.Is(err, context.DeadlineExceeded) != waits {
					t.Errorf("version %d: got %v", version, err)
				}
				cancel()
			}
		})
	}
}
