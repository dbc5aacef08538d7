// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
)

const bucketName = "chaos"

// bucketFault is a way in which a [bucket] misbehaves.
type bucketFault int

const (
	bucketHealthy bucketFault = iota
	// bucketHung holds each request until the fault ends. It then performs it, even if the client has gone.
	bucketHung
	// bucketFailing fails every request. Half of the uploads and deletions take effect anyway.
	bucketFailing
	// bucketThrottled refuses half of the requests, and delays the others.
	bucketThrottled
	// bucketDropping confirms half of the segments' uploads without storing them.
	bucketDropping
)

// bucket serves the part of S3 that brokers use, on loopback and without authentication. It keeps the
// objects in a directory, where they can be inspected after a failed run.
type bucket struct {
	dir      string
	store    *tier.Dir
	endpoint string
	server   http.Server
	serving  sync.WaitGroup
	reads    readCounts

	mu      sync.Mutex
	fault   bucketFault
	changed chan struct{} // closed and replaced when the fault changes
}

// startBucket does not create dir, because the cluster must start in an empty parent.
func startBucket(ctx context.Context, dir string) (*bucket, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	b := &bucket{dir: dir, store: tier.NewDir(vfs.OS(), dir), endpoint: "http://" + l.Addr().String(), changed: make(chan struct{})}
	b.server.Handler, b.server.ReadHeaderTimeout = b, patience
	b.serving.Go(func() { _ = b.server.Serve(l) }) // it ends with close
	return b, nil
}

func (b *bucket) close() {
	b.set(bucketHealthy)
	_ = b.server.Close() // the brokers have stopped
	b.serving.Wait()
}

// settings returns the broker settings that select the bucket.
func (b *bucket) settings() []string {
	return []string{"tier.url=s3://" + bucketName, "tier.endpoint=" + b.endpoint, "tier.access_key_id=chaos", "tier.secret_access_key=chaos"}
}

func (b *bucket) set(f bucketFault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fault = f
	close(b.changed)
	b.changed = make(chan struct{})
}

func (b *bucket) state() (bucketFault, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fault, b.changed
}

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// The body is read first, so that a hung upload can take effect after its sender has died.
	body, err := io.ReadAll(r.Body)
	if err != nil {
		refuse(w, http.StatusBadRequest, "IncompleteBody")
		return
	}
	switch fault, changed := b.state(); fault {
	case bucketHealthy:
	case bucketDropping:
		if r.Method == http.MethodPut && isSegment(objectOf(r)) && rand.IntN(2) == 0 {
			w.Header().Set("ETag", etagOf(body))
			return
		}
	case bucketHung:
		<-changed
	case bucketFailing:
		if rand.IntN(2) == 0 {
			_ = b.change(r, string(body)) // the client must cope with either outcome
		}
		refuse(w, http.StatusInternalServerError, "InternalError")
		return
	case bucketThrottled:
		if rand.IntN(2) == 0 {
			refuse(w, http.StatusServiceUnavailable, "SlowDown")
			return
		}
		time.Sleep(rand.N(time.Second))
	}
	switch {
	case r.Method == http.MethodGet && objectOf(r) == "":
		err = b.list(w, r)
	case r.Method == http.MethodGet:
		err = b.get(w, r)
	default:
		w.Header().Set("ETag", etagOf(body))
		if err = b.change(r, string(body)); err == nil && r.Method == http.MethodDelete {
			w.WriteHeader(http.StatusNoContent)
		}
	}
	switch {
	case errors.Is(err, os.ErrNotExist):
		refuse(w, http.StatusNotFound, "NoSuchKey")
	case errors.Is(err, tier.ErrDamaged):
		refuse(w, http.StatusBadRequest, "BadDigest")
	case err != nil:
		refuse(w, http.StatusInternalServerError, "InternalError")
	}
}

func objectOf(r *http.Request) string {
	return strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/"+bucketName), "/")
}

// change performs an upload or a deletion, and ignores other requests.
func (b *bucket) change(r *http.Request, body string) error {
	ctx := context.WithoutCancel(r.Context())
	switch r.Method {
	case http.MethodDelete:
		return b.store.Delete(ctx, objectOf(r))
	case http.MethodPut:
		sum, err := base64.StdEncoding.DecodeString(r.Header.Get("Content-MD5"))
		if err != nil || len(sum) != len(tier.MD5{}) {
			return tier.ErrDamaged
		}
		return b.store.Put(ctx, objectOf(r), strings.NewReader(body), int64(len(body)), tier.MD5(sum))
	}
	return nil
}

func (b *bucket) get(w http.ResponseWriter, r *http.Request) error {
	b.reads.begin(objectOf(r))
	f, err := os.OpenInRoot(b.dir, filepath.FromSlash(objectOf(r)))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing was written through it
	data, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	w.Header().Set("ETag", etagOf(data))
	http.ServeContent(w, r, "", time.Now(), bytes.NewReader(data))
	return nil
}

func (b *bucket) list(w http.ResponseWriter, r *http.Request) error {
	objects, err := b.store.List(r.Context(), r.URL.Query().Get("prefix"))
	if err != nil {
		return err
	}
	type entry struct {
		Key  string
		Size int64
	}
	var result struct {
		XMLName  xml.Name `xml:"ListBucketResult"`
		Contents []entry
	}
	for _, o := range objects {
		result.Contents = append(result.Contents, entry{o.Name, o.Size})
	}
	return xml.NewEncoder(w).Encode(result)
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code></Error>") // fails only if the broker has gone
}
