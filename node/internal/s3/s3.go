// SPDX-License-Identifier: Apache-2.0

// Package s3 is a [tier.Store] in a bucket of Amazon S3 or of a compatible server.
//
// It uses only single-part uploads and single deletions, because the others can report a failure
// inside a successful response. It reads nothing from the environment.
package s3

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"margay.dev/storage/tier"
)

// Config locates a store. Only Prefix and CA are optional.
type Config struct {
	Endpoint *url.URL // scheme and host
	Region   string
	Bucket   string
	Prefix   string // without a slash at either end
	CA       string // file with the certificates that verify the endpoints; default the system's

	Credentials Credentials
}

// Store implements [tier.Store].
type Store struct {
	cfg       Config
	prefix    string // of every key; empty, or ends with a slash
	core      *minio.Core
	keys      *credentials.Credentials
	transport *http.Transport
}

// Open returns a store. It sends no request.
func Open(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg}
	if cfg.Prefix != "" {
		s.prefix = cfg.Prefix + "/"
	}
	if err := s.open(); err != nil {
		return nil, fmt.Errorf("open %s: %w", s, err)
	}
	return s, nil
}

func (s *Store) open() (err error) {
	if s.transport, err = newTransport(s.cfg.CA); err != nil {
		return err
	}
	if s.keys, err = s.cfg.Credentials.open(s.transport); err != nil {
		return err
	}
	s.core, err = minio.NewCore(s.cfg.Endpoint.Host, &minio.Options{
		Creds: s.keys, Secure: s.cfg.Endpoint.Scheme == "https", Transport: s.transport,
		Region:     s.cfg.Region, // without one, the library would ask the server for it
		MaxRetries: 1,            // the number of attempts; callers retry with their own backoff
	})
	return err
}

func newTransport(caFile string) (*http.Transport, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile != "" {
		pem, err := os.ReadFile(caFile)
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s holds no PEM certificate", caFile)
		}
	}
	return &http.Transport{
		DialContext:     (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSClientConfig: config, TLSHandshakeTimeout: 10 * time.Second,
		ResponseHeaderTimeout: time.Minute, IdleConnTimeout: time.Minute,
		MaxIdleConnsPerHost: 16,   // above a broker's concurrent fetches and uploads
		DisableCompression:  true, // ranges count the stored bytes
		ReadBufferSize:      64 << 10, WriteBufferSize: 64 << 10,
	}, nil
}

// Close closes the idle connections.
func (s *Store) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}

func (s *Store) String() string {
	return strings.TrimSuffix("s3://"+s.cfg.Bucket+"/"+s.cfg.Prefix, "/")
}

// Endpoint implements [tier.Served].
func (s *Store) Endpoint() string { return s.cfg.Endpoint.Scheme + "://" + s.cfg.Endpoint.Host }

// Put implements [tier.Store]. The server compares the body with sum.
func (s *Store) Put(ctx context.Context, name string, body io.Reader, size int64, sum tier.MD5) error {
	lent := &lentReader{r: io.LimitReader(body, size)}
	defer lent.withdraw()
	// The signature covers Content-MD5, so a second hash of the body would only cost time.
	options := minio.PutObjectOptions{DisableContentSha256: true, ContentType: "application/octet-stream"}
	_, err := s.core.PutObject(ctx, s.cfg.Bucket, s.prefix+name, lent, size, base64.StdEncoding.EncodeToString(sum[:]), "", options)
	if err != nil {
		return fmt.Errorf("put %s in %s: %w", name, s, s.explain(err))
	}
	return nil
}

// lentReader keeps the HTTP transport from reading a body after its request has returned.
type lentReader struct {
	mu sync.Mutex // held during a read, which withdraw must wait for
	r  io.Reader
}

func (l *lentReader) Read(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.r == nil {
		return 0, io.ErrClosedPipe
	}
	return l.r.Read(p)
}

