// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/wire/control"
)

// take backs up a node with three streams. It calls meanwhile after the catalog has first been read.
func take(t *testing.T, meanwhile func(*admin.Client) error) *Backup {
	cc := margaytest.Start(t).Context()
	api, err := admin.FromContext(cc)
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	for _, name := range []string{"a", "b", "c"} {
		if _, err := api.CreateStream(t.Context(), admin.StreamSpec{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	node, _ := url.Parse(cc.HTTP)
	node.Scheme = "http" // the proxy lacks the CA
	proxy := httputil.NewSingleHostReverseProxy(node)
	once := sync.OnceValue(func() error { return meanwhile(api) })
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.URL.Path == control.CatalogPath {
			return once()
		}
		return nil
	}
	front := httptest.NewServer(proxy)
	defer front.Close()
	c := &copies.Client{TLS: &tls.Config{RootCAs: x509.NewCertPool()}, Timeout: time.Minute, Wait: time.Minute}
	c.TLS.RootCAs.AppendCertsFromPEM([]byte(cc.CA))
	c.REST, err = control.NewClient(control.ClientConfig{Address: front.URL, APIKey: cc.APIKey, Timeout: c.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	defer c.REST.Close()
	b, err := Take(t.Context(), c, disk.OS(), t.TempDir(), Options{}, new(Progress))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestLogsDeletedOrReplacedMeanwhileAreLeftOut(t *testing.T) {
	b := take(t, func(api *admin.Client) error {
		deleted := errors.Join(api.DeleteStream(t.Context(), "a", 0), api.DeleteStream(t.Context(), "b", 0))
		_, err := api.CreateStream(t.Context(), admin.StreamSpec{Name: "b"})
		return errors.Join(deleted, err)
	})
	if len(b.logs) != 1 || b.logs[0].Name != "c" {
		t.Errorf("the backup has %+v, want only c", b.logs)
	}
}

func TestShardsAddedMeanwhileAreCopied(t *testing.T) {
	b := take(t, func(api *admin.Client) error {
		_, err := api.UpdateStream(t.Context(), "b", 0, admin.StreamPatch{Shards: new(3), MoveKeys: true})
		return err
	})
	if got := b.Summary().Shards; got != 5 {
		t.Errorf("the backup has %d shards, want 5", got)
	}
}

// A broker that is restored again has forgotten its votes, so it must get a new disk identity.
func TestEachRestoreIsAnotherDisk(t *testing.T) {
	b := take(t, func(*admin.Client) error { return nil })
	diskID := func() string {
		to := Target{Dir: t.TempDir(), Cluster: "c", Brokers: []brokerapi.Node{{ID: "b1"}}, Broker: "b1"}
		if err := b.Restore(t.Context(), to, new(Progress), new(Progress)); err != nil {
			t.Fatal(err)
		}
		d, err := storage.OpenDir(vfs.OS(), to.Dir, storage.Identity{Node: "b1", Cluster: "c"})
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		return d.Disk()
	}
	if first := diskID(); first == diskID() {
		t.Errorf("both directories have the id %s", first)
	}
}

func TestRepairedShardIsNotRestoredToReplicas(t *testing.T) {
	b := take(t, func(*admin.Client) error { return nil })
	id := b.logs[0].ID
	w := &fileWriter{fsys: b.fsys, dir: shardDir(b.dir, control.ShardRef{Log: id})}
	gaps := []byte(`{"format": 1, "gaps": [{"from_sequence": 5, "to_sequence": 9}]}`)
	if err := errors.Join(w.write(storage.GapsName, gaps), w.close()); err != nil {
		t.Fatal(err)
	}
	b.manifest.Logs[id][0] = append(b.manifest.Logs[id][0], w.files...)
	to := Target{Dir: t.TempDir(), Cluster: "c", Brokers: []brokerapi.Node{{ID: "b1"}, {ID: "b2"}}, Replicas: 2}
	err := b.Restore(t.Context(), to, new(Progress), new(Progress))
	if err == nil || !strings.Contains(err.Error(), "--replicas 1") {
		t.Fatalf("got %v, want a refusal", err)
	}
	to.Replicas = 1
	if err := b.Restore(t.Context(), to, new(Progress), new(Progress)); err != nil {
		t.Error(err)
	}
}
