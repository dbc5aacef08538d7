// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/node/s3test"
	"margay.dev/storage/tier"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const localLimit = 64 << 10

var tieredSpec = control.LogSpec{Name: "events", Tiered: new(true), SegmentBytes: new(int64(localLimit / 4)), LocalMaxBytes: new(int64(localLimit))}

func apiOf(t *testing.T, n *margaytest.Node) *control.Client {
	t.Helper()
	cc := n.Context()
	api, err := control.NewClient(cc.Client())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(api.Close)
	return api
}

func createTiered(t *testing.T, n *margaytest.Node) error {
	_, err := apiOf(t, n).Logs(control.PresetStream).Create(within(t), control.DefaultTenant, control.DefaultNamespace, tieredSpec)
	return err
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want a refusal with %q", err, text)
	}
}

// outgrowDisk publishes ten times the local limit, and replays it after a restart.
func outgrowDisk(t *testing.T, n *margaytest.Node) {
	t.Helper()
	if err := createTiered(t, n); err != nil {
		t.Fatal(err)
	}
	random, p := rand.NewChaCha8([32]byte{}), n.Connect().Publisher(tieredSpec.Name)
	values := make([][]byte, 160)
	for i := range values {
		values[i] = make([]byte, 10*localLimit/len(values))
		_, _ = random.Read(values[i]) // never fails
		if _, err := p.Publish(within(t), client.Record{Value: values[i]}); err != nil {
			t.Fatal(err)
		}
	}
	ctx, api := within(t), apiOf(t, n)
	for uploaded := false; !uploaded; time.Sleep(20 * time.Millisecond) {
		for l, err := range api.LogUsage(ctx, control.UsageQuery{}) {
			if err != nil {
				t.Fatalf("wait for the uploads: %v; the status is %+v", err, statusOf(t, n))
			}
			u := l.Usage
			uploaded = u.RemoteBytes != nil && *u.RemoteBytes > 9*localLimit && *u.BacklogBytes == 0 && *u.Bytes < 2*localLimit
		}
	}
	if s := statusOf(t, n); s.Verdict != control.Healthy || s.Tier == nil || s.Tier.RemoteBytes < 9*localLimit {
		t.Errorf("the status has the checks %+v and the store %+v", s.Checks, s.Tier)
	}
	n.Restart()
	sub, err := n.Connect().Subscribe(within(t), tieredSpec.Name, client.FromEarliest(), client.UntilMark())
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	read := 0
	for rec, err := range sub.Records(within(t)) {
		if err != nil || !bytes.Equal(rec.Value, values[read]) {
			t.Fatalf("record %d has offset %d and another value: %v", read, rec.Offset, err)
		}
		read++
	}
	if read != len(values) {
		t.Errorf("read %d of %d records", read, len(values))
	}
}

func TestSingleNodeTiersToItsOwnDirectory(t *testing.T) {
	n := margaytest.Start(t, margaytest.With(func(c *node.Config) { c.Membership = &node.Membership{} }))
	dir := node.DefaultTierDir(n.Dir())
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) || statusOf(t, n).Tier != nil {
		t.Errorf("before any stream is tiered: %v, %+v", err, statusOf(t, n).Tier)
	}
	outgrowDisk(t, n)
	_, err := apiOf(t, n).Invite(within(t), control.InvitationRequest{})
	wantRefusal(t, err, "default/default/events is tiered to its data directory")

	// An empty directory in its place is what a volume that is not mounted looks like.
	if err := errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	if s := statusOf(t, n); s.Verdict != control.Degraded || !strings.Contains(fmt.Sprint(s.Checks), tier.OwnerName) {
		t.Errorf("without the store, the checks are %+v", s.Checks)
	}
	if err := createTiered(t, n); err != nil {
		t.Errorf("repeat the creation without the store: %v", err)
	}
	_, err = apiOf(t, n).ClaimTier(within(t), control.TierClaimRequest{})
	wantRefusal(t, err, "not mounted")
	if _, err := os.Stat(filepath.Join(dir, tier.OwnerName)); err == nil {
		t.Error("the node claimed the empty directory")
	}
}

func TestSingleNodeTiersToS3(t *testing.T) {
	if testing.Short() {
		t.Skip("SeaweedFS takes 17 s to start")
	}
	server := s3test.Start(t)
	target, err := url.Parse(server.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	// As for a key from before the brokers read a bucket's rules.
	proxy := httputil.NewSingleHostReverseProxy(target)
	withoutRules := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("lifecycle") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(withoutRules.Close)
	start := func() *margaytest.Node {
		return margaytest.Start(t, margaytest.With(func(c *node.Config) {
			c.Tier = node.Tier{
				URL: "s3://" + server.Bucket + "/prod", Endpoint: withoutRules.URL,
				AccessKeyID: server.AccessKeyID, SecretAccessKey: server.SecretAccessKey,
			}
		}))
	}
	n := start()
	wantRefusal(t, createTiered(t, n), "margay tier claim")
	if _, err := apiOf(t, n).ClaimTier(within(t), control.TierClaimRequest{}); err != nil {
		t.Fatal(err)
	}
	outgrowDisk(t, n)
	await.True(t, "the warning of unchecked rules", func() bool {
		return strings.Contains(fmt.Sprint(statusOf(t, n).Warnings), "are unchecked")
	})
	wantRefusal(t, createTiered(t, start()), statusOf(t, n).Cluster)
}