func (l *lentReader) withdraw() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.r = nil
}

// Get implements [tier.Store].
func (s *Store) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data, err := s.get(ctx, name, offset, length)
	switch {
	case err == nil:
		return data, nil
	case codeOf(err) == minio.InvalidRange: // the object ends before the offset
		return nil, nil
	case codeOf(err) == minio.NoSuchKey:
		err = tier.ErrNotFound
	}
	return nil, fmt.Errorf("get %s from %s: %w", name, s, s.explain(err))
}

func (s *Store) get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if offset < 0 || length <= 0 {
		return nil, fmt.Errorf("the range of %d bytes at %d is invalid", length, offset)
	}
	var options minio.GetObjectOptions
	options.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	body, info, header, err := s.core.GetObject(ctx, s.cfg.Bucket, s.prefix+name, options)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }() // nothing was written through it
	if offset > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)) {
		return nil, errors.New("the server ignored the requested range")
	}
	if info.Size < 0 { // a proxy may drop the length
		return io.ReadAll(io.LimitReader(body, length))
	}
	// A response that breaks off is an error. Fewer bytes would mean that the object is damaged.
	data := make([]byte, min(length, info.Size))
	_, err = io.ReadFull(body, data)
	return data, err
}

// List implements [tier.Store].
func (s *Store) List(ctx context.Context, prefix string) ([]tier.Object, error) {
	objects, err := s.list(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("list %s in %s: %w", prefix, s, s.explain(err))
	}
	// Not every kind of bucket lists in order.
	slices.SortFunc(objects, func(a, b tier.Object) int { return strings.Compare(a.Name, b.Name) })
	return objects, nil
}

func (s *Store) list(ctx context.Context, prefix string) (objects []tier.Object, _ error) {
	options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, FetchOwner: new(false)}
	for o := range s.core.ListObjectsIter(ctx, s.cfg.Bucket, options) {
		if o.Err != nil {
			return nil, o.Err
		}
		// Callers delete what is listed. Some servers also list folders, as keys that end with a slash.
		if strings.HasPrefix(o.Key, options.Prefix) && !strings.HasSuffix(o.Key, "/") {
			objects = append(objects, tier.Object{Name: o.Key[len(s.prefix):], Size: o.Size})
		}
	}
	return objects, ctx.Err() // the library ends a cancelled listing without an error
}

// Delete implements [tier.Store].
func (s *Store) Delete(ctx context.Context, name string) error {
	err := s.core.RemoveObject(ctx, s.cfg.Bucket, s.prefix+name, minio.RemoveObjectOptions{})
	if err != nil && codeOf(err) != minio.NoSuchKey {
		return fmt.Errorf("delete %s from %s: %w", name, s, s.explain(err))
	}
	return nil
}

func codeOf(err error) string {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return response.Code
}

// explain adds the setting that a server's refusal concerns. After a refusal of the credentials, it has
// the next request fetch them again.
func (s *Store) explain(err error) error {
	response, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return err
	}
	// The text comes from the server, and ends up in terminals.
	refusal := fmt.Sprintf("%s responded with status %d, %.60q: %.200q", s.cfg.Endpoint.Host, response.StatusCode, response.Code, response.Message)
	switch {
	case response.Code == minio.NoSuchBucket:
		return fmt.Errorf("%s: create the bucket %q, or correct tier.url", refusal, s.cfg.Bucket)
	case response.Region != "" && response.Region != s.cfg.Region:
		return fmt.Errorf("%s: the bucket is in the region %.40q, and tier.region is %q", refusal, response.Region, s.cfg.Region)
	case response.Code == "ExpiredToken", response.Code == "InvalidToken", response.Code == "TokenRefreshRequired",
		response.StatusCode == http.StatusForbidden:
		s.keys.Expire()
		return fmt.Errorf("%s: check %s, and its permissions on the bucket", refusal, s.cfg.Credentials.source())
	}
	return errors.New(refusal)
}
